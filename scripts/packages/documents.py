"""The manual as the packages install it: without the rest of the repository, so its links must change."""
import os
import re
from pathlib import Path

from .project import ROOT

# Code comes first, so that brackets inside it are left alone.
CODE_OR_LINK = re.compile(r"""
      ```.*?```                                 # a block of code
    | `[^`\n]*`                                 # code within a line
    | !?\[ (?P<text>(?:[^][`]|`[^`\n]*`)*) \]   # a link or an image, whose text may contain code
      \( (?P<path>[^)#:\s]+)                    # no colon, so not a URL
         (?P<anchor>\#[^)\s]*)? \)
""", re.DOTALL | re.VERBOSE)


def places() -> dict[Path, Path]:
    """Where each document of the repository lies below share/doc/zkd."""
    manual = ROOT / "docs"
    found = {file: file.relative_to(manual) for file in (*manual.rglob("*.md"), *manual.glob("images/*"))}
    for name in ("CHANGELOG.md", "SECURITY.md"):
        found[ROOT / name] = Path(name)
    for name in ("zoo_sample.cfg", "zkd-backup.env", "zkd.service", "zkd-backup.service"):
        found[ROOT / "conf" / name] = Path("examples", name)
    return found


def relinked(page: Path, installed: dict[Path, Path]) -> str:
    """The page with links to the installed documents. A link to any other file becomes a mention of its path."""
    def relink(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        target = (page.parent / link["path"]).resolve()
        if target not in installed:
            source = str(target.relative_to(ROOT))
            mention = f"`{source}` in the sources"
            return mention if link["text"].strip("`") == source else f"{link['text']} ({mention})"
        before_path = link[0][:link.start("path") - link.start()]
        return f"{before_path}{os.path.relpath(installed[target], installed[page].parent)}{link['anchor'] or ''})"

    return CODE_OR_LINK.sub(relink, page.read_text())


def documents() -> dict[Path, bytes]:
    """The content of each file below share/doc/zkd."""
    installed = places()
    return {place: relinked(file, installed).encode() if file.suffix == ".md" else file.read_bytes()
            for file, place in sorted(installed.items())}
