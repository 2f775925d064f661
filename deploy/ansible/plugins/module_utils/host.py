"""Where the package puts a server's files, and how to read them."""
from pathlib import Path

CONF = Path("/etc/zookeeper/conf")
ZOO_CFG = CONF / "zoo.cfg"
DATA = Path("/var/lib/zookeeper")
ZKD = "/usr/bin/zkd"
OWNER = "zookeeper"
# Has the name of the playbook that is replacing the database. See zkd_unfinished_file.
UNFINISHED = CONF / "unfinished-playbook"
# A copy of the package that was installed last. Builds of different commits can have the same version, so only this tells them apart.
INSTALLED_PACKAGE = Path("/var/cache/zkd/installed.deb")


def read(file: Path) -> str:
    """A missing file counts as empty. Any other failure is raised, so that a broken disk does not pass for a new one."""
    try:
        return file.read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return ""


def parse_settings(text: str) -> dict[str, str]:
    lines = [line.strip() for line in text.splitlines()]
    pairs = [line.partition("=") for line in lines if line and not line.startswith(("#", "!"))]
    return {key.strip(): value.strip() for key, _, value in pairs}


def is_membership_key(key: str) -> bool:
    """These are written once, for a server without data. From then on, the server keeps the membership up to date."""
    return key in ("dynamicConfigFile", "db.autocreate") or (key.startswith("server.") and key.removeprefix("server.").isdigit())


def current_epoch() -> int:
    """0 until the server has joined an ensemble."""
    return int(read(DATA / "version-2/currentEpoch").strip() or 0)
