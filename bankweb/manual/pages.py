"""Adapts pages that are written to be read in the repository, and writes them where the generator reads them.

A file outside ``docs/`` that a page links to becomes a page below ``source/``, so no link needs a network.
"""

import posixpath
import re
import shutil
from pathlib import Path
from typing import Final

from bankweb.manual import diagrams
from consensus import project

_LINK_TARGET: Final = re.compile(r"(?<=\]\()[\w./-]+(?=[#)])")
_TABLE_ROW: Final = re.compile(r"^\|.*", re.MULTILINE)
_CODE: Final = re.compile(r"`[^`]*`")
_LONG_FENCE: Final = "`" * 8


def navigation() -> list[dict[str, list[str]]]:
    """The manual's navigation menu: the links of ``index.md``, and of each section of ``contents.md``."""
    index, contents = (project.folder() / "docs" / name for name in ("index.md", "contents.md"))
    sections = [f"Start here\n[](index.md){index.read_text('utf-8')}"]
    sections += contents.read_text("utf-8").split("\n## ")[1:]
    return [
        {text.partition("\n")[0]: [_page_of(path) for path in _linked_from("docs/index.md", text)]}
        for text in sections
    ]


def write(folder: Path) -> None:
    root = project.folder()
    shutil.copytree(root / "docs", folder, ignore=shutil.ignore_patterns("*.md", "stage.gif"))  # the README's
    shutil.copy(Path(__file__).with_name("manual.css"), folder)
    shutil.copy(root / "static" / "favicon.svg", folder)
    unread = [str(file.relative_to(root)) for file in root.glob("docs/**/*.md")]
    while unread:
        path = unread.pop()
        page = folder / _page_of(path)
        if page.exists() or not (root / path).is_file():  # the generator reports a link to a missing file
            continue
        text = (root / path).read_text("utf-8")
        page.parent.mkdir(parents=True, exist_ok=True)
        if path.endswith(".md"):
            page.write_text(_prose_page(path, text), "utf-8")
            unread += [linked for linked in _linked_from(path, text) if not linked.startswith("docs/")]
        else:
            page.write_text(_code_page(path, text), "utf-8")


def _prose_page(path: str, text: str) -> str:
    root = "../" * _page_of(path).count("/")

    def picture(fence: re.Match[str]) -> str:
        address = root + diagrams.picture_of(fence[1])
        return f"[![A diagram. Open it at full size]({address})]({address})"

    text = _LINK_TARGET.sub(lambda target: root + _page_of(_resolve(path, target[0])), text)
    text = _TABLE_ROW.sub(_unescape_bars, diagrams.FENCE.sub(picture, text))
    # The changelog mentions every subject, so a search would list it before the pages of today.
    return f"---\nsearch: {{exclude: true}}\n---\n{text}" if path == "CHANGELOG.md" else text


def _unescape_bars(row: re.Match[str]) -> str:
    """Replace each escaped ``|`` in the code spans of a Markdown table row by a plain one.

    GitHub needs the backslash there, but the manual's generator would print it.
    """
    return _CODE.sub(lambda code: code[0].replace("\\|", "|"), row[0])


def _code_page(path: str, text: str) -> str:
    head = f"---\nhide: [toc]\nsearch: {{exclude: true}}\n---\n# `{path}`\n"
    return f"{head}\n{_LONG_FENCE}{Path(path).suffix[1:]}\n{text}\n{_LONG_FENCE}\n"


def _linked_from(path: str, text: str) -> list[str]:
    return [_resolve(path, target) for target in _LINK_TARGET.findall(text)]


def _resolve(path: str, target: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(path), target))


def _page_of(path: str) -> str:
    """The path of the manual's page for the repository file ``path``.

    Double underscores are removed, because some web servers hide files whose names begin with ``_``.
    """
    if path.startswith("docs/"):
        return path.removeprefix("docs/")
    return f"source/{path.removesuffix('.md').replace('__', '')}.md"
