"""Finds the shell examples in the manual, and the output that it shows for them."""
import re
import textwrap
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[4]
DOCS = ROOT / "docs"
# The pages that describe tasks, by their names.
GUIDES = {page.name: page for page in sorted(DOCS.glob("*-guide/*.md"))}
SHELL = ("sh", "bash", "shell", "console")
HEADING_OR_BLOCK = re.compile(r"^#+ (?P<heading>[^\n]+)$|^(?P<indent> *)```(?P<language>\w*)\n(?P<text>.*?)^(?P=indent)```$", re.M | re.S)
# What differs from run to run: IDs and numbers with their units, and which server leads.
VARYING = re.compile(r"0x[0-9a-f]+|\b[0-9a-f]{8,}\b|\d+([.,:]\d+)*( ?(ms|s|min|h|d|[kKMGT]?i?B)\b( \d+ (s|min|h)\b)?)?|\b(leader|follower)\b")


@dataclass(frozen=True)
class Block:
    """A fenced block. `line` is that of its first line of text."""

    heading: str
    line: int
    language: str
    text: str
    follows_block: bool


@dataclass(frozen=True)
class Example:
    """`name` is "page: heading", with " (2)" for the second example under a heading, and so on."""

    name: str
    place: str
    commands: str
    shown_output: str

    def stated_statuses(self) -> dict[int, int]:
        """{line, from 1: exit status} for the commands with the comment "exits with status N"."""
        found = enumerate((re.search(r"#.*exits with status (\d+)", line) for line in self.commands.splitlines()), 1)
        return {number: int(match[1]) for number, match in found if match}

    def lines_missing_from(self, output: str) -> list[str]:
        """The lines that the manual shows and `output` lacks. A shown line may be part of a longer one, and "…" in it stands for
        any text."""
        printed = [shape(line) for line in output.splitlines()]
        return [line for line in self.shown_output.splitlines() if line.strip() and not any(
            re.search(".*".join(map(re.escape, shape(line).split("…"))), other) for other in printed)]


def shape(line: str) -> str:
    return " ".join(VARYING.sub("#", line).split())


def blocks(page: str) -> Iterator[Block]:
    text, heading, last_end = GUIDES[page].read_text(), "", 0
    for match in HEADING_OR_BLOCK.finditer(text):
        if match["heading"]:
            heading = match["heading"]
        else:
            yield Block(heading, text.count("\n", 0, match.start("text")) + 1, match["language"], textwrap.dedent(match["text"]),
                        not text[last_end:match.start()].strip())
            last_end = match.end()


def block_text(page: str, heading: str, language: str) -> str:
    """The first block of this language under a heading, such as lines for zoo.cfg."""
    found = [block.text for block in blocks(page) if (block.heading, block.language) == (heading, language)]
    assert found, "%s has no %s block under %r" % (page, language, heading)
    return found[0]


def page_examples(page: str) -> Iterator[Example]:
    """A `text` block directly after an example is its output. A `console` block has commands after "$ ", and their output."""
    found = list(blocks(page))
    counts: Counter[str] = Counter()
    for block, after in zip(found, [*found[1:], None]):
        if block.language not in SHELL:
            continue
        commands, output = block.text, after.text if after and after.follows_block and after.language == "text" else ""
        if block.language == "console":
            commands, output = "".join(re.findall(r"^\$ (.*\n)", block.text, re.M)), re.sub(r"(?m)^\$ .*\n", "", block.text)
        counts[block.heading] += 1
        number = " (%d)" % counts[block.heading] if counts[block.heading] > 1 else ""
        place = "%s:%d" % (GUIDES[page].relative_to(ROOT), block.line)
        yield Example("%s: %s%s" % (page, block.heading, number), place, commands, output)


def task_examples() -> dict[str, Example]:
    """The examples of all guides, by name."""
    return {example.name: example for page in GUIDES for example in page_examples(page)}
