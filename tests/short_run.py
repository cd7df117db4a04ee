"""Which tests ``make test`` runs. They get the mark ``short``, and ``make test-long`` runs the others.

An entry of either list is the beginning of a test's id, after ``tests/``: a folder, a file or a function.
"""

from collections.abc import Iterable

SLOW_MARKS = frozenset({"long", "process", "browser"})

INCLUDED = (
    # The core
    "core/bank/test_stateful.py",
    # The simulators
    "simulation/test_seeds.py",
    "virtual/test_seeds.py::test_the_answers_explain_the_bank",
    # The site over a fake bank
    "site/test_accounts_api.py",
    "site/test_gate.py",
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
    "process/test_runbank.py::test_migrate_and_runserver",
    # The main ways through the pages
    "browser/test_first_visit.py::test_first_visit_covers",
    "browser/test_one_value.py::test_nothing_travels_until_play",
    "browser/test_transfer.py::test_form_shows",
)
"""Tests that run in any case."""

EXCLUDED = (
    "benchmark/test_epochs.py",
    "course/judge/",
    "sandbox/test_board.py",
    "sandbox/test_exercises.py",
    "sandbox/test_textbook.py",
    "site/",
    "trace/test_stage.py",
    "virtual/test_export_positions.py",
    "virtual/test_history_disks.py",
    "virtual/test_history_periods.py",
    "virtual/test_restores.py",
)
"""Tests that are left out although they have no slow mark, because they are slow in sum."""


def is_short(test_id: str, marks: Iterable[str]) -> bool:
    name = test_id.removeprefix("tests/")
    return name.startswith(INCLUDED) or (SLOW_MARKS.isdisjoint(marks) and not name.startswith(EXCLUDED))


def may_have_short_tests(file: str) -> bool:
    name = file.removeprefix("tests/")
    is_named = any(entry.startswith(name) or name.startswith(entry) for entry in INCLUDED)
    return is_named or not name.startswith((*EXCLUDED, "browser/", "process/"))
