"""A tree of files in memory, which becomes a tar file."""
import io
import tarfile
from pathlib import Path


class Layer:
    """Files of the image. Each has the same time, and they are sorted by name, so that equal contents give equal bytes."""

    def __init__(self, epoch: int) -> None:
        self.epoch = epoch
        self.entries: dict[str, tuple[tarfile.TarInfo, bytes]] = {}

    def add(self, name: str, kind: bytes, mode: int, content: bytes = b"", link: str = "", owner: int = 0) -> None:
        info = tarfile.TarInfo(name)
        info.type, info.mode, info.linkname, info.uid, info.size = kind, mode, link, owner, len(content)
        self.put(info, content)

    def put(self, info: tarfile.TarInfo, content: bytes) -> None:
        info.mtime, info.uname, info.gname, info.pax_headers = self.epoch, "", "", {}
        self.entries[info.name] = (info, content)

    def directory(self, name: str, mode: int = 0o755, owner: int = 0) -> None:
        for parent in reversed(Path(name).parents):
            if str(parent) != "." and str(parent) not in self.entries:
                self.add(str(parent), tarfile.DIRTYPE, 0o755)
        self.add(name, tarfile.DIRTYPE, mode, owner=owner)

    def file(self, name: str, content: str | bytes, mode: int = 0o644) -> None:
        self.parents(name)
        self.add(name, tarfile.REGTYPE, mode, content.encode() if isinstance(content, str) else content)

    def link(self, name: str, target: str) -> None:
        self.parents(name)
        self.add(name, tarfile.SYMTYPE, 0o777, link=target)

    def parents(self, name: str) -> None:
        parent = str(Path(name).parent)
        if parent != "." and parent not in self.entries:
            self.directory(parent)

    def split_off(self, name: str) -> "Layer":
        """Moves a file into a layer of its own."""
        other = Layer(self.epoch)
        other.parents(name)
        other.put(*self.entries.pop(name))
        return other

    def tar(self) -> bytes:
        file = io.BytesIO()
        with tarfile.open(fileobj=file, mode="w", format=tarfile.GNU_FORMAT) as archive:
            # A hard link comes after the file that it names.
            for info, content in sorted(self.entries.values(), key=lambda entry: (entry[0].islnk(), entry[0].name)):
                archive.addfile(info, io.BytesIO(content))
        return file.getvalue()
