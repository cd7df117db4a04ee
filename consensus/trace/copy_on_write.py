"""Copy-on-write access to the state that :mod:`consensus.trace.fold` computes from trace events.

An existing state is never modified. Methods that return a *writable* value return a copy that belongs to the
new state.
"""

from __future__ import annotations

from typing import Any

State = dict[str, Any]
"""A JSON object whose values are maps of maps and lists of maps."""


class CopyOnWrite:
    """A new version of a state. Each part is copied once, before its first change."""

    def __init__(self, state: State) -> None:
        self.state = dict(state)
        # The copies made so far, by id. The references keep them alive, so that no other object gets one of
        # these ids.
        self._copies: dict[int, Any] = {}

    def part(self, name: str) -> Any:
        """The top-level map or list ``name``, writable."""
        value = self.state[name]
        if id(value) not in self._copies:
            value = value.copy()
            self.state[name] = value
            self._copies[id(value)] = value
        return value

    def entry(self, name: str, key: str) -> dict[str, Any] | None:
        """The map under ``key`` of the part ``name``, writable; None if there is none."""
        value = self.state[name].get(key)
        if value is None:
            return None
        if id(value) not in self._copies:
            value = value.copy()
            self._copies[id(value)] = value
            self.part(name)[key] = value
        return value  # type: ignore[no-any-return]

    def item(self, name: str, index: int) -> dict[str, Any]:
        """The map at ``index`` of the list ``name``, writable."""
        items = self.part(name)
        value = items[index]
        if id(value) not in self._copies:
            value = value.copy()
            self._copies[id(value)] = value
            items[index] = value
        return value  # type: ignore[no-any-return]

    def row(self, name: str, fresh: dict[str, Any], limit: int, back: int) -> dict[str, Any] | None:
        """The writable row of the time series ``name`` whose ``ts`` equals ``fresh["ts"]``.

        If that time is newer than all others, ``fresh`` is appended. Only the last ``back`` rows are
        searched; the result is None if none of them has that time.
        """
        rows = self.state[name]
        if not rows or rows[-1]["ts"] < fresh["ts"]:
            self.push(name, fresh, limit)
            return self.item(name, -1)
        oldest_searched = max(0, len(rows) - back)
        for index in range(len(rows) - 1, oldest_searched - 1, -1):
            if rows[index]["ts"] == fresh["ts"]:
                return self.item(name, index)
        return None

    def own(self, holder: Any, key: Any) -> Any:
        """The map or list at ``key`` of ``holder``, writable. ``holder`` must be writable itself."""
        value = holder[key]
        if id(value) not in self._copies:
            value = value.copy()
            self._copies[id(value)] = value
            holder[key] = value
        return value

    def push(self, name: str, value: Any, limit: int) -> None:
        """Append to a list, and keep only its last ``limit`` entries."""
        items = self.part(name)
        items.append(value)
        if len(items) > limit:
            del items[: len(items) - limit]
