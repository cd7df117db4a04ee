"""Retries of aborted transactions: which aborts are retried, and until when."""

from typing import Any

import pytest

from consensus.client.attempts import submit_until
from consensus.client.results import TxResult
from consensus.protocol.messages.client import Outcome, Status
from consensus.protocol.types import Ballot, TxId
from tests.virtual.loop import Loop

LEGS = (1, -1, 3001, 1)
"""Pairs of account and amount: account 1 pays 1 to account 3001."""


class ScriptedClient:
    """A client that gives each attempt the next result in ``script``. The last result repeats."""

    def __init__(self, *script: str) -> None:
        self.script = list(script)
        self.options_per_attempt: list[dict[str, Any]] = []

    async def submit(self, legs: tuple[int, ...], **options: Any) -> TxResult:
        assert legs == LEGS
        self.options_per_attempt.append(options)
        reason = self.script.pop(0) if len(self.script) > 1 else self.script[0]
        status = 0 if reason == "committed" else int(Status[reason.upper()])
        stored_outcome = Outcome(status, slot=1, index=0, ballot=Ballot(1, 1), states=())
        outcome = "committed" if reason == "committed" else "aborted"
        tx_id = TxId(bytes(16), len(self.options_per_attempt))
        clusters, epoch, latency_ms = (1, 2), 0, 0.5
        return TxResult(tx_id, outcome, reason, clusters, legs, stored_outcome, epoch, latency_ms)


async def submit_with_retries(client: ScriptedClient, deadline_s: float = 5.0) -> TxResult:
    return await submit_until(client, LEGS, deadline_s)  # type: ignore[arg-type]


async def test_transient_aborts_are_retried_within_one_deadline() -> None:
    client = ScriptedClient("lock_conflict", "lock_timeout", "participant_unavailable", "committed")
    result = await submit_with_retries(client)
    assert (result.outcome, result.id.number) == ("committed", 4)
    remaining_seconds = [options["deadline_s"] for options in client.options_per_attempt]
    assert remaining_seconds == sorted(remaining_seconds, reverse=True)
    assert len(set(remaining_seconds)) == 4
    assert result.latency_ms > 0.5, "the latency covers all attempts and the pauses between them"


@pytest.mark.parametrize("reason", ["insufficient_funds", "unknown_account", "invalid", "committed"])
async def test_commits_and_permanent_aborts_are_not_retried(reason: str) -> None:
    client = ScriptedClient(reason)
    assert (await submit_with_retries(client)).reason == reason
    assert len(client.options_per_attempt) == 1


def test_last_abort_is_returned_at_the_deadline() -> None:
    client = ScriptedClient("lock_conflict")
    result = Loop().run(submit_with_retries(client, deadline_s=0.05), limit_s=1)
    assert (result.outcome, result.reason) == ("aborted", "lock_conflict")
    assert len(client.options_per_attempt) == 4  # after 0, 5, 15 and 35 ms
