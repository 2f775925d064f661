"""Installs the client libraries and compiles their drivers, in a cache.

Java 3.9 and 3.10, Curator, the newest kazoo and chDB, and the source of the C client are those that scripts/install-test-deps installs
for other tests.
"""
import hashlib
import os
import shlex
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[4]
DRIVERS = Path(__file__).resolve().parent.parent / "matrix_drivers"
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "zkd-tests"


@dataclass(frozen=True)
class Build:
    """`script` runs in a copy of the folder `sources`. `manifest` names the libraries that it takes from other tests."""

    sources: str
    script: str
    manifest: str | None = None

    @property
    def directory(self) -> Path:
        """Named after all inputs, so that a changed driver or version is built again."""
        files = [file for file in sorted((DRIVERS / self.sources).rglob("*")) if file.is_file() and file.suffix != ".pyc"]
        files += [ROOT / self.manifest] if self.manifest else []
        digest = hashlib.sha256(b"".join([self.script.encode(), *map(Path.read_bytes, files)]))
        return CACHE / "matrix" / ("%s-%s" % (self.sources, digest.hexdigest()[:12]))

    @property
    def is_installed(self) -> bool:
        return (self.directory / "installed").exists()

    def install(self) -> None:
        if not self.is_installed:
            shutil.rmtree(self.directory, ignore_errors=True)
            shutil.copytree(DRIVERS / self.sources, self.directory)
            subprocess.run(["bash", "-ec", self.script], cwd=self.directory, env={**os.environ, "CACHE": str(CACHE)},
                           stdin=subprocess.DEVNULL, check=True)
            (self.directory / "installed").touch()


def java(get_jars: str, driver: str, manifest: str | None = None) -> Build:
    return Build("java", "%s; javac -J-XX:TieredStopAtLevel=1 -Xlint:all,-path,-classfile,-processing -Werror -cp '.:lib/*' %s.java"
                 % (get_jars, driver), manifest)


def pip(packages: str, python: str = sys.executable) -> Build:
    return Build("python", "%s -m pip install --quiet --disable-pip-version-check --root-user-action=ignore --no-deps --target . %s"
                 % (shlex.quote(python), packages))


MAVEN = "mvn --quiet --batch-mode -Dstyle.color=never dependency:copy-dependencies -DoutputDirectory=lib --activate-profiles "
JAVA_34 = java(MAVEN + "java-3.4", "ZkClientDriver")
JAVA_36 = java(MAVEN + "java-3.6", "ApacheDriver")
JAVA_39 = java('ln -s "$CACHE/servers/apache-3.9" lib', "ApacheDriver", "tests/pom.xml")
JAVA_310 = java('ln -s "$CACHE/servers/apache-3.10" lib', "ApacheDriver", "tests/pom.xml")
CURATOR = java('ln -s "$CACHE/examples/java/lib" lib', "CuratorDriver", "examples/java/pom.xml")
NEWEST_PYTHON = Build("python", "true")
OLD_KAZOO = pip("kazoo==2.8.0 six==1.17.0")
# This old release does not load in the newest Python.
DEBIANS_PYTHON = "/usr/bin/python3"
OLD_CHDB = pip("chdb==3.7.2 pyarrow==27.0.0", DEBIANS_PYTHON)
# Debian's library is built without TLS. The npm package of examples/node has Apache's source, and has run its configure script.
C = Build("c", """
    zk="$CACHE/examples/node/node_modules/zookeeper/deps/zookeeper-client-c"
    gcc -w -DTHREADED -DHAVE_OPENSSL_H -I"$zk" -I"$zk/include" -I"$zk/generated" -o driver driver.c "$zk"/generated/*.c \
        "$zk"/src/{zookeeper,recordio,zk_log,zk_hashtable,addrvec,mt_adaptor,hashtable/*}.c -lssl -lcrypto -lpthread -lm
""", "examples/node/package.json")
GO = Build("go", "go build -buildvcs=false -o driver .")
NODE = Build("node", "npm install --silent --no-audit --no-fund")
# The dependencies are those of examples/rust, and are compiled there already.
RUST = Build("rust", """
    CARGO_PROFILE_DEV_DEBUG=false cargo build --quiet --locked --target-dir "$CACHE/examples/rust/target"
    cp "$CACHE/examples/rust/target/debug/zkd-matrix-driver" driver
""")
