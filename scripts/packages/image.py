"""The files of the container images."""
import io
import os
import re
import tarfile
from functools import cache
from pathlib import Path

from .apt import download, run
from .layer import Layer
from .layouts import LAYOUTS, ZKD
from .machines import Machine, native
from .project import commit_time

# The variants, and the suffix of each in tags and file names. The first two are the default image.
VARIANTS = {"minimal": "", "shell": "-shell", "official": "-official", "bitnami": "-bitnami", "confluent": "-confluent"}
PASSWD = "root:x:0:0:root:/root:{shell}\nzookeeper:x:1000:1000::/data:{shell}\n"
GROUPS = "root:x:0:\nzookeeper:x:1000:\n"
# Where these differ. A container that starts as root runs the server as zookeeper; Confluent's has no such user, and stays root.
OTHER_PASSWD = {"bitnami": "root:x:0:0:root:/root:{shell}\nzookeeper:x:1001:0::/:{shell}\n",
                "confluent": "root:x:0:0:root:/root:{shell}\nappuser:x:1000:1000::/home/appuser:{shell}\n"}
OTHER_GROUPS = {"confluent": "root:x:0:\nappuser:x:1000:\n"}
# The trusted authorities, for backups to S3.
CERTIFICATES = "etc/ssl/certs/ca-certificates.crt"
CERTIFICATES_PACKAGE = "ca-certificates"

TOOLS = ("bash", "coreutils", "curl", "findutils", "grep", "hostname", "mawk", "netcat-openbsd", "procps", "sed", "tar", "wget")
SHELL_PACKAGES = (*TOOLS, CERTIFICATES_PACKAGE)
# Links that installation scripts would make.
TOOL_LINKS = {"usr/bin/awk": "mawk", "usr/bin/nc": "nc.openbsd", "usr/bin/sh": "bash", "bin": "usr/bin", "sbin": "usr/sbin",
              "lib": "usr/lib", "lib64": "usr/lib64"}
# Licences stay in the image; manuals and translations do not.
UNUSED_FILES = re.compile(r"usr/share/(doc/(?!.*/copyright$)|man/|info/|locale/|bash-completion/|lintian/|doc-base/|menu/)")


def stage(variant: str) -> str:
    """The variant's stage in the Dockerfile."""
    return "default" if variant in ("minimal", "shell") else variant


def add_packages(layer: Layer, machine: Machine, packages: tuple[str, ...]) -> None:
    """Unpacks Debian packages and what they depend on, without running their installation scripts."""
    for package in download(machine, packages):
        with tarfile.open(fileobj=io.BytesIO(run("dpkg-deb", "--fsys-tarfile", str(package)))) as files:
            for info in files:
                add_package_file(layer, info, files)
        # Scanners look here for the packages of an image without dpkg.
        layer.file(f"var/lib/dpkg/status.d/{package.name.split('_')[0]}", run("dpkg-deb", "--field", str(package)))


def add_package_file(layer: Layer, info: tarfile.TarInfo, archive: tarfile.TarFile) -> None:
    def merged(path: str) -> str:
        """Debian's /bin, /sbin and /lib are links into /usr."""
        path = os.path.normpath(path).lstrip("/")
        return f"usr/{path}" if path.split("/")[0] in ("bin", "sbin", "lib", "lib64") else path

    info.name = merged(info.name)
    if info.name == "." or UNUSED_FILES.match(info.name + ("/" if info.isdir() else "")):
        return
    if info.islnk():
        info.linkname = merged(info.linkname)
    content = archive.extractfile(info) if info.isreg() else None
    layer.put(info, content.read() if content else b"")


def certificates(layer: Layer) -> None:
    """Joins the certificates, as the package's installation script does."""
    own = sorted(name for name in layer.entries if name.startswith("usr/share/ca-certificates/") and name.endswith(".crt"))
    layer.file(CERTIFICATES, b"".join(layer.entries[name][1] for name in own))


@cache
def base_layer(epoch: int, machine: Machine, *, has_shell: bool) -> Layer:
    """What changes only with the packages. The variants with a shell share it."""
    layer = Layer(epoch)
    if has_shell:
        add_packages(layer, machine, SHELL_PACKAGES)
        for name, target in TOOL_LINKS.items():
            # Not every architecture has lib64.
            if str(Path(name).parent / target) in layer.entries:
                layer.link(name, target)
        certificates(layer)
    else:
        packages = Layer(epoch)
        # This package is the same for all architectures.
        add_packages(packages, native(), (CERTIFICATES_PACKAGE,))
        certificates(packages)
        layer.file(CERTIFICATES, packages.entries[CERTIFICATES][1])
    layer.directory("tmp", 0o1777)
    layer.file("etc/nsswitch.conf", "hosts: files dns\n")
    return layer


def zkd_layer(epoch: int, variant: str, binary: Path) -> Layer:
    layer = Layer(epoch)
    layer.file(ZKD, binary.read_bytes(), 0o755)
    passwd = OTHER_PASSWD.get(variant, PASSWD)
    layer.file("etc/passwd", passwd.format(shell="/sbin/nologin" if variant == "minimal" else "/bin/bash"))
    layer.file("etc/group", OTHER_GROUPS.get(variant, GROUPS))
    LAYOUTS[variant](layer)
    return layer


def layers(variant: str, machine: Machine, binary: Path) -> dict[str, Layer]:
    """The layers from the bottom up, by what they contain."""
    epoch = commit_time()
    own = zkd_layer(epoch, variant, binary)
    # All variants share the layer with the binary.
    return {"certificates and tools": base_layer(epoch, machine, has_shell=variant != "minimal"), "zkd": own.split_off(ZKD),
            "directories and scripts": own}
