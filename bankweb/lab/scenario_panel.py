"""Builds the panel that shows a scenario's run: finished steps, the next step, and the visitor's answers.

:func:`bankweb.lab.service.apply_line` explains the keys of a run's ``progress``.
"""

import json
import re
import zlib
from itertools import pairwise
from typing import Any, Final
from urllib.parse import urlencode

from cachetools import FIFOCache
from django.http import HttpRequest
from django.urls import reverse

from bankweb.lab.estimates import runs_ahead
from bankweb.lab.models import Verdict
from bankweb.lab.requests import live_misfit
from bankweb.lab.service import PRIVATE, SHOWN, is_step_by_step, lab, runs_on_live_bank
from bankweb.observatory import recordings
from bankweb.orchestration.bank import topology
from bankweb.runs.records import FINAL_STATUSES, QUEUED
from consensus.protocol.topology_file import generate
from consensus.scenarios.checking import CLUSTERS, NODES_PER_CLUSTER
from consensus.scenarios.scenario import scenarios
from consensus.scenarios.steps import FIRST_SCENARIO
from consensus.trace.events import plain_topology

LEAD_IN_US: Final = 300_000
"""Playback of the recording starts this long before the first step."""


def scenario_panel(row: Verdict, visitor: str) -> dict[str, Any]:
    """The context of ``partials/scenario_panel.html``.

    * ``source``: the URL of the recording that the stage plays, or "" if there is none. If ``grows`` is true,
      the recording is still being made, and the URL is that of :func:`bankweb.lab.story_pages.trace`.
    * ``score``: (correct answers, all answers) of the visitor, or None if the visitor gave none.
    * ``seen``: a checksum of the context, without ``guess``. The browser sends it back when it polls, so that
      the server can tell whether the panel has changed.
    """
    row = lab().current(row)
    result_or_progress = row.result or row.progress
    guess_by_step = {step: guess for (who, step), guess in _guesses.get(row.pk, {}).items() if who == visitor}
    is_over = row.status in FINAL_STATUSES
    answers = [_graded_answer(answer, guess_by_step) for answer in result_or_progress.get("answers", ())]
    steps = [
        {
            **step,
            "answers": [answer for answer in answers if answer["after"] == index],
            "from_us": int(step["over_us"] - 1e3 * step.get("took_ms", 0)),
        }
        for index, step in enumerate(result_or_progress.get("steps", ()))
    ]
    waiting_step = None if is_over or _is_waiting_step_clicked(row) else row.progress.get("waits")
    guessed_answers = [answer for answer in answers if answer["guess"]]
    correct_count = sum(answer["right"] for answer in guessed_answers)
    rounds = _rounds(row, steps)
    context = {
        "id": row.pk,
        "title": row.name,
        "status": row.status,
        "over": is_over,
        "error": row.error,
        "by_step": is_step_by_step(row),
        **_source(row),
        "on_show": runs_on_live_bank(row),
        "rounds": rounds,
        "round_count": len(rounds) + 1 + len(waiting_step.get("later", ())) if waiting_step else None,
        "waits": waiting_step,
        "cards": _cards_before(waiting_step, row),
        "now": _current_activity(row),
        "ok": row.result["ok"] if row.result else None,
        "score": (correct_count, len(guessed_answers)) if guessed_answers else None,
        "ahead": [run._asdict() for run in runs_ahead(row)] if row.status == QUEUED else [],
    }
    if is_over:
        is_playable = steps and row.recording and recordings.find(row.recording) is not None
        query = {"recording": row.recording, "t": steps[0]["from_us"] - LEAD_IN_US} if is_playable else {}
        context |= {
            "next": _next_scenario(row),
            "play": f"{reverse('cluster')}?{urlencode(query)}#story" if query else "",
            "proof": result_or_progress.get("proof", []),
        }
    checksum = zlib.crc32(json.dumps(context).encode())
    guess = guess_by_step.get(waiting_step["step"], "") if waiting_step else ""
    return {**context, "seen": checksum, "guess": guess}


def stage_context(row: Verdict) -> dict[str, Any]:
    """The template context for the stage on a scenario's page: the nodes to draw before any event arrives."""
    bank = topology() if runs_on_live_bank(row) else generate(clusters=CLUSTERS, nodes=NODES_PER_CLUSTER)
    return {"page": "scenario_run", "topology": plain_topology(bank.clusters)}


