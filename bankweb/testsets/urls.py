"""URLs of the pages that run test sets. The lab app serves ``/testsets/`` itself, to add its report form."""

from django.urls import path

from bankweb.identity.roles import open_to_operators, open_to_viewers
from bankweb.testsets import pages

urlpatterns = [
    path("testsets/<int:run>/", open_to_viewers(pages.testset), name="testset"),
    path("testsets/<int:run>/next/", open_to_operators(pages.next_set), name="testset-next"),
    path("testsets/<int:run>/all/", open_to_operators(pages.all_sets), name="testset-all"),
    path("testsets/<int:run>/skip/", open_to_operators(pages.skip_set), name="testset-skip"),
    path("testsets/<int:run>/stop/", open_to_operators(pages.stop), name="testset-stop"),
    path("testsets/<int:run>/reshard/", open_to_operators(pages.reshard), name="testset-reshard"),
    path("testsets/<int:run>/release/", open_to_operators(pages.release), name="testset-release"),
    path("testsets/<int:run>/print/", open_to_viewers(pages.print_text), name="testset-print"),
]
