"""Results of applied two-phase-commit entries: what the leader sends next, and which locks are released."""

from __future__ import annotations

from typing import NamedTuple

from consensus.core.bank.twophase_state import Unfinished
from consensus.protocol.messages.client import Outcome, Refusal
from consensus.protocol.messages.entries import CrossItem
from consensus.protocol.messages.txn import PrepareRow, TxRow, VoteRow
from consensus.protocol.types import AccountId, ClusterId, SessionId, TxId


class CrossPrepared(NamedTuple):
    """Result of a coordinator's prepare entry: transactions that wait for votes, or are blocked by a lock."""

    prepared: list[TxId]
    locked: list[tuple[SessionId, CrossItem]]


class PartPrepared(NamedTuple):
    """Result of a participant's prepare entry: votes to send, and rows blocked by a lock."""

    coordinator: ClusterId
    votes: list[VoteRow]
    locked: list[PrepareRow]


class Decided(NamedTuple):
    """Result of a coordinator's decision entry: decisions to send, and accounts whose locks are released."""

    decided: list[tuple[TxId, Unfinished]]
    freed: list[AccountId]


class PartDecided(NamedTuple):
    """Result of a participant's decision entry: decisions to acknowledge, and unlocked accounts.

    ``stale`` lists the decisions that were ignored because a later attempt is prepared.
    """

    coordinator: ClusterId
    acks: list[TxRow]
    freed: list[AccountId]
    stale: list[TxId]


class CrossAnswer(NamedTuple):
    """Outcomes and refusals of transactions across clusters, for the client of their session."""

    session: SessionId
    numbers: list[int]
    """The transaction number of each element of ``outcomes``."""
    outcomes: list[Outcome]
    refused: list[tuple[int, Refusal]]
    """Pairs of transaction number and reason."""
