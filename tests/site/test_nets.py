"""Transactions of three or more accounts count once, wherever the map and its pages speak of them."""

from urllib.parse import parse_qs, urlsplit

from tests.site.fakes import Site
from tests.site.test_one_click import URL, Nodes, nodes

__all__ = ["nodes"]
BILL = [1, 2, 31, 32]


async def test_a_bill_and_its_reverse_are_one_net(site: Site, nodes: Nodes) -> None:
    from bankweb.redistribution.moving.account_moves import describe_placement

    nodes.record([BILL, BILL[::-1]] * 3 + [[1, 3]])
    net = {"accounts": BILL, "transactions": 6}
    now = (await site.get("/api/map/now/")).json
    assert (
        sorted(now["ties"])
        == [[1, 2, 31, 32, 1, 1, 2, 2]] * 3 + [[1, 3, 1, 1]] + [[32, 31, 2, 1, 2, 2, 1, 1]] * 3
    )
    assert (await site.get("/api/map/")).json["cut_nets"] == [net]
    told = (await site.get("/api/map/accounts/1/")).json
    assert (told["transactions"], told["nets"]) == (7, [net, {"accounts": [1, 3], "transactions": 1}])
    assert (await site.get("/api/map/accounts/9/")).json["nets"] == []
    assert "7 with cluster 1, 6 with cluster 2" in await describe_placement(1)

    plan = (await site.post(URL, {"traffic": "few"})).json
    picture = (await site.get(f"{URL}{plan['id']}/picture/")).json
    assert (len(picture["ties"]), plan["before"]["window"], picture["cut_nets"]) == (7, 7, [])


async def test_later_traffic_does_not_change_why(site: Site, nodes: Nodes) -> None:
    await site.sign_in()
    nodes.record([[1, 2, 31]] * 3)
    plan = (await site.post(URL, {"traffic": "few"})).json

    async def answers() -> list[str]:
        urls = [f"/redistributions/{plan['id']}/?account={account}" for account in (1, 2, 31, 9)]
        return [(await site.get(url, token=None, headers={"hx-request": "true"})).text for url in urls]

    first = await answers()
    assert all('{"accounts": [1, 2, 31], "transactions": 3}' in answer for answer in first[:3])
    nodes.record([[1, 9], [2, 40], [31, 9]])
    assert (await site.get("/api/map/accounts/9/")).json["transactions"] == 2
    assert await answers() == first
    cards = [(await site.get(f"/api/map/accounts/{n}/?redistribution={plan['id']}")).json for n in (1, 9)]
    assert [(card["is_of_plan"], card["nets"]) for card in cards] == [
        (True, [{"accounts": [1, 2, 31], "transactions": 3}]),
        (True, []),
    ]
    assert (await site.get("/api/map/accounts/1/?redistribution=none")).status == 404


async def test_the_board_names_the_accounts_that_it_leaves_out_of_a_net(site: Site, nodes: Nodes) -> None:
    await site.sign_in()
    bill = [*range(1, 9), 31]
    nodes.record([bill] * 3)
    query = parse_qs(urlsplit((await site.get("/shards/by-hand/?account=1")).headers["location"]).query)
    shown, absent = (query[name][0].split(",") for name in ("accounts", "without"))
    assert sorted(map(int, shown + absent)) == bill
