"""Mutations of a cluster's last batch. Each takes away one safeguard of docs/protocol/retiring.md."""

from copy import copy

from msgspec.structs import replace

from consensus.client.delivery.resolves import Resolves
from consensus.core.bank import audit, last_batch, machine
from consensus.core.bank.migration_rules import MigrationRules
from consensus.core.migration import source
from consensus.core.replica.admission import Admission
from consensus.protocol.messages.entries import Resolve


def _overlook(patch, part, table):
    obstacle = last_batch.obstacle

    def without_the_table(state):
        state = copy(state)
        setattr(state, part, copy(getattr(state, part)))
        setattr(getattr(state, part), table, {})
        return obstacle(state)

    patch.setattr(last_batch, "obstacle", without_the_table)


def it_closes_with_a_prepared_transaction(patch):
    """Only a zero transfer locks nothing, so the mutation must let locked accounts stay behind too."""
    patch.setattr(last_batch, "obstacle", lambda state: "" if state.cross.prepared else "it waits")


def it_closes_before_its_commits_are_acknowledged(patch):
    _overlook(patch, "cross", "unfinished")


def it_closes_with_a_reservation(patch):
    _overlook(patch, "moves", "incoming")


def a_closed_cluster_reserves(patch):
    reserve = MigrationRules._reserve

    def as_if_open(self, entry):
        moves = self.state.moves
        batch, moves.last_batch = moves.last_batch, None
        progress = reserve(self, entry)
        moves.last_batch = batch
        return progress

    patch.setattr(MigrationRules, "_reserve", as_if_open)


def a_closed_cluster_stores_outcomes(patch):
    patch.setattr(machine, "APPLIED_WHILE_CLOSED", last_batch.APPLIED_WHILE_CLOSED | Resolve)


def only_outcomes_of_payers_are_inherited(patch):
    session_chunks = source.session_chunks

    def as_in_any_batch(state, *arguments):
        state = copy(state)
        state.moves = copy(state.moves)
        state.moves.last_batch = None
        return session_chunks(state, *arguments)

    patch.setattr(source, "session_chunks", as_in_any_batch)


def an_heir_trusts_its_own_session(patch):
    """It aborts a bulk whose commit the retired cluster has evicted, so a resume pays again."""
    resolve = Admission.resolve

    def as_its_own(self, state, connection, message):
        resolve(self, state, connection, replace(message, inherited=()))

    patch.setattr(Admission, "resolve", as_its_own)


def a_batch_for_a_retired_cluster_is_in_flight(patch):
    total = audit.total

    def with_an_empty_report(reports):
        return total([*reports, audit.AuditReport(1, 1, 0, 0, 0, [], [])])

    patch.setattr(audit, "total", with_an_empty_report)


def a_client_takes_the_heir_for_the_cluster(patch):
    """Its resolves, and its questions about fences, do not say that they were meant for a retired cluster."""
    follow_heir = Resolves._follow_heir

    def unmarked(self, resolve):
        follow_heir(self, resolve)
        resolve.is_inherited = False

    patch.setattr(Resolves, "_follow_heir", unmarked)
