"""Copy-on-write access to the state that :mod:`consensus.trace.fold` computes from trace events.

An existing state is never modified. A value is *writable* if it is a copy that belongs only to the new state,
so the caller may change it. A *part* is a top-level map or list of the state.
"""

from typing import Any

type State = dict[str, Any]
"""The state of the bank that pages show, as a JSON object. It is computed from trace events."""


class CopyOnWrite:
    """Builds a changed version of a state without modifying the original.

    Each map or list in the state is copied once, just before its first change. The rest is shared.
    """

    def __init__(self, state: State) -> None:
        self.state = dict(state)
        # The copies made so far, by id. Holding the copies here keeps them alive, so that Python cannot
        # reuse one of these ids for another object.
        self._copies: dict[int, Any] = {}

    def part(self, name: str) -> Any:
        return self.writable_child(self.state, name)

    def entry(self, name: str, key: str) -> dict[str, Any] | None:
        value: dict[str, Any] | None = self.state[name].get(key)
        if value is not None and id(value) not in self._copies:
            value = self.writable_child(self.part(name), key)
        return value

    def item(self, name: str, index: int) -> dict[str, Any]:
        return self.writable_child(self.part(name), index)  # type: ignore[no-any-return]

    def row(self, name: str, fresh: dict[str, Any], limit: int, back: int) -> dict[str, Any] | None:
        """Find or append a row of a time series, and return it as a writable map.

        Args:
            name: the part that holds the series, a list of rows sorted by their time ``ts``.
            fresh: an empty row with the wanted time. It is appended if it is newer than all existing rows.
            limit: the maximum number of rows that the series keeps.
            back: how many of the newest rows to search for the wanted time.

        Returns:
            The row, or None if it was neither appended nor found.
        """
        rows = self.state[name]
        if not rows or rows[-1]["ts"] < fresh["ts"]:
            self.push(name, fresh, limit)
            return self.item(name, -1)
        oldest_index = max(0, len(rows) - back)
        for index in range(len(rows) - 1, oldest_index - 1, -1):
            if rows[index]["ts"] == fresh["ts"]:
                return self.item(name, index)
        return None

    def writable_child(self, holder: Any, key: Any) -> Any:
        """Return ``holder[key]`` as a writable map or list. ``holder`` must already be writable."""
        value = holder[key]
        if id(value) not in self._copies:
            value = value.copy()
            self._copies[id(value)] = value
            holder[key] = value
        return value

    def push(self, name: str, value: Any, limit: int) -> None:
        """Append ``value`` to the list ``state[name]``, and keep only its last ``limit`` entries."""
        items = self.part(name)
        items.append(value)
        if len(items) > limit:
            del items[: len(items) - limit]
