"""Two one-node clusters and a payment between them, for the site's stepping page."""

from typing import Final

from consensus.protocol.types import AccountId, NodeId, TxId
from consensus.sandbox.boards.cluster import ACCOUNTS, BALANCE, CLIENT, BrokenError, SteppedCluster
from consensus.sandbox.boards.unwritten_votes import unwritten_votes
from consensus.simulation.config import topology_of

WAIT_US: Final = 10_000_000
"""The time that a ``wait`` move lets pass: long enough for the coordinator to give up waiting for votes."""
PAYER: Final = 1
PAYEE: Final = ACCOUNTS + 2
"""An account of the second cluster. Each cluster has ``ACCOUNTS`` accounts."""
AMOUNT: Final = 5
LEG_BY_NODE: Final[dict[NodeId, tuple[AccountId, int]]] = {1: (PAYER, -AMOUNT), 2: (PAYEE, AMOUNT)}
"""Each node's part of the payment: the account, and the change to its balance."""


class TwoClusters(SteppedCluster):
    """At the start, node 1 coordinates the payment and has asked node 2 to prepare it."""

    TOPOLOGY = topology_of(1, ACCOUNTS, BALANCE, clusters=2)

    def _begin_payment(self) -> None:
        self.pay(node=1, payer=PAYER, payee=PAYEE, amount=AMOUNT)

    def wait(self, node: NodeId) -> None:
        end_us = self._clocks[node] + WAIT_US
        while (due_us := self.replica(node).wake_at_us) <= end_us:
            self._clocks[node] = max(self._clocks[node], due_us)
            self._run_due_events(node)
        self._clocks[node] = end_us

    def restart(self, node: NodeId) -> None:
        super().restart(node)
        self._wake_until(node, lambda: self.replica(node).leads)

    def moves(self, node: NodeId) -> list[str]:
        return [f"wait {node}", f"restart {node}"]

    def _check(self, node: NodeId) -> None:
        if any(sim_node.replica is None or not sim_node.replica.leads for sim_node in self.nodes.values()):
            return
        check_payment(self.payment_state(1), self.payment_state(2))

    def payment_state(self, node: NodeId) -> str:
        """The state of the payment at ``node``: ``prepared``, ``committed`` or ``open``.

        ``open`` covers both a payment that has not been prepared yet and one that was aborted.
        A yes that the node keeps only in memory counts as ``prepared``.
        """
        account, change = LEG_BY_NODE[node]
        replica, payment_id = self.replica(node), TxId(CLIENT, 1)
        state = replica.machine.state
        if payment_id in state.cross.prepared or payment_id in unwritten_votes(replica.participant):
            return "prepared"
        return "committed" if state.accounts[account].balance == BALANCE + change else "open"


def check_payment(at_payer: str, at_payee: str) -> None:
    if at_payer == "committed" and at_payee == "open":
        raise BrokenError(
            f"Account {PAYER} has paid {AMOUNT}, and account {PAYEE} does not get it: the money is lost."
        )
    if at_payee == "committed" and at_payer == "open":
        raise BrokenError(
            f"Account {PAYEE} has received {AMOUNT} that account {PAYER} has not paid: money was created."
        )
