"""References, keys and unfinished payments: how a release stores them, and what must become of them."""

import os
import time
from collections import Counter
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import msgspec
import pytest

from consensus.client import IncompleteError, connect
from tests.process.served import RunningBank, until

KEYS = ("plain", '"quoted"', "with,comma", "with\\backslash", '"quoted, with comma"', r'"quoted \"escape\\"')
"""The values of the header Idempotency-Key."""
REFERENCES = ("order 17", "Miete März, =1")
UNFINISHED = {
    "bulk": ([61, 62, 141, 142], [63, 143, 144, 64], [1, 2, 3, 4]),
    "direct": ([65, 66, 145, 146], [67, 147, 148, 68], [1, 2, 3, 4]),
    "by url": ([69, 70, 149, 150], [71, 151, 152, 72], [1, 2, 3, 4]),
}
"""Senders, receivers and amounts. Only the first transfer of each can do without cluster 2."""


def pay_under_keys(bank: RunningBank) -> list[Any]:
    """The answers to a transfer, a batch and a bulk under each of ``KEYS``. A repeat pays nothing again."""
    answers = []
    for amount, key in enumerate(KEYS, 1):
        transfer = {"sender": 55, "receiver": 155, "amount": amount}
        batch = [transfer | {"reference": REFERENCES[1]}, transfer | {"amount": 100_000}]
        for path, header, body in (
            ("transactions/", key, transfer | {"reference": REFERENCES[0]}),
            ("transactions/batch/", key.upper(), batch),
            (
                "transactions/bulk/",
                key,
                {"senders": [56, 57], "receivers": [156, 58], "amounts": [amount, 1]},
            ),
        ):
            status, answer = bank.rest("POST", path, body, **{"Idempotency-Key": header})
            assert status == 200, (path, header, answer)
            answers.append(answer)
    return answers


def look_up(bank: RunningBank) -> dict[str, Any]:
    """What a search for each reference finds, and a lookup of some keys."""
    paths = [f"transactions/?{urlencode({'reference': reference})}" for reference in REFERENCES]
    paths += [
        f"transactions/by-key/?{query}" for query in ("key=quoted", "key=WITH,COMMA", "kind=bulk&key=plain")
    ]
    answers = {path: bank.rest("GET", path) for path in paths}
    assert {status for status, _ in answers.values()} == {200}, answers
    return {path: body for path, (_, body) in answers.items()}


def _send_unfinished_bulk(bank: RunningBank) -> tuple[int, Any]:
    body = dict(zip(("senders", "receivers", "amounts"), UNFINISHED["bulk"], strict=True))
    return bank.rest("POST", "transactions/bulk/", body, **{"Idempotency-Key": "key-unfinished"})


def leave_unfinished(bank: RunningBank, data_dir: Path) -> dict[str, Any]:
    """Send each of ``UNFINISHED`` while cluster 2 is down. A progress is the last one that was saved."""
    for node in (4, 5, 6):
        assert bank.rest("POST", f"nodes/{node}/kill/")[0] == 200
    status, bulk = _send_unfinished_bulk(bank)
    assert (status, bulk["state"]) == (202, "incomplete"), bulk
    left = {"bulk": {"id": bulk["id"], "statuses": bulk["statuses"]}}
    for name, address in (("direct", os.fspath(data_dir)), ("by url", bank.url)):
        saved: list[bytes] = []
        with connect(address) as client, pytest.raises(IncompleteError) as incomplete:
            client.transfer_many(*UNFINISHED[name], save=saved.append, deadline_s=8)
        left[name] = {"progress": saved[-1].hex(), "statuses": incomplete.value.result.statuses}
    assert all(0 < each["statuses"].count("committed") < 4 for each in left.values()), left
    return left


def saved_ago(progress: str, age_s: float) -> bytes:
    """The progress of a client by URL, as if its call had begun so long ago."""
    key, _, *rest = msgspec.msgpack.decode(bytes.fromhex(progress))
    return msgspec.msgpack.encode([key, time.time() - age_s, *rest])


def _balances(bank: RunningBank) -> Counter[int]:
    return Counter({row["id"]: row["balance"] for row in bank.rest("GET", "audit/")[1]["accounts"]})


def check_that_the_rest_is_paid_once(bank: RunningBank, data_dir: Path, left: dict[str, Any]) -> None:
    expected = _balances(bank)
    for name, columns in UNFINISHED.items():
        for sender, receiver, amount, status in zip(*columns, left[name]["statuses"], strict=True):
            if status != "committed":
                expected.update({sender: -amount, receiver: amount})
    listed = bank.rest("GET", "transactions/bulk/")[1]["results"]
    assert len(listed) == 2 and left["bulk"]["id"] in {row["id"] for row in listed}, listed
    for _ in range(2):
        status, bulk = _send_unfinished_bulk(bank)
        assert (status, bulk["id"], bulk["statuses"]) == (200, left["bulk"]["id"], ["committed"] * 4), bulk
        with connect(bank.url) as client:
            resume = saved_ago(left["by url"]["progress"], 60)
            assert client.transfer_many(*UNFINISHED["by url"], resume=resume).statuses == ["committed"] * 4
    with connect(os.fspath(data_dir)) as client:
        resume = bytes.fromhex(left["direct"]["progress"])
        assert client.transfer_many(*UNFINISHED["direct"], resume=resume).statuses == ["committed"] * 4
    with connect(bank.url) as client, pytest.raises(ValueError, match="too old"):
        client.transfer_many(*UNFINISHED["by url"], resume=saved_ago(left["by url"]["progress"], 86_400))
    until(lambda: _balances(bank) == expected, "each transfer is paid once")
    assert bank.rest("GET", "transactions/bulk/")[1]["results"] == []
