"""Partitioning of uploaded hypergraphs, through the web page and over REST.

A *net* is an edge of a hypergraph. An ``.hgr`` file starts with a line that has the numbers of nets and of
vertices. Each further line lists the vertices of one net. The partitioner runs in a separate process.
"""

import asyncio
import gzip
import itertools
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.site.fakes import Answer, Site

GROUP_COUNT = 3
GROUP_SIZE = 12


def three_cliques_hgr() -> str:
    """An ``.hgr`` file with three fully connected groups, and one net from each group to the next."""
    nets = [
        (group * GROUP_SIZE + first_member, group * GROUP_SIZE + second_member)
        for group in range(GROUP_COUNT)
        for first_member, second_member in itertools.combinations(range(1, GROUP_SIZE + 1), 2)
    ]
    nets += [(1, GROUP_SIZE + 1), (GROUP_SIZE + 2, 2 * GROUP_SIZE + 2)]
    return "\n".join([f"{len(nets)} {GROUP_COUNT * GROUP_SIZE}", *(f"{a} {b}" for a, b in nets)]) + "\n"


@pytest.fixture
async def fresh_partitions(site: Site) -> AsyncIterator[None]:
    from bankweb.redistribution.partitioning.partitions import partitions

    partitions.cache_clear()
    yield
    await partitions().close()
    partitions.cache_clear()


async def wait_for_partitioner(wait_s: float = 90.0) -> None:
    """Wait until no job is queued or running. This can be slow: the partitioner first loads compiled code."""
    from bankweb.redistribution.partitioning.partitions import partitions

    async with asyncio.timeout(wait_s):
        while partitions().waiting or partitions().running is not None:  # noqa: ASYNC110 (polls)
            await asyncio.sleep(0.02)


def count_cut_nets(hgr_text: str, parts: list[int]) -> int:
    """Count the nets that span several parts. ``hgr_text`` is an ``.hgr`` file without weights."""
    nets = [list(map(int, line.split())) for line in hgr_text.splitlines()[1:]]
    return sum(len({parts[vertex - 1] for vertex in net}) > 1 for net in nets)


@pytest.mark.long
async def test_uploaded_file_is_partitioned_and_the_result_downloaded(
    site: Site, fresh_partitions: None
) -> None:
    upload_answer = await site.request(
        "POST",
        "/api/partitions/?parts=3&imbalance_pct=0&seed=5&name=three%20groups.hgr.gz",
        gzip.compress(three_cliques_hgr().encode()),
        {"content-type": "application/gzip"},
    )
    assert upload_answer.status == 200, upload_answer.text
    await wait_for_partitioner()
    job = (await site.get(f"/api/partitions/{upload_answer.json['id']}/")).json
    assert (job["status"], job["parameters"]["vertices"]) == ("done", GROUP_COUNT * GROUP_SIZE), job
    download = await site.get(f"/api/partitions/{job['id']}/download/")
    assert 'filename="three-groups.hgr.part.3"' in download.headers["content-disposition"]
    parts = list(map(int, download.text.splitlines()))  # the part of each vertex
    assert len(parts) == GROUP_COUNT * GROUP_SIZE
    assert sorted(map(parts.count, set(parts))) == [GROUP_SIZE] * GROUP_COUNT == job["result"]["vertices"]
    assert count_cut_nets(three_cliques_hgr(), parts) == job["result"]["cut"] == 2

    await site.sign_in()
    page = (await site.get(f"/partitions/{job['id']}/", token=None)).text
    assert "Download the parts" in page
    assert page.count('class="partition-dots"') == GROUP_COUNT


@pytest.mark.long
async def test_graph_with_as_many_edges_as_vertices_is_read_by_its_name(
    site: Site, fresh_partitions: None
) -> None:
    ring = b"4 4\n2 4\n1 3\n2 4\n1 3\n"  # as a hypergraph, it falls into two halves by itself
    url = "/api/partitions/?parts=2&imbalance_pct=0&name=ring.graph"
    job = (await site.request("POST", url, ring, {"content-type": "text/plain"})).json
    await wait_for_partitioner()
    assert (await site.get(f"/api/partitions/{job['id']}/")).json["result"]["cut"] == 2


def test_picture_counts_the_cut_nets_and_those_of_random_parts() -> None:
    from bankweb.redistribution.partitioning.partition_picture import picture
    from consensus.redistribution.partitioner.hgr import parse

    drawn = picture(parse(b"4 4\n1 2\n3 4\n1 2 3\n2 3 4\n", "a.hgr"), [0, 1, 1, 1])
    assert (drawn["cut"], [is_cut for _, is_cut in drawn["shaded"]]) == (2, [True, False])
    assert drawn["cut_at_random"] == round(1 / 2 + 1 / 2 + 3 / 4 + 3 / 4)
    assert len({(x, y) for _, _, x, y in drawn["numbers"]}) == 4


