"""URLs of the pages that show consensus, recordings and help."""

from django.urls import path

from bankweb.identity.roles import open_to_operators, open_to_viewers
from bankweb.observatory import pages, recording_pages

urlpatterns = [
    path("consensus/", open_to_viewers(pages.consensus_first), name="consensus-first"),
    path("consensus/<int:cluster>/", open_to_viewers(pages.consensus), name="consensus"),
    path("recordings/upload/", open_to_operators(recording_pages.upload), name="recording-upload"),
    path("recordings/<str:recording>/", open_to_viewers(recording_pages.recording), name="recording"),
    path("recordings/<str:recording>/save/", open_to_operators(recording_pages.save), name="recording-save"),
    path(
        "recordings/<str:recording>/rename/",
        open_to_operators(recording_pages.rename),
        name="recording-rename",
    ),
    path(
        "recordings/<str:recording>/delete/",
        open_to_operators(recording_pages.delete),
        name="recording-delete",
    ),
    path("help/", open_to_viewers(pages.help_page), name="help"),
]
