"""Does zkd know every setting of the newest Apache ZooKeeper that the tests run?

    tests/system/run tools/apache_settings.py --zkd target/release/zkd

It takes the names from the string constants in Apache's jar, and asks `zkd migrate check` about each. If it fails after an
update of tests/pom.xml, give the key a row in src/core/config/table.rs, or list it in WITHOUT_EFFECT in keys.rs. A string that is
no setting belongs into NOT_SETTINGS here.

It also runs the check beside a server of that release, which must name the defaults that differ.
"""
import json
import re
import struct
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from support.program import argument_parser
from support.servers import Apache, Apache310

NEWEST = Apache310
# In a constant for string concatenation, this character stands for the variable part.
PLACEHOLDER = "\x01"
# The classes that append names to a prefix, and their prefixes.
PREFIXES = {"X509Util": ("ssl.", "ssl.quorum."), "ClientX509Util": ("ssl.",)}
DOTTED_NAME = re.compile(r"[a-z][A-Za-z0-9]*(\.[\w-]+)+")
WORD = re.compile(r"[a-z][A-Za-z0-9]*")
# Properties of the JVM, and names of classes.
OF_JAVA = ("com.", "jakarta.", "java.", "javax.", "jdk.", "org.", "os.", "sun.", "user.")
NOT_SETTINGS = {
    # Values, files and prefixes in QuorumPeerConfig.
    "true", "false", "participant", "observer", "x509", "myid", "version", "group", "weight",
    # Keys of `envi`, a file, and properties of the JVM.
    "host.name", "currentEpoch.tmp", "line.separator", "ocsp.enable",
    # The property in which zkServer.sh could pass the name of zoo.cfg to a test.
    "configuration",
}

UTF8_TAG, STRING_TAG = 1, 8
# A long or a double takes two places in the constant pool.
WIDE_TAGS = (5, 6)
# The bytes after the tag of every other kind of constant (The Java Virtual Machine Specification, 4.4).
CONSTANT_BYTES = {3: 4, 4: 4, 5: 8, 6: 8, 7: 2, 8: 2, 9: 4, 10: 4, 11: 4, 12: 4, 15: 3, 16: 2, 17: 4, 18: 4, 19: 2, 20: 2}


def string_constants(class_file: bytes) -> list[str]:
    def number_at(offset: int) -> int:
        return struct.unpack_from(">H", class_file, offset)[0]

    texts: dict[int, str] = {}
    references = []
    offset, index = 10, 1
    while index < number_at(8):
        tag = class_file[offset]
        offset += 1
        if tag == UTF8_TAG:
            length = number_at(offset)
            texts[index] = class_file[offset + 2:offset + 2 + length].decode(errors="replace")
            offset += 2 + length
        else:
            if tag == STRING_TAG:
                references.append(number_at(offset))
            offset += CONSTANT_BYTES[tag]
        index += 2 if tag in WIDE_TAGS else 1
    return [texts[reference] for reference in references]


def keys_in(class_name: str, text: str) -> Iterator[str]:
    """The keys of zoo.cfg that a string constant of this class stands for."""
    if text.startswith(PLACEHOLDER) and class_name in PREFIXES:
        name = text.removeprefix(PLACEHOLDER)
        if WORD.fullmatch(name) or DOTTED_NAME.fullmatch(name):
            yield from (prefix + name for prefix in PREFIXES[class_name])
    elif re.fullmatch(r"zookeeper(\.[\w-]+)+", text):
        yield text.removeprefix("zookeeper.")
    elif DOTTED_NAME.fullmatch(text) and not text.startswith(OF_JAVA):
        yield text
    elif class_name == "QuorumPeerConfig" and WORD.fullmatch(text):
        yield text


def keys_of(release: type[Apache]) -> set[str]:
    [jar] = Path(release.class_path()).parent.glob("zookeeper-[0-9]*.jar")
    keys: set[str] = set()
    with zipfile.ZipFile(jar) as archive:
        for name in archive.namelist():
            if name.endswith(".class"):
                for text in string_constants(archive.read(name)):
                    keys.update(keys_in(Path(name).stem, text))
    return keys - NOT_SETTINGS


def check(binary: str, config: Path) -> dict[str, Any]:
    done = subprocess.run([binary, "migrate", "check", "--json", "--config", config], capture_output=True, text=True, check=False)
    assert done.stdout, "zkd migrate check exits with status %d: %s" % (done.returncode, done.stderr)
    return json.loads(done.stdout)


def unknown_keys(binary: str, keys: set[str]) -> list[str]:
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        config = Path(directory, "zoo.cfg")
        # A key whose value is refused is known too.
        config.write_text("".join("%s=1\n" % key for key in sorted(keys)))
        report = check(binary, config)
    return re.findall(r"unknown key ([\w.-]+)", "\n".join(report["keys"]["ignored"]))


def check_keys(binary: str) -> str:
    keys = keys_of(NEWEST)
    # One of each way in which Apache names a setting. If it is missing, the next release builds that kind of name differently.
    examples = {"tickTime", "snapCount", "jute.maxbuffer", "ssl.authProvider", "ssl.quorum.server.trustStore.location"}
    assert examples <= keys, "the search in the jar has missed %s" % (examples - keys)
    invented = "ssl.quorum.ofTheNextRelease"
    unknown = unknown_keys(binary, keys | {invented})
    assert invented in unknown, "the check does not report an unknown key"
    unknown.remove(invented)
    assert not unknown, "zkd does not know these settings of %s: %s" % (NEWEST.name, ", ".join(unknown))
    return "zkd knows all %d settings of %s" % (len(keys), NEWEST.name)


def check_defaults(binary: str) -> str:
    with NEWEST() as server:
        warnings = "\n".join(check(binary, Path(server.work, "zoo.cfg"))["warnings"])
    assert "add multiRead.maxOps=1000" in warnings, "the check does not notice the release: %s" % warnings
    return "the check names the defaults in which %s differs" % NEWEST.name


def main() -> int:
    args = argument_parser(__doc__).parse_args()
    print(check_keys(args.zkd))
    print(check_defaults(args.zkd))
    return 0


if __name__ == "__main__":
    sys.exit(main())
