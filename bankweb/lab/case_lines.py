"""The table of one test case in the course's report: the results that are required, and those found."""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from bankweb.testsets.files import Sizes
from bankweb.testsets.stills import Step, Still
from consensus.course.testset.agreement import ALLOWED_OUTCOMES, for_oracle
from consensus.course.testset.oracle import Oracle
from consensus.course.testset.parser import TestSet

REQUIRED_WORDS: Final = {"committed": "it commits", "aborted": "it aborts", "none": "it does not commit"}


class Cell(NamedTuple):
    """A required and a found value: a balance on ``node``, or a transfer's outcome if ``node`` is 0.

    ``found`` is None until the test case has run.
    """

    node: int
    required: int | str
    allowed: tuple[int | str, ...]
    found: int | str | None = None
    is_right: bool = False

    @property
    def values(self) -> tuple[int | str, int | str | None]:
        """The required and the found value. The page merges neighbouring cells in which both are the same."""
        return self.required, self.found


class Line(NamedTuple):
    """A row of a test case's table: the final balance of ``account`` on each replica.

    If ``account`` is 0, the row shows the outcome of a transfer instead.
    """

    account: int
    cells: tuple[Cell, ...]


def blank(test_set: TestSet, still: Still) -> tuple[Line, ...]:
    """The rows of a test case that has not run yet, with only the required values.

    The rows are about the one transfer that ``still``, the test case's picture, shows. One row is for its
    outcome, and one for the balance of each of its two accounts.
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
