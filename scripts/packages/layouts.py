"""The directories and scripts of each variant of the image. They are where the image that it replaces has them."""
import os
from collections.abc import Callable

from .dockerfile import config
from .layer import Layer
from .project import ROOT, SCRIPTS

# The users that servers run as.
USER = 1000
BITNAMI_USER = 1001
ZKD = "usr/local/bin/zkd"
BITNAMI_HOME = "opt/bitnami/zookeeper"
BITNAMI_SCRIPTS = "opt/bitnami/scripts/zookeeper"
BITNAMI_DATA = ("bitnami/zookeeper", "bitnami/zookeeper/data")
CONFLUENT_SCRIPTS = "etc/confluent/docker"
CONFLUENT_DATA = ("var/lib/zookeeper/data", "var/lib/zookeeper/log")
OFFICIAL_DIRECTORIES = ("conf", "data", "datalog", "logs")


def add_directories(layer: Layer, owner: int, *names: str) -> None:
    """They belong to the group root, because some platforms run containers with any user id and this group."""
    for name in names:
        layer.directory(name, 0o775, owner)


def add_script(layer: Layer, name: str, source: str) -> None:
    layer.file(name, (ROOT / "deploy/image" / source).read_bytes(), 0o755)


def add_link(layer: Layer, name: str, target: str) -> None:
    layer.link(name, os.path.relpath(f"/{target}", os.path.dirname(f"/{name}")))


def add_apache_scripts(layer: Layer, directory: str) -> None:
    for name in SCRIPTS:
        add_script(layer, f"{directory}/{name}", "own-program")


def add_sample(layer: Layer, directory: str) -> None:
    layer.file(f"{directory}/zoo_sample.cfg", (ROOT / "conf/zoo_sample.cfg").read_bytes())


def add_official_directories(layer: Layer, linked: tuple[str, ...] = OFFICIAL_DIRECTORIES) -> list[str]:
    """Returns the programs that run zkd. The working directory gets links to the directories in `linked`."""
    home = config()["WorkingDir"].lstrip("/")
    add_directories(layer, USER, home, *OFFICIAL_DIRECTORIES)
    # Through these links, a relative path such as dataDir=data leads to a volume.
    for name in linked:
        add_link(layer, f"{home}/{name}", name)
    add_sample(layer, "conf")
    scripts = [f"{directory}/{name}" for directory in ("usr/local/bin", f"{home}/bin") for name in SCRIPTS]
    return ["docker-entrypoint.sh", *scripts]


def add_bitnami_scripts(layer: Layer, entry_point: str) -> None:
    sources = {"entrypoint.sh": entry_point, "run.sh": "start", "setup.sh": "configure", "healthcheck.sh": "bitnami/healthcheck.sh"}
    for name, source in sources.items():
        add_script(layer, f"{BITNAMI_SCRIPTS}/{name}", source)
    for name in ("entrypoint.sh", "run.sh"):
        add_link(layer, name, f"{BITNAMI_SCRIPTS}/{name}")


def minimal(layer: Layer) -> None:
    for program in add_official_directories(layer):
        add_link(layer, program, ZKD)
    add_directories(layer, USER, *BITNAMI_DATA, *CONFLUENT_DATA)


def official(layer: Layer) -> None:
    # The official image does not read the `conf` in its working directory, so a file that is mounted there must not reach /conf.
    for program in add_official_directories(layer, linked=("data", "datalog", "logs")):
        add_script(layer, program, "own-program")
    add_sample(layer, config()["WorkingDir"].lstrip("/") + "/conf")


def shell(layer: Layer) -> None:
    for program in add_official_directories(layer):
        add_script(layer, program, "own-program")
    add_directories(layer, USER, *BITNAMI_DATA, *CONFLUENT_DATA)
    add_bitnami_scripts(layer, "entry-point")
    add_script(layer, f"{CONFLUENT_SCRIPTS}/run", "start")


def bitnami(layer: Layer) -> None:
    add_directories(layer, BITNAMI_USER, *BITNAMI_DATA, f"{BITNAMI_HOME}/conf", f"{BITNAMI_HOME}/logs")
    add_sample(layer, f"{BITNAMI_HOME}/conf")
    add_apache_scripts(layer, f"{BITNAMI_HOME}/bin")
    add_bitnami_scripts(layer, "bitnami/entrypoint.sh")


def confluent(layer: Layer) -> None:
    add_directories(layer, USER, "var/lib/zookeeper", *CONFLUENT_DATA, "etc/kafka", "etc/zookeeper/secrets", "var/log/kafka",
                    "home/appuser", CONFLUENT_SCRIPTS)
    add_apache_scripts(layer, "usr/local/bin")
    add_script(layer, f"{CONFLUENT_SCRIPTS}/configure", "configure")
    for name in ("run", "ensure", "launch"):
        add_script(layer, f"{CONFLUENT_SCRIPTS}/{name}", f"confluent/{name}")
    add_script(layer, "usr/bin/zookeeper-server-start", "own-program")
    add_script(layer, "usr/bin/zookeeper-shell", "confluent/zookeeper-shell")
    add_script(layer, "usr/local/bin/cub", "confluent/cub")


LAYOUTS: dict[str, Callable[[Layer], None]] = {
    "minimal": minimal, "shell": shell, "official": official, "bitnami": bitnami, "confluent": confluent}
