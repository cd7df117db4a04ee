"""URLs of the home and transaction pages, and of the switch for background ("ambient") transfers."""

from django.urls import path

from bankweb.identity.roles import open_to_all, open_to_operators, open_to_viewers
from bankweb.ledger import bulk_pages, pages
from bankweb.ledger.books.view import books

urlpatterns = [
    path("", open_to_viewers(pages.cluster), name="cluster"),
    path("ambient/", open_to_operators(pages.ambient_switch), name="ambient"),
    path("books/", open_to_all(books), name="books"),  # the view checks the bank's secret
    path("recordings/", open_to_viewers(pages.shelf), name="recordings"),
    path("transactions/", open_to_viewers(pages.transactions), name="transactions"),
    path("transactions/bulk/", open_to_operators(bulk_pages.upload), name="bulk-upload"),
    path("transactions/bulk/<slug:bulk_id>/", open_to_viewers(bulk_pages.bulk), name="bulk"),
    path("transactions/<str:tx_id>/", open_to_viewers(pages.transaction), name="transaction"),
]
