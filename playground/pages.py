"""Renders the site's templates, and makes their addresses relative to the page."""

import json
import re
from pathlib import Path
from typing import Any, Final, NamedTuple

from django.template import Context, Engine
from django.template.backends.django import get_installed_libraries

from playground.tools import ROOT, BuildError


class Page(NamedTuple):
    """``name`` is that of the site's URL, if it has one. ``mark`` and ``note`` say what it shows."""

    name: str
    path: str
    words: str
    mark: str
    note: str = ""


PAGES: Final = (
    Page("lab", "", "Learn", "SIMULATED", "in your browser"),
    Page("step", "lab/step/", "Sandbox", "SANDBOX"),
    Page("shards", "shards/", "Map", "RECORDED", "a run of nine real nodes"),
    Page("by-hand", "shards/by-hand/", "Partitioner", "LOCAL", "in your browser"),
    Page("mark", "mark/", "Mark", "LOCAL", "in your browser"),
)
_MODULE: Final = re.compile(r'<script type="module" src="/([^"]+)"></script>')
_ADDRESS: Final = re.compile(r'\b(href|src|action|data-icons|data-address|data-filter)="/([^"#?]*)')
_JSON: Final = re.compile(r'(?<=type="application/json">)[^<]+')
_IMPORT_MAP: Final = re.compile(r'<script type="importmap".*?</script>', re.DOTALL)


def render(page: Page, context: dict[str, Any]) -> str:
    """A template of ``playground/templates`` extends the site's of the same name."""
    folders = [ROOT / "playground" / "templates", ROOT / "templates"]
    engine = Engine(dirs=folders, libraries=get_installed_libraries())
    template = engine.get_template(f"{page.name.replace('-', '_')}.html")
    return _compact(template.render(Context({"page": page.name, "here": page, "pages": PAGES, **context})))


def _compact(html: str) -> str:
    """Without indentation and the spaces of its JSON, since not every web server compresses."""

    def data(script: re.Match[str]) -> str:
        text = json.dumps(json.loads(script[0]), ensure_ascii=False, separators=(",", ":"))
        return text.replace("<", "\\u003C")

    return _JSON.sub(data, re.sub(r"\n[ \n]+", "\n", html))


def modules_in(html: str) -> list[str]:
    """The paths of the page's scripts in the checkout."""
    return _MODULE.findall(html)


def with_bundles(html: str, bundles: dict[str, list[str]]) -> str:
    def scripts(module: re.Match[str]) -> str:
        entry, *imported = bundles[module[1]]
        hints = "".join(f'<link rel="modulepreload" href="/{file}">' for file in imported)
        return f'{hints}<script type="module" src="/{entry}"></script>'

    return _MODULE.sub(scripts, _IMPORT_MAP.sub("", html))


def root_from(page: Page) -> str:
    return "../" * page.path.count("/") or "./"


def relocated(page: Page, html: str, folder: Path) -> str:
    """Refuses an address that leads to nothing in ``folder``."""

    def relative(address: re.Match[str]) -> str:
        attribute, path = address[1], "" if address[2] == "lab/" else address[2]  # Learn is the first page
        if all(path != other.path for other in PAGES) and not (folder / path).is_file():
            raise BuildError(f"The page {page.words} refers to /{path}, which the playground does not have.")
        return f'{attribute}="{root_from(page)}{path}'

    return _ADDRESS.sub(relative, html)
