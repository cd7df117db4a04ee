"""Results of applied two-phase-commit entries: what the leader sends next, and which locks are released."""

from __future__ import annotations

from typing import NamedTuple

from consensus.core.bank.twophase_state import Unfinished
from consensus.protocol.messages.client import Outcome, Refusal
from consensus.protocol.messages.entries import CrossItem
from consensus.protocol.messages.txn import PrepareRow, TxRow, VoteRow
from consensus.protocol.types import AccountId, ClusterId, SessionId, TxId


class CrossPrepared(NamedTuple):
    """Result of a CrossPrepare: transactions that now wait for votes, and those blocked by a lock."""

    prepared: list[TxId]
    locked: list[tuple[SessionId, CrossItem]]


class PartPrepared(NamedTuple):
    """Result of a PartPrepare: votes to send, and rows blocked by a lock."""

    coordinator: ClusterId
    votes: list[VoteRow]
    locked: list[PrepareRow]


class Decided(NamedTuple):
    """Result of a Decide: decisions to send to the participants, and accounts whose locks are released."""

    decided: list[tuple[TxId, Unfinished]]
    freed: list[AccountId]


class PartDecided(NamedTuple):
    """Result of a PartDecide: decisions to acknowledge, and accounts whose locks are released.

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
    outcomes: list[Outcome]
    refused: list[tuple[int, Refusal]]