def test_a_large_graph_is_drawn_by_a_sample_and_counted_whole() -> None:
    from bankweb.redistribution.partitioning.partition_picture import SAMPLE_PINS, picture
    from consensus.redistribution.partitioner.hgr import parse

    chain = "".join(f"{vertex} {vertex + 1}\n" for vertex in range(1, 6_000))
    parts = [vertex // 10 % 2 for vertex in range(6_000)] + [2]  # the last vertex is in no net
    drawn = picture(parse(f"5999 6001\n{chain}".encode(), "a.hgr"), parts)
    assert (drawn["cut"], drawn["sampled"], len(drawn["parts"])) == (599, SAMPLE_PINS // 2, 3)
    within, across = (drawn[name].count("M") // 2 for name in ("within", "across"))
    assert across == drawn["red"]
    assert within + across == drawn["sampled"] and 0.05 < across / drawn["sampled"] < 0.15
    assert sum(path.count("M") for _, path in drawn["parts"]) <= SAMPLE_PINS + 3


def test_a_cut_net_leaves_each_of_its_parts_by_one_line() -> None:
    from bankweb.redistribution.partitioning.partition_picture import picture
    from consensus.redistribution.partitioner.hgr import parse

    drawn = picture(parse(b"1 20\n1 2 3 11 12 13\n", "a.hgr"), [0] * 10 + [1] * 10)
    starts = [int(line.split()[0]) for line in drawn["across"].split("M")[1:]]
    (_, left, _), (_, right, _) = drawn["grounds"]
    assert len(starts) == 6 + 2
    assert sum(left + drawn["radius"] < x < right - drawn["radius"] for x in starts) == 2


@pytest.mark.parametrize("count", [2, 3, 4, 7, 64])
def test_part_labels_lie_inside_the_picture(count: int) -> None:
    from bankweb.redistribution.partitioning.partition_picture import SIZE, picture
    from consensus.redistribution.partitioner.hgr import parse

    partition_picture = picture(parse(f"0 {count}".encode(), "a.hgr"), list(range(count)))
    half_line_height = 15
    assert len(partition_picture["labels"]) == count
    assert all(
        half_line_height <= coordinate <= SIZE - half_line_height
        for _, *position in partition_picture["labels"]
        for coordinate in position
    )


def test_cleanup_tolerates_a_file_that_another_upload_just_removed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution.partitioning import partitions

    monkeypatch.setattr(partitions, "path", lambda file: tmp_path / file)
    # A dangling link acts like a file that vanishes after the directory was listed.
    (tmp_path / "removed.hgr").symlink_to(tmp_path / "gone")
    partitions._remove_old_files_except(set())


async def test_invalid_file_is_refused_with_the_reason_over_rest_and_in_the_form(
    site: Site, fresh_partitions: None
) -> None:
    bad_vertex = await site.request(
        "POST", "/api/partitions/", b"2 3\n1 2\n1 9\n", {"content-type": "text/plain"}
    )
    assert (bad_vertex.status, bad_vertex.json["field"], bad_vertex.json["line"]) == (400, "file", 3)
    assert bad_vertex.json["detail"] == "line 3: expected a number from 1 to 3, not '9'"
    too_many_parts = await site.request(
        "POST", "/api/partitions/?parts=4", b"1 3\n1 2\n", {"content-type": "text/plain"}
    )
    assert (too_many_parts.status, too_many_parts.json["field"]) == (400, "parts")
    too_many_vertices = await site.request(
        "POST", "/api/partitions/", b"0 2000000", {"content-type": "text/plain"}
    )
    assert (too_many_vertices.status, too_many_vertices.json["detail"]) == (
        400,
        "2,000,000 vertices; a file has 2 to 1,000,000",
    )

    await site.sign_in()
    answer = await upload_with_form(site, "bad.hgr", b"2 3\n1 2\n1 9\n")
    assert answer.status == 422
    assert "line 3: expected a number from 1 to 3" in answer.text
    assert (await site.get("/api/partitions/")).json["results"] == []


async def test_example_is_partitioned_and_a_rerun_with_more_parts_is_cancelled(
    site: Site, fresh_partitions: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution.partitioning.partitions import Partitions, partitions

    fake_partitioner = """import json, sys
open(sys.argv[sys.argv.index("--output") + 1], "w").write("0\\n" * 4 + "1\\n" * 4)
print(json.dumps({"cut": 1, "km1": 1, "imbalance": 0.0, "seconds": 0.1, "sizes": [4, 4], "vertices": [4, 4]}))
"""
    monkeypatch.setattr(
        Partitions, "command", lambda self, row: [sys.executable, "-c", fake_partitioner, *self.options(row)]
    )
    await site.sign_in()
    first_answer = await site.form("/partitions/", do="example")
    assert first_answer.status == 302, first_answer.text
    await wait_for_partitioner()
    page = (await site.get(first_answer.headers["location"], token=None)).text
    assert "example.hgr in 2 parts" in page
    assert page.count('class="partition-dots"') == 2
    monkeypatch.setattr(Partitions, "command", lambda *_: ["sleep", "60"])
    rerun_answer = await site.form(first_answer.headers["location"], parts="4", imbalance_pct="0")
    assert rerun_answer.status == 302
    (job,) = [*partitions().waiting, *([partitions().running] if partitions().running else [])]
    assert job.parameters["parts"] == 4
    assert "Cancel" in (await site.get(rerun_answer.headers["location"], token=None)).text
    await site.form(f"{rerun_answer.headers['location']}cancel/")
    await wait_for_partitioner()
    assert "there are no parts" in (await site.get(rerun_answer.headers["location"], token=None)).text


async def upload_with_form(site: Site, name: str, data: bytes) -> Answer:
    """Upload a file as a browser does, in a multipart form."""
    boundary = b"edge"
    page = await site.get("/reset/", token=None)  # any page with a form has a CSRF token
    csrf_token = page.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    fields = {"csrfmiddlewaretoken": csrf_token, "parts": "2"}
    body = b"".join(
        b'--%s\r\nContent-Disposition: form-data; name="%s"\r\n\r\n%s\r\n'
        % (boundary, key.encode(), value.encode())
        for key, value in fields.items()
    )
    file_header = f'Content-Disposition: form-data; name="file"; filename="{Path(name).name}"'.encode()
    body += b"--%s\r\n%s\r\nContent-Type: text/plain\r\n\r\n%s\r\n--%s--\r\n" % (
        boundary,
        file_header,
        data,
        boundary,
    )
    headers = {"content-type": "multipart/form-data; boundary=edge"}
    return await site.request("POST", "/partitions/", body, headers, token=None)
