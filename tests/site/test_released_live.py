"""The websocket ``/ws/live/`` still sends every JSON member that it sent in an earlier release."""

import asyncio
import json

from consensus.protocol.types import CONVOY_SUFFIX
from tests.compatibility.surface import json_member_paths
from tests.compatibility.test_surface import RELEASED, lines_of
from tests.site.fakes import FakeWorker, Site


async def test_live_socket_sends_all_released_json_members(site: Site, workers: dict[int, FakeWorker]):
    assert set(lines_of("live", RELEASED / "0.9")) - await live_members(site, workers) == set()


async def test_a_convoy_is_no_transfer_and_its_members_have_its_steps(
    site: Site, workers: dict[int, FakeWorker]
):
    convoy, member = f"{(bytes(10) + CONVOY_SUFFIX).hex()}-7", f"{bytes(16).hex()}-1"
    commit = {"k": "tx.apply", "ts": 1_002, "s": 4, "outcome": "committed"}
    await site.sign_in()
    socket = site.live()
    assert (await socket.connect())[0]
    await socket.receive_from(10)
    await workers[1].report(
        commit | {"n": 1, "cl": 1, "tx": member, "convoy": convoy, "members": 2, "participant": 2}
    )
    vote = {"k": "tx.vote", "n": 4, "cl": 2, "ts": 1_001, "tx": convoy, "yes": True}
    lock = {"k": "tx.lock", "n": 4, "cl": 2, "ts": 1_001, "tx": convoy, "s": 3, "accounts": [7]}
    await workers[4].report(lock, vote, commit | {"n": 4, "cl": 2, "tx": convoy})
    steps = set()
    while len(steps) < 3 or not any(kind.endswith("apply") and node == 4 for kind, node, _ in steps):
        events = json.loads(await socket.receive_from(10)).get("events", ())
        steps |= {
            (event["k"], event["n"], event["tx"]) for event in events if event["k"] != "agg" and "tx" in event
        }
    await socket.disconnect()
    assert steps == {
        ("tx.apply", 1, member), ("tx.lock", 4, member), ("tx.vote", 4, member), ("tx.apply", 4, member),
        ("convoy.lock", 4, convoy), ("tx.vote", 4, convoy), ("convoy.apply", 4, convoy),
    }  # fmt: skip


async def live_members(site: Site, workers: dict[int, FakeWorker]) -> set[str]:
    """The paths of the JSON members in all messages, up to the first frame that has events.

    The first message is the key frame, which holds the full state.
    """
    await site.sign_in()
    socket = site.live()
    assert (await socket.connect())[0]
    member_paths: set[str] = set()
    async with asyncio.timeout(20):
        while "frame.events[].k" not in member_paths:
            await workers[1].report({"k": "paxos.applied", "n": 1, "ts": 1_001, "s": 40})
            message = json.loads(await socket.receive_from(10))
            member_paths |= {f"{message['type']}{path}" for path in json_member_paths(message)}
    await socket.disconnect()
    return member_paths
