"""MkDocs' hooks, which adapt pages that are written to be read in the repository.

A file outside ``docs/`` that a page links to becomes a page below ``source/``, so no link needs a network.
"""

from __future__ import annotations

import posixpath
import re
from pathlib import Path
from typing import Any, Final

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page
from pygments import highlight
from pygments.formatters import HtmlFormatter
from pygments.lexers import get_lexer_by_name

from bankweb.manual import diagrams
from consensus import project

HERE: Final = Path(__file__).parent
_LINK_TARGET: Final = re.compile(r"(?<=\]\()[\w./-]+(?=[#)])")
_TABLE_CELL: Final = re.compile(r"<td.*</td>")


def on_config(config: MkDocsConfig) -> None:
    """Each section of the index becomes a section of the navigation, with the pages that it links to."""
    index = Path(config.docs_dir, "index.md").read_text("utf-8")
    config.nav = [{"Contents": "index.md"}]
    for section in index.split("\n## ")[1:]:
        pages = [_page_of(_resolve("docs/index.md", target)) for target in _LINK_TARGET.findall(section)]
        config.nav.append({section.partition("\n")[0]: pages})


def on_files(files: Files, config: MkDocsConfig) -> None:
    for asset in (HERE / "manual.css", project.folder() / "static" / "favicon.svg"):
        files.append(File.generated(config, asset.name, abs_src_path=str(asset)))
    for file in list(files):
        if file.src_uri.endswith(".map") or "/lunr/" in file.src_uri:  # for debuggers, and other languages
            files.remove(file)
    unread = [(f"docs/{file.src_uri}", file.content_string) for file in files.documentation_pages()]
    while unread:
        path, text = unread.pop()
        for linked in (_resolve(path, target) for target in _LINK_TARGET.findall(text)):
            if _page_of(linked) not in files.src_uris and (content := _as_markdown(linked)):
                hidden = InclusionLevel.NOT_IN_NAV
                files.append(File.generated(config, _page_of(linked), content=content, inclusion=hidden))
                unread.append((linked, content))


def on_page_markdown(markdown: str, page: Page, **_: Any) -> str:
    uri = page.file.src_uri
    path = uri.removeprefix("source/") if uri.startswith("source/") else f"docs/{uri}"
    root = "../" * uri.count("/")

    def picture(fence: re.Match[str]) -> str:
        address = root + diagrams.picture_of(fence[1])
        return f"[![A diagram. Open it at full size]({address})]({address})"

    markdown = _LINK_TARGET.sub(lambda target: root + _page_of(_resolve(path, target[0])), markdown)
    return diagrams.FENCE.sub(picture, markdown)


def on_page_content(html: str, page: Page, **_: Any) -> str:
    if path := page.meta.get("code"):  # added only now, because Markdown is slow to pass it through
        file = _file_at(path)
        lexer = get_lexer_by_name(file.suffix[1:])
        return f"{html}{highlight(file.read_text('utf-8'), lexer, HtmlFormatter(wrapcode=True))}"
    # GitHub needs a bar escaped even in the code of a table's cell, where MkDocs would show the backslash.
    return _TABLE_CELL.sub(lambda cell: cell[0].replace("\\|", "|"), html)


def _resolve(path: str, target: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(path), target))


def _page_of(path: str) -> str:
    """The manual's name for a file of the repository. Some web servers hide names that begin with ``_``."""
    if path.startswith("docs/"):
        return path.removeprefix("docs/")
    return f"source/{path.removesuffix('.md').replace('__', '')}.md"


def _as_markdown(path: str) -> str | None:
    """None if there is no such file. MkDocs then reports the link."""
    file = _file_at(path)
    if path.startswith("docs/") or not file.is_file():
        return None
    if file.suffix == ".md":
        return "---\nsearch: {boost: 0.1}\n---\n" + file.read_text("utf-8")
    return f"---\ncode: {path}\nhide: [toc]\nsearch: {{exclude: true}}\n---\n# `{path}`\n"


def _file_at(path: str) -> Path:
    """An installed package keeps its code apart from its other files."""
    return (HERE.parents[1] if path.startswith(("bankweb/", "consensus/")) else project.folder()) / path
