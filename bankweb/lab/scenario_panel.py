"""Builds the panel that shows a scenario's run: finished steps, the next step, and the visitor's answers.

A scenario is a scripted demonstration on a real bank, and its run is stored as a :class:`Verdict` row. The
keys of the row's ``progress`` are explained in :func:`bankweb.lab.progress.apply_line`.

A scenario may run step by step. It then waits for a click before each step, and may ask the visitor to
predict the step's result.
"""

from __future__ import annotations

import json
import zlib
from typing import Any, Final
from urllib.parse import urlencode

from django.urls import reverse

from bankweb.lab.estimates import runs_ahead
from bankweb.lab.models import Verdict
from bankweb.lab.predictions import guesses
from bankweb.lab.service import PRIVATE, SHOWN, is_step_by_step, lab, runs_on_live_bank
from bankweb.observatory import recordings
from bankweb.orchestration.bank import topology
from bankweb.runs.records import FINAL_STATUSES, QUEUED
from consensus.scenarios.fitting import misfit
from consensus.scenarios.scenario import scenarios
from consensus.scenarios.steps import FIRST_SCENARIO

LEAD_IN_US: Final = 300_000
"""Playback of the recording starts this long before the first step."""
ICONS: Final = {"cut off": "failed"} | {
    state: state for state in ("leader", "follower", "candidate", "learner", "failed", "paused", "killed")
}
"""The icon for each state of a node."""


def scenario_panel(row: Verdict, visitor: str) -> dict[str, Any]:
    """The context of ``partials/scenario_panel.html``.

    It includes:

    * ``steps``: the finished steps. Each step has the true ``answers`` to its questions (see
      :func:`_graded_answer`). Once the run has finished, each step's ``moment`` is a URL that plays the
      recording from the end of that step.
    * ``latest``: the steps that the last click ran.
    * ``of``: the total number of steps, or None until it is known.
    * ``waits``: the step that waits for a click, or None while a step runs.
    * ``guess``: the visitor's answer to the question of that step.
    * ``now``: a sentence about the running step.
    * ``runs_on_live_bank``: whether the scenario runs on the live bank rather than a temporary one.
    * ``looked``: a snapshot of the bank, with the nodes' states by cluster and the balances by account.
    * ``score``: (correct answers, all answers) of the visitor, or None if the visitor gave none.
    * ``ahead``: the runs ahead of this one in the queue.
    * ``say``: text for screen readers.
    * ``seen``: a checksum of the context, without ``guess`` and ``say``. The browser sends it back when it
      polls, so that the server can tell whether the panel has changed.

    Once the run has finished, ``over`` is true and the context also includes:

    * ``play``: the URL of the recording.
    * ``next``: the scenario to try next.
    * ``proof``: the results of the final checks.
    """
    row = lab().current(row)
    result_or_progress = row.result or row.progress
    guess_by_step = guesses().of_visitor(row.pk, visitor)
    is_over = row.status in FINAL_STATUSES
    answers = [_graded_answer(answer, guess_by_step) for answer in result_or_progress.get("answers", ())]
    steps = [
        {
            **step,
            "answers": [answer for answer in answers if answer["after"] == index],
            "moment": _playback_url(row, step["over_us"]) if is_over else "",
        }
        for index, step in enumerate(result_or_progress.get("steps", ()))
    ]
    waiting_step = None if is_over or _is_waiting_step_clicked(row) else row.progress.get("waits")
    guessed_answers = [answer for answer in answers if answer["guess"]]
    correct_count = sum(answer["right"] for answer in guessed_answers)
    context = {
        "id": row.pk,
        "title": row.name,
        "status": row.status,
        "over": is_over,
        "error": row.error,
        "by_step": is_step_by_step(row),
        "on_show": runs_on_live_bank(row),
        "steps": steps,
        # "first" is the index of the step that the last click started.
        "latest": steps[row.progress.get("first", 0) :] if is_step_by_step(row) else steps[-1:],
        "of": row.progress.get("of"),
        "waits": waiting_step,
        "now": _current_activity(row),
        "looked": _bank_state_as_lists(row.progress.get("looked")),
        "ok": row.result["ok"] if row.result else None,
        "score": (correct_count, len(guessed_answers)) if guessed_answers else None,
        "ahead": [run._asdict() for run in runs_ahead(row)] if row.status == QUEUED else [],
    }
    if is_over:
        context |= {
            "next": _next_scenario(row),
            "play": _playback_url(row, _playback_start_us(steps)),
            "proof": result_or_progress.get("proof", []),
        }
    checksum = zlib.crc32(json.dumps(context).encode())
    guess = guess_by_step.get(waiting_step["step"], "") if waiting_step else ""
    return {
        **context,
        "seen": checksum,
        "guess": guess,
        "say": _announcement(context["latest"], waiting_step, is_over),
    }


