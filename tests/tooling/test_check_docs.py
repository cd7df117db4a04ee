"""``scripts/check_docs.py`` finds broken links, unclosed fences, malformed diagrams and orphaned pages."""

import importlib.util
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
_spec = importlib.util.spec_from_file_location("check_docs", ROOT / "scripts" / "check_docs.py")
assert _spec is not None
assert _spec.loader is not None
check_docs = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(check_docs)

VALID_PAGE = """
# The bank

[other](b.md) [part](b.md#two-words) [own](#the-bank) [web](https://example.org/x) [folder](sub)
[moved](b.md#old-name) `[not a link](nowhere.md)`

```mermaid
flowchart LR
  a["one [1]"] --> b{two}
  subgraph s
    c(three)
  end
```

~~~text
[not a link](nowhere.md)
~~~
"""


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "sub").mkdir()
    (tmp_path / "b.md").write_text('# B\n\n## Two `words`\n\n<a id="old-name"></a>\n')
    return tmp_path


def find_problems(folder: Path, text: str) -> list[str]:
    path = folder / "a.md"
    path.write_text(text)
    return list(check_docs.problems(path, folder))


def test_valid_page_has_no_problems(folder: Path) -> None:
    assert find_problems(folder, VALID_PAGE) == []


@pytest.mark.parametrize(
    ("old", "new", "expected_problem"),
    [
        ("(b.md)", "(c.md)", "a.md:4: c.md: there is no such file"),
        ("#two-words", "#three-words", "a.md:4: b.md#three-words: there is no such heading"),
        ("#the-bank", "#the-shop", "a.md:4: #the-shop: there is no such heading"),
        ("(sub)", "(../../x)", "a.md:4: ../../x: points outside the project"),
        ("~~~\n", "", "a.md:15: fence is not closed"),
        ("flowchart LR", "flow LR", "a.md:7: diagram: does not begin with one of"),
        ("b{two}", "b{two", "a.md:7: diagram: { and } are not balanced"),
        ("  end\n", "", "a.md:7: diagram: 1 blocks are opened but 0 closed"),
        ('1]"]', "1]]", "a.md:7: diagram: a quotation mark is not closed"),
    ],
)
def test_each_kind_of_problem_is_reported(folder: Path, old: str, new: str, expected_problem: str) -> None:
    assert old in VALID_PAGE
    prefix, _, suffix = VALID_PAGE.rpartition(old)
    problems = find_problems(folder, prefix + new + suffix)
    assert [line for line in problems if line.startswith(expected_problem)], problems


def test_page_without_incoming_links_is_reported(folder: Path) -> None:
    (folder / "docs").mkdir()
    index, orphan = folder / "docs" / "index.md", folder / "docs" / "lost.md"
    index.write_text("[itself](index.md) [b](../b.md)")
    orphan.write_text("[start](index.md) [itself](lost.md)")
    paths = [folder / "b.md", index, orphan]
    assert list(check_docs.orphans(paths, folder)) == ["docs/lost.md: no other page links to it"]
    index.write_text("[found](lost.md#part)")
    assert list(check_docs.orphans(paths, folder)) == []


@pytest.mark.parametrize(
    ("named", "exists"),
    [
        ("consensus/core/log.py", True),
        ("consensus/core/", True),
        ("core/log.py::test_it", True),
        ("consensus/*/log.py", True),
        ("consensus/node/", False),
        ("node/log.py", False),
        ("og.py", False),
        ("consensus/*.js", False),
    ],
)
def test_source_paths_must_exist(folder: Path, named: str, exists: bool) -> None:
    page = folder / "a.md"
    page.write_text(f"See `{named}` and `var/logs/`.")
    messages = list(check_docs.missing_sources([page], ["consensus/core/log.py"], folder))
    assert len(messages) == (0 if exists else 1)


@pytest.mark.parametrize(
    ("name", "is_defined"),
    [("Log.add", True), ("add", True), ("SIZE", True), ("log.py", True), ("Log.SIZE", False), ("x", False)],
)
def test_a_name_that_links_to_code_must_be_defined_there(folder: Path, name: str, is_defined: bool) -> None:
    (folder / "log.py").write_text("SIZE: int = 1\nclass Log:\n    def add(self):\n        x = 1\n")
    assert len(find_problems(folder, f"[`{name}`](log.py)")) == (0 if is_defined else 1)


@pytest.mark.parametrize(
    ("row", "agrees"),
    [("| reads | 30 |", True), ("| reads | 31 |", False), ("| reads | 40 |", False), ("", False)],
)
def test_the_readme_has_the_measured_figures(folder: Path, row: str, agrees: bool) -> None:
    (folder / "docs").mkdir()
    (folder / "docs" / "performance.md").write_text(
        "| load | floor | bank |\n|---|---|---|\n| reads | 40 | **30** |\n| writes | 50 | 31 |\n"
    )
    (folder / "README.md").write_text(
        f"# A\n\n## Speed\n\n| load | bank |\n|---|---|\n{row}\n\n## B\n\n| a |\n|---|\n| b |\n"
    )
    assert len(list(check_docs.headline_problems(folder))) == (0 if agrees else 1)


def test_project_documents_have_no_problems() -> None:
    assert check_docs.project_problems(check_docs.documents()) == []


@pytest.mark.parametrize("diagram_type", ["graph;", "flowchart;"])
def test_brackets_are_checked_when_the_diagram_type_ends_in_a_semicolon(diagram_type: str) -> None:
    assert list(check_docs.mermaid_problems([diagram_type, "a[one --> b"])) == ["[ and ] are not balanced"]
