"""Which tests ``make test`` runs. They get the mark ``short``, and ``make test-long`` runs the others.

An entry of either list is the beginning of a test's id, after ``tests/``: a folder, a file or a function.
"""

from collections.abc import Iterable

SLOW_MARKS = frozenset({"long", "process", "browser"})

FAST = (
    # Everything about the replicas
    "compatibility/",
    "core/",
    "net/",
    "storage/",
    "test_codec.py",
    "test_wire_released.py",
    "topology/",
    "transcripts/",
    # A sample of the rest
    "benchmark/test_runner.py",
    "client/test_eviction.py",
    "client/test_reads.py",
    "client/test_refused_tries.py",
    "client/test_resolve.py",
    "client/test_transactions.py",
    "course/mark/test_marking.py",
    "course/testset/test_runner.py",
    "node/test_runtime.py",
    "redistribution/test_fm.py",
    "redistribution/test_nets.py",
    "sandbox/test_lectures.py",
    "sandbox/test_released_links.py",
    "simulation/test_late_arrivals.py",
    "supervisor/test_supervisor.py",
    "test_doubts.py",
    "test_payable.py",
    "tooling/test_way_in.py",
    "trace/test_fold.py",
    "verification/",
    "virtual/test_openings.py",
)
"""Tests that run unless they have a slow mark."""

SLOW = (
    # The core and the simulators
    "core/bank/test_stateful.py",
    "simulation/test_seeds.py::test_invariants_hold_while_accounts_move",
    "virtual/test_seeds.py::test_the_answers_explain_the_bank",
    # The site over a fake bank
    "site/test_keys_api.py",
    "site/test_live.py",
    "site/test_pages.py",
    "site/test_transactions_api.py",
    # Real processes
    "process/test_audit.py::test_the_total_is_exact_while_a_leader_dies",
    "process/test_kill.py::test_all_nine_at_once",
    "process/test_kill.py::test_a_lost_disk_is_rebuilt",
    "process/test_kill.py::test_paused_leader_is_replaced",
    "process/test_migration.py::test_accounts_move_under_load",
    # The main ways through the pages
    "browser/test_first_visit.py::test_first_visit_covers",
    "browser/test_one_value.py::test_nothing_travels_until_play",
    "browser/test_transfer.py::test_form_shows",
)
"""Tests that run even with a slow mark."""


def is_short(test_id: str, marks: Iterable[str]) -> bool:
    name = test_id.removeprefix("tests/")
    return name.startswith(SLOW) or (name.startswith(FAST) and SLOW_MARKS.isdisjoint(marks))


def may_have_short_tests(file: str) -> bool:
    name = file.removeprefix("tests/")
    return any(entry.startswith(name) or name.startswith(entry) for entry in (*FAST, *SLOW))
