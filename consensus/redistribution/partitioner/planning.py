"""Makes a plan in a child process, since it keeps a core busy for seconds and needs much memory."""

import os
from collections.abc import Callable
from typing import Any, Final

import numpy as np

from consensus import child
from consensus.redistribution.partitioner import cache, quick
from consensus.redistribution.partitioner.plan_document import document
from consensus.redistribution.partitioner.planner import Options, plan
from consensus.redistribution.partitioner.request import Request

MOVES_SENT_MAX: Final = 20_000
"""At most this many moves of the search are sent as events."""
NICE: Final = 5
"""The nice value for planning, so that the running bank has priority."""


def answer(request: Request, on_event: Callable[[dict[str, Any]], None]) -> dict[str, Any]:
    """Make the plan and pass its events to ``on_event``. The result is a :func:`.plan_document.document`.

    Raises:
        ValueError: arrays or options are invalid.
    """
    sample, current = request.sample, request.current
    options = Options(
        k=request.k,
        epsilon=request.epsilon,
        load_epsilon=request.load_epsilon,
        price=request.price,
        max_moves=request.max_moves,
        multilevel=request.multilevel,
        seed=request.seed,
    )
    moves_tried = 0

    def forward_event(event: dict[str, Any]) -> None:
        nonlocal moves_tried
        if event["k"] == "hg.moves":  # this "k" is the kind of event
            moves_tried += len(event["moves"])
            if moves_tried > MOVES_SENT_MAX:
                return
        on_event(event)

    if request.given is not None:
        new_plan = quick.adopt(sample, current, request.given, request.k)
    elif request.quick:
        staying = np.array(request.locked, dtype=np.int64)
        new_plan = quick.plan(sample, current, options, staying, forward_event, request.groups)
    else:
        locked = np.isin(np.arange(sample.vertices), request.locked) if request.locked else None
        new_plan = plan(
            sample, current, options, locked=locked, observer=forward_event, groups=request.groups
        )
    return document(request, new_plan)


def answer_aloud(request: Request) -> dict[str, Any]:
    if cache.is_warm() and not request.quick:  # at low priority, plain Python or compiling would starve
        os.nice(NICE)
    return answer(request, child.tell)
