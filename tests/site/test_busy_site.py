"""A site that is short of processor time reads late what the nodes send, but it still hears their answers."""

import asyncio

import pytest

from bankweb.orchestration.node_connections import connections
from bankweb.redistribution import traffic
from bankweb.sockets import BusySocket


async def test_all_messages_that_have_arrived_are_read_in_one_turn_of_the_loop():
    arrived, read = asyncio.Queue(), []

    class Reader(BusySocket):
        async def receive(self, text_data=None, bytes_data=None):
            read.append(bytes_data)

    for _ in range(50):
        arrived.put_nowait({"type": "websocket.receive", "bytes": b"report"})
    reading = asyncio.create_task(Reader()({"type": "websocket"}, arrived.get, None))
    await asyncio.sleep(0)
    assert len(read) == 50
    reading.cancel()


@pytest.mark.parametrize(("reports", "answer"), [(1, "late"), (0, None)])
async def test_a_late_answer_counts_unless_its_node_is_silent(site, monkeypatch, reports, answer):
    async def behind_reports(node, name, *, deadline_s):
        async with asyncio.timeout(deadline_s):
            began_s = asyncio.get_running_loop().time()
            while asyncio.get_running_loop().time() < began_s + 0.1 or not reports:
                connections().nodes[node].reports += reports
                await asyncio.sleep(0)
        return "late"

    monkeypatch.setattr(traffic, "ASK_DEADLINE_S", 0.01)
    monkeypatch.setattr(connections(), "ask", behind_reports)
    assert await traffic.ask(1, "move") == answer
