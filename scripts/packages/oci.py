"""Container images as files: an OCI image layout in a tar file."""
import gzip
import hashlib
import json
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Any

from . import dockerfile, image
from .layer import Layer
from .machines import Machine
from .project import commit_time

MEDIA_TYPE = "application/vnd.oci.image."


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


@cache
def compressed(tar: bytes) -> bytes:
    """Cached, because several variants share their large layers."""
    return gzip.compress(tar, 6, mtime=0)


def encode(value: object) -> bytes:
    return json.dumps(value, sort_keys=True).encode()


@dataclass(frozen=True)
class Blob:
    kind: str
    content: bytes

    @property
    def descriptor(self) -> dict[str, Any]:
        return {"mediaType": MEDIA_TYPE + self.kind, "digest": digest(self.content), "size": len(self.content)}

    @property
    def path(self) -> str:
        return "blobs/" + digest(self.content).replace(":", "/")


def document(kind: str, **fields: object) -> Blob:
    """A manifest or an index."""
    return Blob(kind, encode({"schemaVersion": 2, "mediaType": MEDIA_TYPE + kind, **fields}))


class Image:
    """The image for one architecture."""

    def __init__(self, variant: str, machine: Machine, binary: Path) -> None:
        tars = {what: layer.tar() for what, layer in image.layers(variant, machine, binary).items()}
        created = datetime.fromtimestamp(commit_time(), UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        platform = {"architecture": machine.debian, "os": "linux"}
        self.layers = [Blob("layer.v1.tar+gzip", compressed(tar)) for tar in tars.values()]
        self.config = Blob("config.v1+json", encode({
            **platform, "created": created, "config": dockerfile.config(image.stage(variant)),
            "history": [{"created": created, "created_by": f"scripts/build-image: {what}"} for what in tars],
            "rootfs": {"type": "layers", "diff_ids": [digest(tar) for tar in tars.values()]}}))
        self.manifest = document("manifest.v1+json", config=self.config.descriptor,
                                 layers=[layer.descriptor for layer in self.layers])
        self.descriptor = {**self.manifest.descriptor, "platform": platform}


def archive(images: list[Image], tag: str) -> bytes:
    """One image, or several as one multi-architecture image."""
    files = Layer(0)
    blobs = [blob for each in images for blob in (each.manifest, each.config, *each.layers)]
    if len(images) == 1:
        tagged = images[0].descriptor
        # The index of `docker save`, which cannot describe several architectures.
        saved = {"Config": images[0].config.path, "RepoTags": [tag], "Layers": [layer.path for layer in images[0].layers]}
        files.file("manifest.json", encode([saved]))
    else:
        # Tools take each entry of index.json for an image of its own, so the architectures need an index below it.
        blobs.append(document("index.v1+json", manifests=[each.descriptor for each in images]))
        tagged = blobs[-1].descriptor
    for blob in blobs:
        files.file(blob.path, blob.content)
    name, _, version = tag.rpartition(":")
    notes = {"org.opencontainers.image.ref.name": version, "io.containerd.image.name": f"docker.io/library/{name}:{version}"}
    files.file("index.json", document("index.v1+json", manifests=[{**tagged, "annotations": notes}]).content)
    files.file("oci-layout", encode({"imageLayoutVersion": "1.0.0"}))
    return files.tar()
