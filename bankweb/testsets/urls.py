"""URLs of the pages that run test sets. The lab app serves ``/testsets/`` itself, to add its report form."""

from django.urls import path

from bankweb.identity.roles import open_to_operators, open_to_viewers
from bankweb.testsets import pages

urlpatterns = [
    path("testsets/<int:run>/", open_to_viewers(pages.testset), name="testset"),
    *(
        path(f"testsets/<int:run>/{do}/", open_to_operators(pages.act), {"action": do}, name=f"testset-{do}")
        for do in ("next", "all", "skip", "stop", "reshard", "release")
    ),
    path("testsets/<int:run>/print/", open_to_viewers(pages.print_text), name="testset-print"),
]
