"""URLs of the REST views for recordings, under ``/api/``."""

from django.urls import path

from bankweb.identity.roles import open_to_viewers
from bankweb.observatory import api

urlpatterns = [
    path("recordings/", open_to_viewers(api.RecordingList.as_view()), name="api-recordings"),
    path("recordings/<str:recording>/", open_to_viewers(api.RecordingDetail.as_view()), name="api-recording"),
    path(
        "recordings/<str:recording>/events",
        open_to_viewers(api.RecordingEvents.as_view()),
        name="api-recording-events",
    ),
    path(
        "recordings/<str:recording>/state",
        open_to_viewers(api.RecordingState.as_view()),
        name="api-recording-state",
    ),
    path(
        "recordings/<str:recording>/transactions",
        open_to_viewers(api.RecordingTransactions.as_view()),
        name="api-recording-transactions",
    ),
    path(
        "recordings/<str:recording>/transactions/<str:tx_id>",
        open_to_viewers(api.RecordingTransaction.as_view()),
        name="api-recording-transaction",
    ),
    path(
        "recordings/<str:recording>/download/",
        open_to_viewers(api.RecordingDownload.as_view()),
        name="api-recording-download",
    ),
    path(
        "recordings/<str:recording>/export",
        open_to_viewers(api.RecordingExport.as_view()),
        name="api-recording-export",
    ),
]
