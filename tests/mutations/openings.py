"""Mutations of the rules for opening accounts (docs/protocol/openings.md)."""

from consensus.client.delivery.session import Pending
from consensus.core.bank import migration_rules, openings
from consensus.core.bank.migration_rules import MigrationRules
from consensus.core.bank.state import BankState
from consensus.core.replica import reads
from consensus.core.replica.openings import Openings
from consensus.protocol.messages.entries import MoveInstall, MoveInstallBirths
from tests.mutations.cluster import Patch


def births_stay_behind(patch: Patch) -> None:
    """The next opener gives the same ids again."""
    install = MigrationRules._install

    def without_births(self, slot, entry):
        if type(entry) is MoveInstallBirths:
            openings.begin(self.state)
            entry = MoveInstall(entry.source, entry.number, entry.accounts, entry.sessions)
        return install(self, slot, entry)

    patch.setattr(MigrationRules, "_install", without_births)


def opens_while_the_last_account_moves(patch: Patch) -> None:
    patch.setattr(BankState, "is_opener", property(lambda state: state.last_initial in state.accounts))


def any_cluster_calls_an_id_unknown(patch: Patch) -> None:
    patch.setattr(BankState, "last_possible", property(lambda state: state.accounts_total))


def the_first_opening_asks_nobody(patch: Patch) -> None:
    patch.setattr(Openings, "_unconfirmed", lambda self: set())


def aborts_of_unopened_payers_stay_behind(patch: Patch) -> None:
    patch.setattr(migration_rules, "ACCOUNTS_MAX", 0)


def a_payment_from_an_unknown_payer_strays(patch: Patch) -> None:
    patch.setattr(Pending, "stays", lambda self, last_initial: self.bulk is not None)


def a_read_is_unknown_without_a_round(patch: Patch) -> None:
    patch.setattr(reads, "_may_have_been_opened", lambda accounts: False)
