"""Check the project's Markdown files, using only the standard library and git.

A relative link must point to an existing file, and its ``#anchor`` to a heading in that file. Each page under
``docs/`` must be linked from another page. Code fences must be closed. A Mermaid fence must begin with a
known kind of diagram and have balanced brackets.

A source path in backticks must exist. A link to a Python file whose text is a name in backticks, such as
``Replica.step``, needs that name to be defined there. The README's figures of speed must be those of
``docs/performance.md``.
"""

import ast
import re
import subprocess
import sys
from collections.abc import Iterator
from fnmatch import fnmatchcase
from functools import cache
from itertools import groupby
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
_INLINE_CODE = re.compile(r"`[^`]*`")
_SOURCE_PATH = re.compile(
    r"`((?:bankweb|config|consensus|docs|scripts|static|templates|testcases|tests)/[\w./*@-]*"
    r"|[\w*][\w./*-]*\.(?:py|js|mjs|sh))(?:::\w+)?`"
)
"""Matches a path in backticks that begins with a top folder of the project, or ends like a source file."""
_CODE_LINK = re.compile(r"\[`([A-Za-z_][\w.]*)(?<!\.py)`\]\(([^):\s]+\.py)\)")
"""Matches a link from a Python name to a Python file. The groups are the name and the file."""
READERS_FILES = {"wrapper.py"}
"""Source files that the docs tell the reader to write."""
_FENCE = re.compile(r"^ {0,3}(`{3,}|~{3,})\s*([\w-]*)")


class Fence(NamedTuple):
    line_number: int
    language: str
    lines: list[str]


def project_files(root: Path = ROOT) -> list[str]:
    """The files that git tracks, plus untracked ones that are not ignored."""
    git_result = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"],
        cwd=root, capture_output=True, check=True, text=True,
    )  # fmt: skip
    return sorted({name for name in git_result.stdout.split("\0") if name and (root / name).exists()})


def documents(root: Path = ROOT) -> list[Path]:
    return [root / name for name in project_files(root) if name.endswith(".md")]


def split_prose_and_fences(text: str) -> tuple[list[tuple[int, str]], list[Fence], int]:
    """The prose as (line number, line), the fences, and the line of an unclosed fence, or 0."""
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
    """The anchors that GitHub generates for the document's headings, and those that keep an old address."""
    anchors: set[str] = set()
    prose, _, _ = split_prose_and_fences(text)
    for _, line in prose:
        anchors.update(re.findall(r'<a id="([^"]+)">', line))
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
    text = path.read_text(encoding="utf-8")
    prose, fences, unclosed_at = split_prose_and_fences(text)
    relative_path = path.relative_to(root)
    if unclosed_at:
        yield f"{relative_path}:{unclosed_at}: fence is not closed"
    for line_number, line in prose:
        for target in _LINK.findall(_INLINE_CODE.sub("", line)):
            if problem := link_problem(path, unquote(target), root):
                yield f"{relative_path}:{line_number}: {target}: {problem}"
        for name, target in _CODE_LINK.findall(line):
            source = path.parent / target
            if source.is_file() and name not in defined_names(source.read_text(encoding="utf-8")):
                yield f"{relative_path}:{line_number}: {target}: does not define {name}"
    for line_number, language, lines in fences:
        if language == "mermaid":
            for problem in mermaid_problems(lines):
                yield f"{relative_path}:{line_number}: diagram: {problem}"


@cache
def defined_names(source: str) -> set[str]:
    """A module's classes, functions and constants, and its classes' members with and without the class."""

    def names(body: list[ast.stmt]) -> Iterator[str]:
        for node in body:
            if isinstance(node, ast.ClassDef):
                for member in names(node.body):
                    yield from (member, f"{node.name}.{member}")
            if isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
                yield node.name
            elif isinstance(node, ast.Assign | ast.AnnAssign):
                targets = node.targets if isinstance(node, ast.Assign) else [node.target]
                yield from (target.id for target in targets if isinstance(target, ast.Name))

    return set(names(ast.parse(source).body))


def missing_sources(paths: list[Path], files: list[str], root: Path = ROOT) -> Iterator[str]:
    """Yield a message for each source path that matches none of ``files``. Leading folders may be omitted."""
    known = set(READERS_FILES)
    for parts in (name.split("/") for name in files):
        known.update("/".join(parts[start:]) for start in range(len(parts)))
        known.update("/".join(parts[:end]) for end in range(1, len(parts)))
    for path in paths:
        if path.name == "CHANGELOG.md":  # it describes earlier releases, too
            continue
        prose, _, _ = split_prose_and_fences(path.read_text(encoding="utf-8"))
        for line_number, line in prose:
            for named in _SOURCE_PATH.findall(line):
                if named.rstrip("/") not in known and not any(fnmatchcase(name, named) for name in known):
                    yield f"{path.relative_to(root)}:{line_number}: {named}: there is no such source file"


def table_rows(text: str) -> Iterator[dict[str, str]]:
    """The rows of all tables, each as its cells by column heading, without emphasis."""
    for is_table, lines in groupby(text.splitlines(), key=lambda line: line.startswith("|")):
        if is_table:
            table = [[cell.strip(" *") for cell in line.strip().split("|")[1:-1]] for line in lines]
            yield from (dict(zip(table[0], cells, strict=False)) for cells in table[2:])


def headline_problems(root: Path = ROOT) -> Iterator[str]:
    """Yield a message for each row of the README's table of speed that is not part of a measured row."""
    section = (root / "README.md").read_text(encoding="utf-8").partition("\n## Speed\n")[2]
    headline = list(table_rows(section.partition("\n## ")[0]))
    measured = list(table_rows((root / "docs" / "performance.md").read_text(encoding="utf-8")))
    if not headline:
        yield "README.md: there is no table under the heading Speed"
    for row in headline:
        if not any(row.items() <= other.items() for other in measured):
            yield f"README.md: no table of docs/performance.md has the row {row}"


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


def project_problems(paths: list[Path]) -> list[str]:
    in_files = [line for path in paths for line in problems(path)]
    return [*in_files, *orphans(paths), *missing_sources(paths, project_files()), *headline_problems()]


def main() -> int:
    paths = documents()
    messages = project_problems(paths)
    for line in messages:
        print(line)
    print(f"{len(paths)} documents, {len(messages)} faults")
    return 1 if messages else 0


if __name__ == "__main__":
    sys.exit(main())
