"""Reads the Dockerfile, so that an image is the same with and without a container engine."""
import json
import re
import shlex
import sys
from typing import Any

from .project import ROOT, VERSION


def instructions(stage: str) -> list[str]:
    """The instructions of a stage, after those of the stages that it is based on."""
    text = (ROOT / "Dockerfile").read_text()
    joined = re.sub(r"\\\n\s*", " ", "\n".join(line for line in text.splitlines() if not line.startswith("#")))
    for part in re.split(r"^FROM ", joined, flags=re.M)[1:]:
        header, *lines = part.splitlines()
        base, _, name = header.partition(" AS ")
        if name == stage:
            return lines if base == "scratch" else instructions(base) + lines
    sys.exit(f"Dockerfile: there is no stage {stage}")


def config(stage: str = "default") -> dict[str, Any]:
    """The instructions of a stage, as an image's configuration has them."""
    config: dict[str, Any] = {"Env": [], "ExposedPorts": {}, "Volumes": {},
                              "Labels": {"org.opencontainers.image.version": VERSION}}
    for line in instructions(stage):
        name, _, rest = line.partition(" ")
        if name == "ENV":
            config["Env"] += shlex.split(rest)
        elif name == "EXPOSE":
            config["ExposedPorts"].update({f"{port}/tcp": {} for port in rest.split()})
        elif name == "VOLUME":
            config["Volumes"].update({path: {} for path in json.loads(rest)})
        elif name == "LABEL":
            config["Labels"].update(word.split("=", 1) for word in shlex.split(rest))
        elif name == "WORKDIR":
            config["WorkingDir"] = rest
        elif name == "USER":
            config["User"] = rest
        elif name in ("ENTRYPOINT", "CMD"):
            config[name.capitalize()] = json.loads(rest)
        elif name not in ("", "COPY"):
            sys.exit(f"Dockerfile: scripts/build-image does not know the instruction {name}")
    return config
