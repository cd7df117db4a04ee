"""The steps by which a method has divided the accounts, so that a plan can show how it was made."""

from collections.abc import Sequence
from itertools import accumulate
from typing import Final, Literal, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.traffic import Ids, Ints

FLAT: Final = "flat"
MULTILEVEL: Final = "multilevel"
V_CYCLE: Final = "v-cycle"
FROM_TRIAL: Final = "trial + FM"
"""The method that only refines the trial's placement."""

type Kind = Literal["contract", "place", "refine", "settle"]


class Step(NamedTuple):
    """``values`` has an item for each vertex of the finest level, whatever the step's ``level``.

    After a step of the kind ``contract``, that is the coarse vertex into which it has been merged, or -1 if
    it takes no part. After any other step, it is its block.
    """

    kind: Kind
    level: int
    values: Ints | Ids


class Division(NamedTuple):
    """The result of one run of a ``method``."""

    method: str
    steps: tuple[Step, ...] = ()

    @classmethod
    def by_levels(cls, method: str, ontos: Sequence[Ints | Ids], parts: Sequence[Ints | Ids]) -> Division:
        """Record a multilevel run.

        Args:
            ontos: for each level but the coarsest, finest first, the vertex that each of its vertices joined.
            parts: the first partition of the coarsest level, and then the refined one of each level.
        """
        merged = list(accumulate(ontos, lambda vertices, onto: onto[vertices]))
        steps = [Step("contract", level, vertices) for level, vertices in enumerate(merged, 1)]
        levels = [len(ontos), *range(len(ontos), -1, -1)]
        for index, (level, part) in enumerate(zip(levels, parts, strict=True)):
            blocks = part[merged[level - 1]] if level else part
            if index or method != FLAT:  # that method starts from the current placement
                steps.append(Step("refine" if index else "place", level, blocks))
        return cls(method, tuple(steps))

    @property
    def part(self) -> Ints:
        return self.steps[-1].values.astype(np.int64)

    def result(self) -> Division:
        """Only the last step, since all of a large search take much memory."""
        return self._replace(steps=self.steps[-1:])

    def then(self, kind: Kind, part: Ints | Ids) -> Division:
        return self._replace(steps=(*self.steps, Step(kind, 0, part)))

    def renumbered(self, numbers: Ids) -> Division:
        """The same run with the block ``numbers[b]`` in place of each block b."""
        steps = (s if s.kind == "contract" else s._replace(values=numbers[s.values]) for s in self.steps)
        return self._replace(steps=tuple(steps))

    def widened(self, is_searched: np.ndarray, part: Ints) -> Division:
        """The same run among more vertices. Those that it has not searched stay as in ``part``."""
        steps = []
        for step in self.steps:
            values = np.full(len(part), -1) if step.kind == "contract" else part.copy()
            values[is_searched] = step.values
            steps.append(step._replace(values=values))
        return self._replace(steps=tuple(steps))
