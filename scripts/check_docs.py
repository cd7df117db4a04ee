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
_CODE = re.compile(r"`[^`]*`")
_FENCE = re.compile(r"^ {0,3}(`{3,}|~{3,})\s*([\w-]*)")


def documents(root: Path = ROOT) -> list[Path]:
    """The Markdown files that git tracks, plus untracked ones that are not ignored."""
    listed = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", "*.md"],
        cwd=root, capture_output=True, check=True, text=True,
    )  # fmt: skip
    return sorted({root / name for name in listed.stdout.split("\0") if name and (root / name).exists()})


def blocks(text: str) -> tuple[list[tuple[int, str]], list[tuple[int, str, list[str]]], int]:
    """Split a document into prose and code fences.

    Returns the prose as (line number, line), the fences as (line number, language, lines), and the line
    number of an unclosed fence, or 0 if there is none.
    """
    prose: list[tuple[int, str]] = []
    fences: list[tuple[int, str, list[str]]] = []
    open_marker = ""
    for number, line in enumerate(text.splitlines(), 1):
        match = _FENCE.match(line)
        marker, language = match.groups() if match else ("", "")
        if open_marker:
            if marker.startswith(open_marker) and not language:
                open_marker = ""
            else:
                fences[-1][2].append(line)
        elif marker:
            open_marker = marker
            fences.append((number, language, []))
        else:
            prose.append((number, line))
    unclosed_at = fences[-1][0] if open_marker else 0
    return prose, fences, unclosed_at


def anchors(text: str) -> set[str]:
    """The anchors that headings get, as GitHub makes them."""
    names: set[str] = set()
    for _, line in blocks(text)[0]:
        if match := re.match(r"#{1,6}\s+(.*)", line):
            title = re.sub(r"\[([^\]]*)\]\([^)]*\)", r"\1", match[1]).replace("`", "").strip().lower()
            slug = re.sub(r"[^\w\- ]", "", title).replace(" ", "-")
            name, count = slug, 0
            while name in names:
                count += 1
                name = f"{slug}-{count}"
            names.add(name)
    return names


def problems(path: Path, root: Path = ROOT) -> Iterator[str]:
    """Yield a message for each problem in one file."""
    text = path.read_text(encoding="utf-8")
    prose, fences, open_fence = blocks(text)
    name = path.relative_to(root)
    if open_fence:
        yield f"{name}:{open_fence}: fence is not closed"
    for number, line in prose:
        for target in _LINK.findall(_CODE.sub("", line)):
            if fault := link_fault(path, unquote(target), root):
                yield f"{name}:{number}: {target}: {fault}"
    for number, kind, lines in fences:
        if kind == "mermaid":
            for fault in mermaid_faults(lines):
                yield f"{name}:{number}: diagram: {fault}"


def orphans(paths: list[Path], root: Path = ROOT) -> Iterator[str]:
    """Yield a message for each page under docs/ that no other page links to."""
    linked: set[Path] = set()
    for path in paths:
        for _, line in blocks(path.read_text(encoding="utf-8"))[0]:
            for target in _LINK.findall(_CODE.sub("", line)):
                linked_file = (path.parent / unquote(target).partition("#")[0]).resolve()
                if linked_file != path.resolve():
                    linked.add(linked_file)
    for path in paths:
        if path.is_relative_to(root / "docs") and path.resolve() not in linked:
            yield f"{path.relative_to(root)}: no other page links to it"


def link_fault(path: Path, target: str, root: Path = ROOT) -> str:
    """The reason why a link is broken, or "" if it is not."""
    if re.match(r"[a-z][a-z0-9+.-]*:", target, re.IGNORECASE):  # a URL with a scheme is not checked
        return ""
    file_name, _, anchor = target.partition("#")
    if not file_name:
        file = path
    elif file_name.startswith("/"):
        file = root / file_name.lstrip("/")
    else:
        file = path.parent / file_name
    if not file.resolve().is_relative_to(root):
        return "points outside the project"
    if not file.exists():
        return "there is no such file"
    if anchor and file.suffix == ".md" and anchor not in anchors(file.read_text(encoding="utf-8")):
        return "there is no such heading"
    return ""


def mermaid_faults(lines: list[str]) -> Iterator[str]:
    """Yield the errors that would stop a Mermaid diagram from rendering."""
    content = [line.strip() for line in lines if line.strip() and not line.strip().startswith("%%")]
    if not content or content[0].split()[0].rstrip(";") not in MERMAID_KINDS:
        yield f"does not begin with one of {', '.join(MERMAID_KINDS)}"
        return
    unquoted = re.sub(r'"[^"]*"', "", "\n".join(content[1:]))
    if '"' in unquoted:
        yield "a quotation mark is not closed"
    if content[0].split()[0] in ("flowchart", "graph"):
        for opening, closing in ("[]", "()", "{}"):
            if unquoted.count(opening) != unquoted.count(closing):
                yield f"{opening} and {closing} are not balanced"
    starts = sum(
        bool(re.match(r"(subgraph|loop|alt|opt|par|rect|critical|break|box)\b", line)) for line in content
    )
    ends = sum(line == "end" for line in content)
    if starts != ends:
        yield f"{starts} blocks are opened but {ends} closed"


def main() -> int:
    """Check every document and return the exit status."""
    checked = documents()
    messages = [line for path in checked for line in problems(path)] + list(orphans(checked))
    for line in messages:
        print(line)
    print(f"{len(checked)} documents, {len(messages)} faults")
    return 1 if messages else 0


if __name__ == "__main__":
    sys.exit(main())
