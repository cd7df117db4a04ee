"""Partitions of uploaded graphs, from the page and over REST, with the real partitioner in its process."""

from __future__ import annotations

import asyncio
import gzip
import itertools
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.site.fakes import Answer, Site

GROUPS, SIZE = 3, 12


def groups() -> str:
    """Three groups whose members are joined two by two, and a net from each to the next."""
    nets = [
        (group * SIZE + one, group * SIZE + other)
        for group in range(GROUPS)
        for one, other in itertools.combinations(range(1, SIZE + 1), 2)
    ]
    nets += [(1, SIZE + 1), (SIZE + 2, 2 * SIZE + 2)]
    return "\n".join([f"{len(nets)} {GROUPS * SIZE}", *(f"{a} {b}" for a, b in nets)]) + "\n"


@pytest.fixture
async def there(site: Site) -> AsyncIterator[None]:
    from bankweb.redistribution.partitions import partitions

    partitions.cache_clear()
    yield
    await partitions().close()
    partitions.cache_clear()


async def over(wait_s: float = 90.0) -> None:
    """Wait for the partitioner, which loads its machine code first."""
    from bankweb.redistribution.partitions import partitions

    async with asyncio.timeout(wait_s):
        while partitions().waiting or partitions().running is not None:  # noqa: ASYNC110 (as `until`)
            await asyncio.sleep(0.02)


def cut_of(text: str, parts: list[int]) -> int:
    """Nets of a file without weights that have vertices in several parts."""
    nets = [list(map(int, line.split())) for line in text.splitlines()[1:]]
    return sum(len({parts[vertex - 1] for vertex in net}) > 1 for net in nets)


@pytest.mark.long
async def test_a_file_is_divided_and_its_parts_are_downloaded(site: Site, there: None) -> None:
    asked = await site.request(
        "POST",
        "/api/partitions/?parts=3&imbalance_pct=0&seed=5&name=three%20groups.hgr.gz",
        gzip.compress(groups().encode()),
        {"content-type": "application/gzip"},
    )
    assert asked.status == 200, asked.text
    await over()
    told = (await site.get(f"/api/partitions/{asked.json['id']}/")).json
    assert (told["status"], told["parameters"]["vertices"]) == ("done", GROUPS * SIZE), told
    file = await site.get(f"/api/partitions/{told['id']}/download/")
    assert 'filename="three-groups.hgr.part.3"' in file.headers["content-disposition"]
    parts = list(map(int, file.text.splitlines()))
    assert len(parts) == GROUPS * SIZE
    assert sorted(map(parts.count, set(parts))) == [SIZE] * GROUPS == told["result"]["vertices"]
    assert cut_of(groups(), parts) == told["result"]["cut"] == 2

    await site.sign_in()
    page = (await site.get(f"/partitions/{told['id']}/", token=None)).text
    assert "Download the parts" in page
    assert page.count('class="partition-dots"') == GROUPS


@pytest.mark.parametrize("count", [2, 3, 4, 7, 64])
def test_the_numbers_of_the_parts_are_inside_their_picture(count: int) -> None:
    from bankweb.redistribution.partition_picture import SIZE, picture
    from consensus.redistribution.partitioner.hgr import parse

    shown = picture(parse(f"0 {count}".encode(), "a.hgr"), list(range(count)))
    half_a_line = 15
    assert len(shown["labels"]) == count
    assert all(half_a_line <= at <= SIZE - half_a_line for _, *place in shown["labels"] for at in place)


def test_a_file_that_another_upload_removes_is_no_fault(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution import partitions

    monkeypatch.setattr(partitions, "path", lambda file: tmp_path / file)
    (tmp_path / "removed.hgr").symlink_to(tmp_path / "gone")
    partitions._remove_old_files_except(set())


async def test_a_broken_file_is_refused_in_the_form_with_its_line(site: Site, there: None) -> None:
    refused = await site.request(
        "POST", "/api/partitions/", b"2 3\n1 2\n1 9\n", {"content-type": "text/plain"}
    )
    assert (refused.status, refused.json["field"], refused.json["line"]) == (400, "file", 3)
    assert refused.json["detail"] == "line 3: expected a number from 1 to 3, not '9'"
    many = await site.request(
        "POST", "/api/partitions/?parts=4", b"1 3\n1 2\n", {"content-type": "text/plain"}
    )
    assert (many.status, many.json["field"]) == (400, "parts")
    wide = await site.request("POST", "/api/partitions/", b"0 2000000", {"content-type": "text/plain"})
    assert (wide.status, wide.json["detail"]) == (400, "2,000,000 vertices; a file has 2 to 1,000,000")

    await site.sign_in()
    answer = await upload(site, "bad.hgr", b"2 3\n1 2\n1 9\n")
    assert answer.status == 422
    assert "line 3: expected a number from 1 to 3" in answer.text
    assert (await site.get("/api/partitions/")).json["results"] == []


async def test_the_example_is_divided_and_then_otherwise(
    site: Site, there: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution.partitions import Partitions, partitions

    split = """import json, sys
open(sys.argv[sys.argv.index("--output") + 1], "w").write("0\\n" * 4 + "1\\n" * 4)
print(json.dumps({"cut": 1, "km1": 1, "imbalance": 0.0, "seconds": 0.1, "sizes": [4, 4], "vertices": [4, 4]}))
"""
    monkeypatch.setattr(
        Partitions, "command", lambda self, row: [sys.executable, "-c", split, *self.options(row)]
    )
    await site.sign_in()
    first = await site.form("/partitions/", do="example")
    assert first.status == 302, first.text
    await over()
    page = (await site.get(first.headers["location"], token=None)).text
    assert "example.hgr in 2 parts" in page
    assert page.count('class="partition-dots"') == 2
    monkeypatch.setattr(Partitions, "command", lambda *_: ["sleep", "60"])
    second = await site.form(first.headers["location"], parts="4", imbalance_pct="0")
    assert second.status == 302
    (row,) = [*partitions().waiting, *([partitions().running] if partitions().running else [])]
    assert row.parameters["parts"] == 4
    assert "Cancel" in (await site.get(second.headers["location"], token=None)).text
    await site.form(f"{second.headers['location']}cancel/")
    await over()
    assert "there are no parts" in (await site.get(second.headers["location"], token=None)).text


async def upload(site: Site, name: str, data: bytes) -> Answer:
    """A file as a browser sends it."""
    edge = b"edge"
    page = await site.get("/reset/", token=None)
    token = page.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    fields = {"csrfmiddlewaretoken": token, "parts": "2"}
    body = b"".join(
        b'--%s\r\nContent-Disposition: form-data; name="%s"\r\n\r\n%s\r\n'
        % (edge, key.encode(), value.encode())
        for key, value in fields.items()
    )
    head = f'Content-Disposition: form-data; name="file"; filename="{Path(name).name}"'.encode()
    body += b"--%s\r\n%s\r\nContent-Type: text/plain\r\n\r\n%s\r\n--%s--\r\n" % (edge, head, data, edge)
    headers = {"content-type": "multipart/form-data; boundary=edge"}
    return await site.request("POST", "/partitions/", body, headers, token=None)
