"""The URLs of the REST API for benchmarks, relative to ``/api/``."""

from django.urls import path

from bankweb.benchmarks import api, epochs, names
from bankweb.identity.roles import open_to_viewers

urlpatterns = [
    path("benchmarks/", open_to_viewers(api.BenchmarkList.as_view()), name="api-benchmarks"),
    path("benchmarks/<int:benchmark>/", open_to_viewers(api.BenchmarkDetail.as_view()), name="api-benchmark"),
    path(
        "benchmarks/<int:benchmark>/results.csv",
        open_to_viewers(api.BenchmarkCsv.as_view()),
        name="api-benchmark-csv",
    ),
    path(
        "benchmarks/<int:benchmark>/results.json",
        open_to_viewers(api.BenchmarkJson.as_view()),
        name="api-benchmark-json",
    ),
    path(
        "benchmarks/<int:benchmark>/names.csv",
        open_to_viewers(epochs.BenchmarkNames.as_view()),
        name="api-benchmark-names",
    ),
    path("names.csv", open_to_viewers(names.Names.as_view()), name="api-names"),
    path(
        "benchmarks/<int:benchmark>/report.html",
        open_to_viewers(api.BenchmarkHtml.as_view()),
        name="api-benchmark-html",
    ),
]