def _announcement(
    latest_steps: list[dict[str, Any]], waiting_step: dict[str, Any] | None, is_over: bool
) -> str:
    """Text for screen readers after each click: results of the last steps, and the next step."""
    if not waiting_step and not is_over:
        return ""
    # "told" describes a finished step's result, and "asked" holds a waiting step's question.
    sentences = [f"{step['caption']} {step['told']}." for step in latest_steps]
    if waiting_step:
        question = waiting_step["asked"]["question"] if waiting_step["asked"] else ""
        sentences.append(f"Next: {waiting_step['caption']} {question}")
    return " ".join(sentences)


def _playback_start_us(steps: list[dict[str, Any]]) -> int:
    """The time shortly before the first step, in microseconds since 1970."""
    if not steps:
        return 0
    first_step = steps[0]
    end_us, duration_us = first_step["over_us"], 1e3 * first_step.get("took_ms", 0)
    return int(end_us - duration_us - LEAD_IN_US)


def _playback_url(row: Verdict, at_us: int) -> str:
    """The URL that plays the recording from ``at_us``; empty without a recording."""
    if not row.recording or not at_us or recordings.find(row.recording) is None:
        return ""
    return f"{reverse('cluster')}?{urlencode({'recording': row.recording, 't': at_us, 'play': 1})}#story"


def _next_scenario(row: Verdict) -> dict[str, str]:
    """The next scenario, and the bank it runs on."""
    built_in_scenarios = scenarios()
    current_scenario = built_in_scenarios.get(row.parameters["scenario"])
    name = current_scenario.next if current_scenario else FIRST_SCENARIO
    next_scenario = built_in_scenarios[name]
    stays_on_live_bank = runs_on_live_bank(row) and not misfit(next_scenario, topology())
    bank = SHOWN if stays_on_live_bank else PRIVATE
    return {"name": name, "title": next_scenario.title, "about": next_scenario.about, "bank": bank}


def _graded_answer(answer: dict[str, Any], guess_by_step: dict[int, str]) -> dict[str, Any]:
    """A question's true answer, together with the visitor's ``guess`` and whether that was ``right``."""
    guess = guess_by_step.get(answer["step"], "") if answer["truth"] else ""
    labels = {choice["value"]: choice["label"] for choice in answer["choices"]}
    return {**answer, "guess": labels.get(guess, guess), "right": guess == answer["truth"]}


def _current_activity(row: Verdict) -> str:
    """A sentence about the current activity, shown while no step waits for a click."""
    if row.status in FINAL_STATUSES or row.status == QUEUED:
        return ""
    progress = row.progress
    if _is_waiting_step_clicked(row):
        return str(progress["waits"]["caption"])
    is_step_running = "begins" in progress
    if progress.get("steps") and not is_step_running:
        return "Final checks: no money is lost, the replicas agree, and no account is locked."
    text = str(progress.get("begins") or progress.get("prepares") or "The scenario starts.")
    return f"{text} {progress['doing']}" if "doing" in progress else text


def _is_waiting_step_clicked(row: Verdict) -> bool:
    """Whether the waiting step was clicked and is about to run."""
    return bool(row.progress.get("waits", {}).get("clicked"))


def _bank_state_as_lists(bank_state: dict[str, Any] | None) -> dict[str, Any] | None:
    """Convert the nodes' states and balances to lists, because a template cannot index by a variable.

    The balances appear twice under the key ``holds``: once for each account, and once for each node.
    """
    if bank_state is None:
        return None
    return {
        "accounts": [
            {
                "account": account,
                "holds": [
                    {"node": node, "balance": balance_by_node[node]}
                    for node in sorted(balance_by_node, key=int)
                ],
            }
            for account, balance_by_node in bank_state["balances"].items()
        ],
        "clusters": [
            {
                "id": cluster,
                "nodes": [
                    {
                        "id": node,
                        "word": node_state,
                        "icon": ICONS.get(node_state, "unknown"),
                        "holds": [
                            {"account": account, "balance": balance_by_node[node]}
                            for account, balance_by_node in bank_state["balances"].items()
                            if node in balance_by_node
                        ],
                    }
                    for node, node_state in nodes.items()
                ],
            }
            for cluster, nodes in bank_state["nodes"].items()
        ],
    }
