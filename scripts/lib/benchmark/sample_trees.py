"""Trees of any size in two shapes, as files for `zkd import`."""

import json
from collections import Counter
from pathlib import Path

ROOT = "/tree"
SHAPES = ("wide", "deep")
CHILDREN_IN_DEEP_TREE = 3
DATA = "x" * 100


def paths(shape: str, znodes: int) -> list[str]:
    """Parents come first. In a wide tree, all other znodes are children of the root."""
    if shape == "wide":
        return [ROOT, *(f"{ROOT}/child-{number:010}" for number in range(1, znodes))]
    found = [ROOT]
    for number in range(znodes - 1):
        parent, place = divmod(number, CHILDREN_IN_DEEP_TREE)
        found.append(f"{found[parent]}/node-{place}")
    return found


def write_export(tree: list[str], file: Path) -> None:
    """Writes what `zkd export` would, if no znode was ever changed or deleted."""
    children = Counter(path.rpartition("/")[0] for path in tree)
    with file.open("w", encoding="utf-8") as out:
        def write(fields: dict[str, object]) -> None:
            print(json.dumps(fields, separators=(",", ":")), file=out)

        write({"zkd_export_format": 2, "path": ROOT})
        for path in tree:
            write({"path": path.removeprefix(ROOT) or "/", "data": DATA, **({"next_sequence": children[path]} if path in children else {})})
        write({"end_of_export": True, "znodes": len(tree)})
