"""Plans for a live bank whose traffic is thin or changes, with the planner of :mod:`.next_epoch`.

The window is cut into *periods* of equally many transactions, which take the place of epochs.
"""

from dataclasses import replace
from typing import Any, Final

import numpy as np
from msgspec import UNSET

from consensus.redistribution.next_epoch.planner import EPOCHS_KEPT, Options, plan_epoch
from consensus.redistribution.partitioner import plan_document, planner
from consensus.redistribution.partitioner.groups import find_groups, newer_groups
from consensus.redistribution.partitioner.idle import Room
from consensus.redistribution.partitioner.move_list import explained, group_by_group
from consensus.redistribution.partitioner.request import Limit, Request
from consensus.redistribution.partitioner.traffic import Sample

UNLIMITED_SLACK: Final = 1e3


def periods_of(sample: Sample, length: int) -> list[Sample]:
    """Cut ``sample`` into periods of ``length`` transactions, counting back from its end.

    Returns the newest ``EPOCHS_KEPT`` periods, oldest first. The oldest may be shorter than ``length``.
    """
    age = np.arange(sample.count)[::-1] // length
    return [sample.select(age == one) for one in range(min(int(age[0]) + 1, EPOCHS_KEPT))][::-1]


def answer(request: Request) -> dict[str, Any]:
    """Make the plan for ``request``. The result has the same form as that of :func:`.planning.answer`.

    Its ``predicted`` already includes the fields that :mod:`.reservations` adds to other plans, such as the
    range of error.
    """
    sample, current, k = request.sample, request.current, request.k
    periods = periods_of(sample, request.period)
    options = Options(
        k,
        load_slack=UNLIMITED_SLACK
        if request.load_epsilon is None
        else Limit.of(request.load_epsilon).fraction,
        is_load_slack_set=request.load_epsilon is not UNSET,
        max_moves=request.max_moves,
        seed=request.seed,
        multilevel=request.multilevel,
    )
    if request.price is not None:
        options = replace(options, price=request.price)
    groups = find_groups(sample)
    room = Room(
        replace(Sample.joined(periods), reads=sample.reads),
        current,
        k,
        Limit.of(request.epsilon),
        max_moves=request.max_moves,
        locked=request.locked,
        groups=newer_groups(groups, request.groups),
    )
    target, moved, expected, tried, placed = plan_epoch(
        periods, current, options, request.locked, request.misses, room
    )
    before = planner.Figures(**periods[-1].figures(current, k))._replace(window=sample.count)
    predicted = planner.Figures(**sample.figures(target, k))._replace(
        cross_shard_pct=expected.cross_shard_pct, load_imbalance_pct=expected.load_imbalance_pct
    )
    if not len(moved):
        return plan_document.document(request, planner.refused_plan(planner.NO_MOVE_PAYS, before, predicted))
    trial, newest = planner.Trial(predicted, tried.km1_unmoved, tried.km1), periods[-1]
    refusal = trial.refusal(before, planner.Options(k, load_epsilon=request.load_epsilon), newest)
    if not refusal and not options.is_load_slack_set and groups.max() >= 0:
        held_out = newest.select(np.arange(newest.count) >= newest.count - expected.held_out)
        refusal = trial.net_refusal(before, held_out, room, target)
    if refusal:
        return plan_document.document(request, refusal)
    order = room.interleaved(group_by_group(sample, current, target, groups), target)
    made = planner.plan_of(sample, current, explained(sample, current, target, order), k, placed)
    document = plan_document.document(request, replace(made, before=before, predicted=predicted))
    document["predicted"] |= {
        name: getattr(expected, name) for name in ("low_pct", "high_pct", "unseen_pct", "paid_after")
    }
    document["predicted"] |= {"price": options.price, "accounts_seen": int(np.count_nonzero(sample.uses()))}
    return document
