"""URLs of the lab's pages. ``<int:verdict>`` is the id of a run, such as a simulation or a scenario."""

from django.urls import path

from bankweb.identity.roles import open_to_operators, open_to_viewers
from bankweb.lab import pages, step_pages, story_pages

urlpatterns = [
    path("lab/", open_to_viewers(pages.lab), name="lab"),
    path("lab/verify/", open_to_viewers(pages.verify), name="lab-verify"),
    path("lab/step/", open_to_viewers(step_pages.step), name="step"),
    path("lab/step/beats/", open_to_viewers(step_pages.beats), name="step-beats"),
    path("lab/step/board/", open_to_viewers(step_pages.board_beats), name="step-board"),
    path("lab/step/record/", open_to_operators(step_pages.record), name="step-record"),
    path("lab/scenarios/", open_to_viewers(pages.scenario_list), name="scenarios"),
    path("lab/scenarios/<slug:name>/", open_to_viewers(story_pages.scenario), name="scenario"),
    path("lab/lessons/example.yaml", open_to_viewers(story_pages.example), name="lesson-example"),
    path("lab/lessons/", open_to_operators(story_pages.add_lesson), name="lessons"),
    path(
        "lab/lessons/<slug:name>/delete/", open_to_operators(story_pages.delete_lesson), name="lesson-delete"
    ),
    path("testsets/", open_to_viewers(pages.course), name="testsets"),
    path("report/", open_to_viewers(pages.report), name="report"),
    path("lab/<int:verdict>/", open_to_viewers(pages.verdict), name="verdict"),
    path("lab/<int:verdict>/panel/", open_to_viewers(story_pages.panel), name="scenario-panel"),
    path("lab/<int:verdict>/trace/", open_to_viewers(story_pages.trace), name="scenario-trace"),
    path("lab/<int:verdict>/next/", open_to_operators(story_pages.run_next_step), name="verdict-next"),
    path("lab/<int:verdict>/answer/", open_to_operators(story_pages.answer), name="verdict-answer"),
    path("lab/<int:verdict>/cancel/", open_to_operators(pages.cancel), name="verdict-cancel"),
    # The first of these repeats a whole run. The second repeats one seed of a simulation.
    path("lab/<int:verdict>/again/", open_to_operators(pages.repeat), name="verdict-repeat"),
    path("lab/<int:verdict>/seeds/<int:seed>/", open_to_operators(pages.repeat), name="verdict-again"),
]
