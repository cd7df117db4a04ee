"""Sums up the events of a search: for each run of a method, its levels and the cut after each FM pass."""

from typing import Any

import numpy as np

from consensus.redistribution.partitioner.compiled import Ids
from consensus.redistribution.partitioner.planner import SCALE


class SearchLog:
    """Collects a search's events into ``runs``. ``current`` is the block of each vertex before the plan."""

    def __init__(self, vertices: int, transactions: int, current: Ids, price: int) -> None:
        self.runs: list[dict[str, Any]] = []
        self._vertices, self._transactions = vertices, transactions
        self._current, self._price = current, price
        self._events: dict[tuple[bool, str], list[dict[str, Any]]] = {}
        """The events so far of each unfinished run.

        There can be two, since two methods search at the same time.
        """

    def note(self, event: dict[str, Any]) -> dict[str, Any]:
        """Take note of ``event``, and return it without the fields that are only meant for this log."""
        key = (event.get("trial", False), event["method"])
        if event["k"] == "hg.level":
            self._events.setdefault(key, []).append(event)
        elif event["k"] == "hg.moves":
            self._events.setdefault(key, []).append({**event, "moves": [], "gain": self._gain(event)})
        elif not event["final"] and key in self._events:
            self._end_run(key, event["km1"], event.get("weight", SCALE * self._transactions))
        return {name: value for name, value in event.items() if name not in ("weight", "cut", "price")}

    def _gain(self, event: dict[str, Any]) -> int:
        """By how much the moves of ``event`` lower the cut.

        If moves have a price, the refinement has subtracted it from their gains, so it is added back.
        """
        vertex, source, target, gain = np.array(event["moves"], dtype=np.int64).reshape(-1, 4).T
        if event["method"] != "flat" and "price" not in event:
            return int(gain.sum())
        home, price = self._current[vertex], event.get("price", self._price)
        return int(gain.sum() + price * ((source == home).sum() - (target == home).sum()))

    def _end_run(self, key: tuple[bool, str], cut: int, weight: int) -> None:
        levels = [{"level": 0, "vertices": self._vertices, "nets": self._transactions}]
        cuts: list[list[float]] = []
        events = self._events.pop(key)
        levels += [{name: event[name] for name in levels[0]} for event in events if event["k"] == "hg.level"]
        last_pass = None
        for event in reversed(events):  # only the cut at the end is known, so count backwards
            if event["k"] == "hg.moves":
                this_pass = (event.get("level", 0), event.get("pass"))
                if this_pass != last_pass or "cut" in event:
                    cuts.append([this_pass[0], round(100 * event.get("cut", cut) / weight, 2)])
                last_pass, cut = this_pass, cut + event["gain"]
        self.runs.append({"trial": key[0], "method": key[1], "levels": levels, "cuts": cuts[::-1]})
