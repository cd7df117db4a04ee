"""The lines of one case on the report's page: what the course's rules require, beside what the bank did."""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from bankweb.testsets.files import Sizes
from bankweb.testsets.stills import Step, Still
from consensus.course.testset.agreement import ALLOWED_OUTCOMES, for_oracle
from consensus.course.testset.oracle import Oracle
from consensus.course.testset.parser import TestSet

REQUIRED_WORDS: Final = {"committed": "it commits", "aborted": "it aborts", "none": "it does not commit"}


class Cell(NamedTuple):
    """One value. ``found`` is None until the case has run, and ``node`` is 0 for a transfer's outcome."""

    node: int
    required: int | str
    allowed: tuple[int | str, ...]
    found: int | str | None = None
    is_right: bool = False

    @property
    def values(self) -> tuple[int | str, int | str | None]:
        """The required and the found value. Neighbouring replicas with equal values are drawn as one."""
        return self.required, self.found


class Line(NamedTuple):
    """The outcome of a transfer if ``account`` is 0, and else that account's last balance on each replica."""

    account: int
    cells: tuple[Cell, ...]


def blank(test_set: TestSet, still: Still) -> tuple[Line, ...]:
    """The lines of a case that has not run yet, with only the required values.

    One line is for the transfer that ``still`` pictures, and one for each of its two accounts.
    """
    topology, _ = Sizes().topology_for(test_set)
    sizes = Sizes.of(topology)
    oracle = Oracle(sizes.clusters, sizes.nodes, sizes.accounts, topology.initial_balance)
    expected = oracle.run(test_set.live, map(for_oracle, test_set.commands))
    outcome = expected.outcomes[still.position]
    lines = [Line(0, (Cell(0, REQUIRED_WORDS[outcome], ALLOWED_OUTCOMES[outcome]),))]
    for account in still.command.accounts:
        by_node = expected.balances[account].items()
        lines.append(Line(account, tuple(Cell(node, balance, (balance,)) for node, balance in by_node)))
    return tuple(lines)


def filled(lines: tuple[Line, ...], step: Step | None, balances: Mapping[str, Any]) -> tuple[Line, ...]:
    """``lines`` with the values that the run found.

    ``step`` says how the transfer ended, and ``balances`` come from the test set's report.
    """

    def fill(account: int, cell: Cell) -> Cell:
        if account:
            balance = balances.get(str(account), {}).get(str(cell.node))
            return cell._replace(found=balance, is_right=balance in cell.allowed)
        return cell._replace(found=step.words, is_right=step.kind in cell.allowed) if step else cell

    return tuple(Line(account, tuple(fill(account, cell) for cell in cells)) for account, cells in lines)
