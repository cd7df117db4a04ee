"""Tests ``Parallel``, which runs two searches concurrently but reports their events one search at a time."""

import threading
from typing import Any

import pytest

from consensus.redistribution.partitioner.parallel import Parallel
from consensus.redistribution.partitioner.refine import Observer


def test_events_of_second_search_are_reported_after_those_of_the_first() -> None:
    reported: list[Any] = []
    may_finish = threading.Event()

    def first_search(report_event: Observer | None) -> str:
        may_finish.wait()
        assert report_event is not None
        report_event({"first": 1})
        return "done"

    with Parallel(first_search, ended=reported.append, observer=reported.append) as parallel:
        # ``parallel.second`` is the callback through which the second search reports its events.
        assert parallel.second is not None
        parallel.second({"second": 1})
        assert reported == []
        may_finish.set()
        parallel.join()
        parallel.second({"second": 2})
    assert reported == [{"first": 1}, "done", {"second": 1}, {"second": 2}]


def test_without_observer_the_searches_get_no_event_callback() -> None:
    results: list[bool] = []
    with Parallel(lambda report_event: report_event is None, ended=results.append, observer=None) as parallel:
        assert parallel.second is None
        parallel.join()
    assert results == [True]


def test_exception_in_the_thread_is_raised_to_the_caller() -> None:
    def first_search(_report_event: Observer | None) -> None:
        raise ValueError("no")

    with (
        pytest.raises(ValueError, match="no"),
        Parallel(first_search, ended=lambda _: None, observer=None) as parallel,
    ):
        parallel.join()