def _rounds(row: Verdict, steps: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Group a scenario's finished steps into rounds. A round is the steps that one click of the visitor ran.

    Those are one step and the following steps that are marked ``at_once``. Each round has its ``steps``, the
    ``answers`` to its question, and a ``plan`` in JSON from which the stage plays it.
    """
    progress = row.progress
    starts = [index for index, step in enumerate(steps) if index == 0 or not step.get("at_once")]
    # "first" is the index of the step that the last click started.
    if row.status in FINAL_STATUSES or "waits" in progress or progress.get("first") == len(steps):
        starts.append(len(steps))
    rounds = []
    for start, end in pairwise(starts):
        own = steps[start:end]
        named = {str(account) for step in own for account in step.get("accounts", ())}
        balances = progress.get("balances", {}).get(str(end), {})
        plan = {
            "from": own[0]["from_us"],
            "to": own[-1]["over_us"],
            "steps": [
                {
                    "action": step.get("action"),
                    "from": step["from_us"],
                    "to": step["over_us"],
                    "trade": step.get("trade"),
                }
                for step in own
            ],
            "result": own[-1]["told"],
            "balances": {account: by_node for account, by_node in balances.items() if account in named},
        }
        answers = [answer for step in own for answer in step["answers"]]
        explanation = _explanation(own, answers)
        rounds.append({"steps": own, "answers": answers, "plan": json.dumps(plan), **explanation})
    return rounds


def _explanation(steps: list[dict[str, Any]], answers: list[dict[str, Any]]) -> dict[str, Any]:
    """Split the explanation of a scenario's ``steps`` into its first sentence (``lead``) and the rest.

    The rest, ``more``, is a list of the remaining paragraphs, followed by the captions of all steps but the
    first.
    """
    paragraphs = [*(step.get("why") for step in steps), *(answer["reason"] for answer in answers)]
    first, *others = [paragraph for paragraph in paragraphs if paragraph] or [""]
    lead, *rest = re.split(r"(?<=[.!?])\s+", first.strip(), maxsplit=1)
    return {"lead": lead, "more": [*rest, *others, *(step["caption"] for step in steps[1:])]}


def _cards_before(waiting_step: dict[str, Any] | None, row: Verdict) -> str:
    """The balances to show while a step waits for a click, in JSON.

    They are left out if the step asks a question, because they could give the answer away.
    """
    is_shown = waiting_step and not waiting_step["asked"]
    return json.dumps(row.progress.get("looked", {}).get("balances", {}) if is_shown else {})


def _source(row: Verdict) -> dict[str, Any]:
    if row.recording and recordings.find(row.recording) is not None:
        return {"source": reverse("api-recording", args=[row.recording]), "grows": False}
    grows = row.status not in FINAL_STATUSES and not runs_on_live_bank(row)
    return {"source": reverse("scenario-trace", args=[row.pk]) if grows else "", "grows": grows}


def _next_scenario(row: Verdict) -> dict[str, str]:
    built_in_scenarios = scenarios()
    current_scenario = built_in_scenarios.get(row.parameters["scenario"])
    name = current_scenario.next if current_scenario else FIRST_SCENARIO
    next_scenario = built_in_scenarios[name]
    stays_on_live_bank = runs_on_live_bank(row) and not live_misfit(next_scenario)
    bank = SHOWN if stays_on_live_bank else PRIVATE
    return {"name": name, "title": next_scenario.title, "about": next_scenario.about, "bank": bank}


def _graded_answer(answer: dict[str, Any], guess_by_step: dict[int, str]) -> dict[str, Any]:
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
    return bool(row.progress.get("waits", {}).get("clicked"))


RUNS_MAX: Final = 50
GUESSES_MAX: Final = 5_000
"""The most answers to a scenario's questions that are stored for one run, from all visitors together."""
CHARS_MAX: Final = 40
"""A longer guess is cut to this length."""


_guesses: Final[FIFOCache[int, dict[tuple[str, int], str]]] = FIFOCache(RUNS_MAX)
"""The visitors' predictions in the newest runs, by run, browser session and step. They are only in memory."""


def store_guess(run: int, visitor: str, step: int, value: str) -> None:
    run_guesses = _guesses.setdefault(run, {})
    value = value.strip()
    has_room = len(run_guesses) < GUESSES_MAX or (visitor, step) in run_guesses
    if value and visitor and has_room:
        run_guesses[visitor, step] = value[:CHARS_MAX]


def visitor(request: HttpRequest) -> str:
    """The session key that identifies a visitor, or "" for an API client without a session."""
    session: Any = getattr(request, "session", None)
    return getattr(session, "session_key", None) or ""
