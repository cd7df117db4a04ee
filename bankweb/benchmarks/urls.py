"""URLs of the benchmark pages."""

from django.urls import path

from bankweb.benchmarks import pages
from bankweb.identity.roles import open_to_operators, open_to_viewers

urlpatterns = [
    path("benchmarks/", open_to_viewers(pages.benchmarks), name="benchmarks"),
    path("benchmarks/compare/", open_to_viewers(pages.compare), name="compare"),
    path("benchmarks/<int:benchmark>/", open_to_viewers(pages.benchmark), name="benchmark"),
    path("benchmarks/<int:benchmark>/cancel/", open_to_operators(pages.cancel), name="benchmark-cancel"),
    path("benchmarks/<int:benchmark>/again/", open_to_operators(pages.again), name="benchmark-again"),
]
