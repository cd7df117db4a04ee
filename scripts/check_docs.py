"""Check the project's Markdown files, using only the standard library and git.

A relative link must point to an existing file, and its ``#anchor`` to a heading in that file. Each page under
``docs/`` must be linked from another page. Code fences must be closed. A Mermaid fence must begin with a
known kind of diagram and have balanced brackets.
"""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote

ROOT = Path(__file__).resolve().parents[1]
MERMAID_KINDS = (
    "flowchart",
    "graph",
    "sequenceDiagram",
    "stateDiagram-v2",
    "classDiagram",
    "erDiagram",
    "gantt",
)
_LINK = re.compile(r"(?<!\\)!?\[(?:[^\]\[]|\[[^\]]*\])*\]\(\s*<?([^)\s>]+)>?(?:\s+\"[^\"]*\")?\s*\)")
"""Matches a link or an image, such as ``[text](target "title")``. The only group is the target."""
_INLINE_CODE = re.compile(r"`[^`]*`")
_FENCE = re.compile(r"^ {0,3}(`{3,}|~{3,})\s*([\w-]*)")
"""Matches the line that opens or closes a code fence. The groups are the marker and the language."""


class Fence(NamedTuple):
    """A fenced code block."""

    line_number: int
    language: str
    lines: list[str]


def documents(root: Path = ROOT) -> list[Path]:
    """The Markdown files that git tracks, plus untracked ones that are not ignored."""
    git_result = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", "*.md"],
        cwd=root, capture_output=True, check=True, text=True,
    )  # fmt: skip
    return sorted({root / name for name in git_result.stdout.split("\0") if name and (root / name).exists()})


def split_prose_and_fences(text: str) -> tuple[list[tuple[int, str]], list[Fence], int]:
    """Split a document into prose and code fences.

    Returns three things: the prose as (line number, line) pairs, the fences, and the line number of an
    unclosed fence. That number is 0 if all fences are closed.
    """
    prose: list[tuple[int, str]] = []
    fences: list[Fence] = []
    open_marker = ""
    for line_number, line in enumerate(text.splitlines(), 1):
        match = _FENCE.match(line)
        marker, language = match.groups() if match else ("", "")
        if open_marker:
            if marker.startswith(open_marker) and not language:
                open_marker = ""
            else:
                fences[-1].lines.append(line)
        elif marker:
            open_marker = marker
            fences.append(Fence(line_number, language, []))
        else:
            prose.append((line_number, line))
    unclosed_at = fences[-1].line_number if open_marker else 0
    return prose, fences, unclosed_at


def heading_anchors(text: str) -> set[str]:
    """The anchors that GitHub generates for the document's headings."""
    anchors: set[str] = set()
    prose, _, _ = split_prose_and_fences(text)
    for _, line in prose:
        if match := re.match(r"#{1,6}\s+(.*)", line):
            heading_without_links = re.sub(r"\[([^\]]*)\]\([^)]*\)", r"\1", match[1])
            title = heading_without_links.replace("`", "").strip().lower()
            slug = re.sub(r"[^\w\- ]", "", title).replace(" ", "-")
            anchor, repeat_count = slug, 0
            while anchor in anchors:  # repeated headings are numbered
                repeat_count += 1
                anchor = f"{slug}-{repeat_count}"
            anchors.add(anchor)
    return anchors


def problems(path: Path, root: Path = ROOT) -> Iterator[str]:
    """Yield a message for each problem in one file."""
    text = path.read_text(encoding="utf-8")
    prose, fences, unclosed_at = split_prose_and_fences(text)
    relative_path = path.relative_to(root)
    if unclosed_at:
        yield f"{relative_path}:{unclosed_at}: fence is not closed"
    for line_number, line in prose:
        for target in _LINK.findall(_INLINE_CODE.sub("", line)):
            if problem := link_problem(path, unquote(target), root):
                yield f"{relative_path}:{line_number}: {target}: {problem}"
    for line_number, language, lines in fences:
        if language == "mermaid":
            for problem in mermaid_problems(lines):
                yield f"{relative_path}:{line_number}: diagram: {problem}"


def orphans(paths: list[Path], root: Path = ROOT) -> Iterator[str]:
    """Yield a message for each page under docs/ that no other page links to."""
    linked_files: set[Path] = set()
    for path in paths:
        prose, _, _ = split_prose_and_fences(path.read_text(encoding="utf-8"))
        for _, line in prose:
            for target in _LINK.findall(_INLINE_CODE.sub("", line)):
                linked_file = (path.parent / unquote(target).partition("#")[0]).resolve()
                if linked_file != path.resolve():
                    linked_files.add(linked_file)
    for path in paths:
        if path.is_relative_to(root / "docs") and path.resolve() not in linked_files:
            yield f"{path.relative_to(root)}: no other page links to it"


def link_problem(path: Path, target: str, root: Path = ROOT) -> str:
    """The reason why the link to ``target`` in the file ``path`` is broken, or "" if the link works."""
    if re.match(r"[a-z][a-z0-9+.-]*:", target, re.IGNORECASE):  # a URL with a scheme is not checked
        return ""
    file_name, _, anchor = target.partition("#")
    if not file_name:
        linked_file = path
    elif file_name.startswith("/"):
        linked_file = root / file_name.lstrip("/")
    else:
        linked_file = path.parent / file_name
    if not linked_file.resolve().is_relative_to(root):
        return "points outside the project"
    if not linked_file.exists():
        return "there is no such file"
    if (
        anchor
        and linked_file.suffix == ".md"
        and anchor not in heading_anchors(linked_file.read_text(encoding="utf-8"))
    ):
        return "there is no such heading"
    return ""


def mermaid_problems(lines: list[str]) -> Iterator[str]:
    """Yield the errors that would stop a Mermaid diagram from rendering."""
    stripped_lines = (line.strip() for line in lines)
    content = [line for line in stripped_lines if line and not line.startswith("%%")]  # %% starts a comment
    first_word = content[0].split()[0].rstrip(";") if content else ""
    if first_word not in MERMAID_KINDS:
        yield f"does not begin with one of {', '.join(MERMAID_KINDS)}"
        return
    text_outside_quotes = re.sub(r'"[^"]*"', "", "\n".join(content[1:]))
    if '"' in text_outside_quotes:
        yield "a quotation mark is not closed"
    if first_word in ("flowchart", "graph"):
        for opening, closing in ("[]", "()", "{}"):
            if text_outside_quotes.count(opening) != text_outside_quotes.count(closing):
                yield f"{opening} and {closing} are not balanced"
    opened_blocks = sum(
        bool(re.match(r"(subgraph|loop|alt|opt|par|rect|critical|break|box)\b", line)) for line in content
    )
    closed_blocks = sum(line == "end" for line in content)
    if opened_blocks != closed_blocks:
        yield f"{opened_blocks} blocks are opened but {closed_blocks} closed"


def main() -> int:
    """Check every document and return the exit status."""
    paths = documents()
    messages = [line for path in paths for line in problems(path)] + list(orphans(paths))
    for line in messages:
        print(line)
    print(f"{len(paths)} documents, {len(messages)} faults")
    return 1 if messages else 0


if __name__ == "__main__":
    sys.exit(main())
