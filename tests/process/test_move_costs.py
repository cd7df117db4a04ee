"""What a redistribution says of its costs, on a real bank, against a client's own measurement."""

import gzip
import itertools
import json
import os
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple
from urllib.request import HTTPCookieProcessor, ProxyHandler, build_opener

import pytest

from consensus.client.sync import SyncBankClient
from consensus.protocol import topology_file
from consensus.supervisor.folder import DataFolder
from tests.process.served import WAIT_S, RunningBank, runbank, until

DELAY_MS = 120
MOVES_MAX = 12


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("costs") / "bank"


@pytest.fixture(scope="module")
def bank(folder: Path) -> Iterator[RunningBank]:
    with runbank(
        folder, "--clusters", "2", "--nodes", "1", "--accounts", "20", "--balance", "100000"
    ) as bank:
        until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "every cluster has a leader")
        yield bank


def begin_move(bank: RunningBank, account: int, to: int) -> str:
    status, body = bank.rest("POST", "redistributions/move/", {"accounts": [account], "to": to})
    assert status == 200, body
    return f"redistributions/{body['id']}/"


def ended(bank: RunningBank, url: str) -> Any:
    body = bank.rest("GET", f"{url}batches/")[1]
    return body if body["redistribution"]["ended"] else None


class Payment(NamedTuple):
    sent_us: int
    answered_us: int


def payments_during_a_move(bank: RunningBank, client: SyncBankClient, to: int) -> tuple[list[Payment], Any]:
    """Accounts 1 and 2 move together, while 1 pays 2 without a pause."""
    payments: list[Payment] = []

    def move() -> Any:
        answer = bank.rest("POST", "redistributions/move/", {"accounts": [1, 2], "to": to})[1]
        return until(lambda: ended(bank, f"redistributions/{answer['id']}/"), "the move ends")

    with ThreadPoolExecutor() as pool:
        moving = None
        while moving is None or not moving.done():
            sent_us = time.time_ns() // 1_000
            assert client.transfer(1, 2, 1, deadline_s=WAIT_S).outcome == "committed"
            payments.append(Payment(sent_us, time.time_ns() // 1_000))
            moving = moving or pool.submit(move)
    return payments, moving.result()


@pytest.mark.timeout(180)
def test_a_client_finds_the_account_frozen_for_as_long_as_the_batch_says(
    bank: RunningBank, folder: Path
) -> None:
    """A busy machine can only prolong the client's wait, so one move that agrees is enough."""
    assert bank.rest("POST", "links/", {"from": 1, "to": 2, "both": True, "delay_ms": DELAY_MS / 2})[0] == 200
    seen = []
    with SyncBankClient(topology_file.load(folder / "nodes.yaml"), DataFolder(folder).secret()) as client:
        for to in itertools.islice(itertools.cycle((2, 1)), MOVES_MAX):
            payments, body = payments_during_a_move(bank, client, to)
            (batch, *retries), costs = body["batches"], body["redistribution"]["costs"]
            if retries:
                continue
            copy_ms, flip_ms, activate_ms = batch["phases_ms"]
            assert min(copy_ms, activate_ms) >= DELAY_MS
            assert costs["frozen_median_ms"] == costs["frozen_longest_ms"] == batch["took_ms"]
            assert batch["took_ms"] == pytest.approx(copy_ms + flip_ms + activate_ms, abs=0.1)
            frozen_us, flipped_us = batch["frozen_us"], batch["frozen_us"] + 1_000 * (copy_ms + flip_ms)
            assert not [
                each for each in payments if frozen_us < each.sent_us and each.answered_us < flipped_us
            ]
            # The batch ends when the source hears of the activation, half a round trip after it.
            expected_ms = batch["took_ms"] - DELAY_MS / 2
            waited_ms = max(each.answered_us - each.sent_us for each in payments) / 1_000
            seen.append((waited_ms, expected_ms, costs["waited"], costs["rerouted"]))
            if seen[-1] == (pytest.approx(expected_ms, rel=0.15), expected_ms, 1, 0):
                break
        else:
            pytest.fail(f"the client's wait never agreed with the batch: {seen}")
    assert bank.rest("POST", "faults/heal/")[0] == 200


def clips_of(bank: RunningBank, url: str) -> dict[str, Any]:
    browser = build_opener(ProxyHandler({}), HTTPCookieProcessor())
    browser.open(bank.url).close()
    clips = {}
    for clip in bank.rest("GET", f"{url}timeline/")[1]["clips"]:
        with browser.open(f"{bank.base}/{url}batches/{clip['number']}/clip") as response:
            clips[clip["role"]] = json.loads(gzip.decompress(response.read()))
    return clips


@pytest.mark.timeout(180)
def test_a_rollback_is_marked_counted_and_kept_through_a_restart(bank: RunningBank) -> None:
    assert bank.rest("POST", "links/", {"from": 1, "to": 2, "cut": True})[0] == 200
    url = begin_move(bank, 5, 2)
    until(lambda: bank.rest("GET", f"{url}batches/")[1]["batches"], "the batch begins")
    until(lambda: has_rolled_back(bank), "the source gives up")
    assert bank.rest("POST", "faults/heal/")[0] == 200
    body = until(lambda: ended(bank, url), "the move ends")
    batches, costs = body["batches"], body["redistribution"]["costs"]
    phases = [batch["phase"] for batch in batches]
    assert (phases[0], len(batches[0]["phases_ms"]), phases[-1]) == ("rolled_back", 2, "flipped")
    assert (costs["batches"], costs["rolled_back"]) == (len(batches), phases.count("rolled_back"))
    assert costs["frozen_longest_ms"] == max(batch["took_ms"] for batch in batches)
    timeline, clips = bank.rest("GET", f"{url}timeline/")[1], clips_of(bank, url)
    assert "link 1–2 healed" in [mark["text"] for mark in timeline["marks"]]
    assert clips.keys() >= {"first", "slowest", "rolled_back"}
    clip = clips["rolled_back"]
    states = [
        event["batches"][clip["move"]] for event in clip["events"] if clip["move"] in event.get("batches", ())
    ]
    assert (states[:2], states[-1]) == (["frozen", "rolled back"], "dropped")

    site = bank.site_pid()
    os.kill(site, signal.SIGKILL)
    until(lambda: bank.site_pid() not in (None, site) and answers(bank), "the site is back")
    assert (bank.rest("GET", f"{url}timeline/")[1], clips_of(bank, url)) == (timeline, clips)
    assert bank.rest("GET", url)[1]["costs"] == costs


def has_rolled_back(bank: RunningBank) -> bool:
    (recording,) = bank.rest("GET", "recordings/")[1]["results"]
    events = bank.rest("GET", f"recordings/{recording['id']}/events?kinds=mig.abort")[1]["events"]
    return any(event.get("accounts") == [5] for event in events)


def answers(bank: RunningBank) -> bool:
    try:
        return bank.rest("GET", "health/ready/")[0] == 200
    except OSError:
        return False
