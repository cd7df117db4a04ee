"""URLs of the lab's REST API, under ``/api/``."""

from django.urls import path

from bankweb.identity.roles import open_to_operators, open_to_viewers
from bankweb.lab import api

urlpatterns = [
    path("scenarios/", open_to_viewers(api.ScenarioList.as_view()), name="api-scenarios"),
    path("verdicts/", open_to_viewers(api.VerdictList.as_view()), name="api-verdicts"),
    path("verdicts/<int:verdict>/", open_to_viewers(api.VerdictDetail.as_view()), name="api-verdict"),
    path(
        "verdicts/<int:verdict>/next/", open_to_operators(api.VerdictNext.as_view()), name="api-verdict-next"
    ),
    path(
        "verdicts/<int:verdict>/report.html",
        open_to_viewers(api.ReportHtml.as_view()),
        name="api-report-html",
    ),
    path(
        "verdicts/<int:verdict>/report.json",
        open_to_viewers(api.ReportJson.as_view()),
        name="api-report-json",
    ),
]
