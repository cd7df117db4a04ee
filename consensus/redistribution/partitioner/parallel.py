"""Runs two partition searches in parallel, one of them in a background thread.

The searches can use two cores, because their Numba-compiled code releases the GIL.

Both searches report their progress as events to a callback, the *observer*. The events are buffered, so that
their order is deterministic: the observer gets all events of the first search before those of the second.
The observer is always called on the caller's thread.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from consensus.redistribution.partitioner.refine import Observer


class Parallel[T]:
    """A context manager that runs the first search in a thread while the caller runs the second.

    Args:
        work: the first search. It is passed a callback for its events, or None if there is no observer.
        ended: a callback for the result of the first search. It is called on the caller's thread, before the
            observer gets any event of the second search.
        observer: receives the events of both searches.
    """

    def __init__(
        self, work: Callable[[Observer | None], T], ended: Callable[[T], None], observer: Observer | None
    ) -> None:
        self._on_result = ended
        self._observer = observer
        self._first_events: list[dict[str, Any]] = []
        self._second_events: list[dict[str, Any]] = []
        self._is_result_delivered = False
        self._pool = ThreadPoolExecutor(1)
        self._first_future = self._pool.submit(work, None if observer is None else self._first_events.append)

    def __enter__(self) -> Parallel[T]:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._pool.shutdown()

    @property
    def second(self) -> Observer | None:
        """The callback to which the caller's own search reports its events; None if there is no observer."""
        return None if self._observer is None else self._buffer_second_event

    def _buffer_second_event(self, event: dict[str, Any]) -> None:
        self._second_events.append(event)
        if self._first_future.done():
            self.join()

    def join(self) -> None:
        """Wait for the first search and pass on the buffered events.

        Raises:
            Exception: what the first search raised.
        """
        result = self._first_future.result()
        if not self._is_result_delivered:
            self._is_result_delivered = True
            self._flush(self._first_events)
            self._on_result(result)
        self._flush(self._second_events)

    def _flush(self, events: list[dict[str, Any]]) -> None:
        if self._observer is not None:
            for event in events:
                self._observer(event)
        events.clear()
