"""Two one-node clusters and a payment between them, so that a visitor can step through two-phase commit."""

from __future__ import annotations

from typing import Final

from consensus.core.bank.state import BankState
from consensus.protocol.types import AccountId, NodeId, TxId
from consensus.simulation.config import topology_of
from consensus.simulation.stepping.cluster import (
    ACCOUNTS,
    BALANCE,
    CLIENT,
    BrokenError,
    SteppedCluster,
)

WAIT_US: Final = 10_000_000
"""The time that a ``wait`` move lets pass. It is longer than a coordinator waits for votes."""
PAYER: Final = 1
PAYEE: Final = ACCOUNTS + 2
AMOUNT: Final = 5
SIDES: Final[dict[NodeId, tuple[AccountId, int]]] = {1: (PAYER, -AMOUNT), 2: (PAYEE, AMOUNT)}
"""By node: its account in the payment, and how the balance changes."""


class TwoClusters(SteppedCluster):
    """n1 coordinates the payment, and has asked n2 to take part."""

    TOPOLOGY = topology_of(1, ACCOUNTS, BALANCE, clusters=2)

    def _begin_payment(self) -> None:
        self.pay(node=1, payer=PAYER, payee=PAYEE, amount=AMOUNT)

    def wait(self, node: NodeId) -> None:
        """Let ten seconds pass at ``node``, and run its timers that expire in that time."""
        end = self._clocks[node] + WAIT_US
        while (due := self.replica(node).wake_at_us) <= end:
            self._clocks[node] = max(self._clocks[node], due)
            self._run_due_events(node)
        self._clocks[node] = end

    def restart(self, node: NodeId) -> None:
        super().restart(node)
        self._wake_until(node, lambda: self.replica(node).leads)

    def moves(self, node: NodeId) -> list[str]:
        return [f"wait {node}", f"restart {node}"]

    def _check(self, node: NodeId) -> None:
        """Compare the state of the payment in both clusters.

        Raises:
            BrokenError: one cluster has committed it, and the other has neither committed nor prepared it.
        """
        if any(sim_node.replica is None or not sim_node.replica.leads for sim_node in self.nodes.values()):
            return
        check_payment(self.payment_state(1), self.payment_state(2))

    def payment_state(self, node: NodeId) -> str:
        """The state of the payment at ``node``: ``open``, ``prepared`` or ``committed``."""
        account, change = SIDES[node]
        state: BankState = self.replica(node).machine.state
        if TxId(CLIENT, 1) in state.cross.prepared:
            return "prepared"
        return "committed" if state.accounts[account].balance == BALANCE + change else "open"


def check_payment(at_payer: str, at_payee: str) -> None:
    """Compare the payment's state in the payer's cluster with its state in the payee's cluster.

    Raises:
        BrokenError: one cluster has committed it, and the other has neither committed nor prepared it.
    """
    if at_payer == "committed" and at_payee == "open":
        raise BrokenError(
            f"Account {PAYER} has paid {AMOUNT}, and account {PAYEE} does not get it: the money is lost."
        )
    if at_payee == "committed" and at_payer == "open":
        raise BrokenError(
            f"Account {PAYEE} has received {AMOUNT} that account {PAYER} has not paid: money was created."
        )
