"""What ``/shards/by-hand/`` does with addresses and files."""

import json

import pytest

from tests.site.fakes import Site

PATH = "/shards/by-hand/"


@pytest.mark.parametrize(
    ("query", "named"),
    [
        ("nets=1-2,3_4&sides=000111", "3_4"),
        ("nets=1-7&sides=000111", "6 accounts"),
        ("nets=a-b,b-g&sides=000111", "“b-g” names g"),
        ("nets=1-1&sides=000111", "two or more"),
        ("nets=1-2x0&sides=000111", "weighs"),
        ("nets=1-2&sides=000001", "at most 4"),
        ("nets=1-2&sides=00011x", "0 and 1"),
        ("nets=A-B&sides=000111&limit=3", "4 to 6"),
        ("nets=A-B&sides=000111&limit=half", "no limit"),
        ("nets=1-2", "2 accounts"),
        ("nets=1-31", "1 to 30"),
        ("nets=1-2&sides=000111&accounts=1,2", "6 numbers"),
        ("account=0", "no account 0"),
        ("account=%C2%B2", "no account"),
        ("account=", "Too few"),
    ],
)
async def test_address_that_cannot_be_stepped_gets_its_reason_and_the_example(
    site: Site, query: str, named: str
) -> None:
    await site.sign_in()
    answer = await site.get(f"{PATH}?{query}")
    assert answer.status == 422
    assert named in answer.text.partition('data-part="problem"')[2].partition("</p>")[0]
    assert "hand-shelf" in answer.text


async def test_the_planners_steps_keep_the_limit_of_the_link(site: Site) -> None:
    await site.sign_in()
    chain = f"{PATH}?steps=1&nets=A-B,B-C,C-D&sides=0011"
    for limit, lowest in (("", 1), ("4", 0)):
        first = json.loads((await site.get(f"{chain}&limit={limit}")).text)["flat"]["passes"][0]
        assert first["positions"][first["kept"]]["cut"] == lowest
    assert (await site.get(f"{chain}&limit=5")).status == 422


def test_large_file_is_represented_by_a_connected_piece() -> None:
    from bankweb.redistribution.partitioning.by_hand import _query_of_file

    chain = "\n".join(["999 1000", *(f"{vertex} {vertex + 1}" for vertex in range(1, 1000))])
    query = _query_of_file(chain.encode(), "chain.hgr")
    assert (len(query["sides"]), len(query["nets"].split(","))) == (14, 13)


@pytest.mark.parametrize(
    ("text", "named"), [("1 6\n1 9\n", "g.hgr:2"), ("1 3\n1 2\n", "3 vertices"), ("1 8\n1\n", "0 nets")]
)
def test_file_that_cannot_be_stepped_is_refused_with_its_reason(text: str, named: str) -> None:
    from bankweb.redistribution.partitioning.by_hand import _query_of_file

    with pytest.raises(ValueError, match=named):
        _query_of_file(text.encode(), "g.hgr")


def test_the_eight_cells_of_a_lecture_on_fiduccia_mattheyses() -> None:
    """The cells a to h, with three to five on a side."""
    from bankweb.redistribution.partitioning.by_hand import _steps

    first = _steps("1-3-5,2-3-4,3-5-6,6-7-8,4-6,5-7", "01001101").flat.passes[0]
    start, second, *_ = first.positions
    d, e, f = 3, 4, 5
    assert start.gains == [0, 1, 1, 1, 2, 1, 2, 0]
    assert (start.chosen, second.chosen) == (e, d)
    assert f in second.blocked and second.gains[f] > second.gains[d]
    assert (start.cut, first.positions[first.kept].cut) == (6, 3)
