"""Results of applied two-phase-commit entries: what the leader sends next, and which locks are released.

In class names, ``Cross`` stands for a cross-cluster transaction at its coordinator, and ``Part`` for a
participant. A *row* is one transaction's share of a message or log entry.
"""

from __future__ import annotations

from typing import NamedTuple

from consensus.core.bank.twophase_state import Unfinished
from consensus.protocol.messages.client import Outcome, Refusal
from consensus.protocol.messages.entries import CrossItem
from consensus.protocol.messages.txn import PrepareRow, TxRow, VoteRow
from consensus.protocol.types import AccountId, ClusterId, SessionId, TxId


class CrossPrepared(NamedTuple):
    """Result of a coordinator's prepare entry."""

    prepared: list[TxId]
    """The transactions that now wait for votes."""
    locked: list[tuple[SessionId, CrossItem]]
    """The transactions that were not prepared, because another transaction has locked an account."""


class PartPrepared(NamedTuple):
    """Result of a participant's prepare entry."""

    coordinator: ClusterId
    votes: list[VoteRow]
    """The votes to send to the coordinator."""
    locked: list[PrepareRow]
    """The rows that were not prepared, because another transaction has locked an account."""


class Decided(NamedTuple):
    """Result of a coordinator's decision entry."""

    decided: list[tuple[TxId, Unfinished]]
    """The decisions to send. A decision is *unfinished* until all participants have acknowledged it."""
    freed: list[AccountId]
    """The accounts whose locks were released."""


class PartDecided(NamedTuple):
    """Result of a participant's decision entry."""

    coordinator: ClusterId
    acks: list[TxRow]
    """The decisions to acknowledge to the coordinator."""
    freed: list[AccountId]
    """The accounts whose locks were released."""
    stale: list[TxId]
    """The transactions whose decision was ignored, because a later attempt at them is prepared here."""


class CrossAnswer(NamedTuple):
    """The answer to one client session: the outcomes and refusals of its cross-cluster transactions."""

    session: SessionId
    numbers: list[int]
    """The transaction number of each element of ``outcomes``."""
    outcomes: list[Outcome]
    refused: list[tuple[int, Refusal]]
    """Pairs of transaction number and reason."""
