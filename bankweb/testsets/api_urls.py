"""URLs of the REST API for test sets, under ``/api/``."""

from django.urls import path

from bankweb.identity.roles import open_to_operators, open_to_viewers
from bankweb.testsets import api

urlpatterns = [
    path("testsets/", open_to_viewers(api.Testsets.as_view()), name="api-testsets"),
    path("testsets/<int:run>/", open_to_viewers(api.TestsetDetail.as_view()), name="api-testset"),
    path("testsets/<int:run>/next/", open_to_operators(api.TestsetNext.as_view()), name="api-testset-next"),
    path("testsets/<int:run>/all/", open_to_operators(api.TestsetAll.as_view()), name="api-testset-all"),
    path("testsets/<int:run>/skip/", open_to_operators(api.TestsetSkip.as_view()), name="api-testset-skip"),
    path("testsets/<int:run>/stop/", open_to_operators(api.TestsetStop.as_view()), name="api-testset-stop"),
    path(
        "testsets/<int:run>/reshard/",
        open_to_operators(api.TestsetReshard.as_view()),
        name="api-testset-reshard",
    ),
    path(
        "testsets/<int:run>/release/",
        open_to_operators(api.TestsetRelease.as_view()),
        name="api-testset-release",
    ),
    path("testsets/<int:run>/print/", open_to_viewers(api.TestsetPrint.as_view()), name="api-testset-print"),
]
