"""URLs of the home and transaction pages, and of the switch for background ("ambient") transfers."""

from django.urls import path

from bankweb.identity.roles import (
    changed_by_admins,
    changed_by_tellers,
    open_to_all,
    open_to_operators,
    open_to_viewers,
)
from bankweb.ledger import bulk_pages, pages
from bankweb.ledger.books.view import books
from bankweb.ledger.paying import lost_key_views

urlpatterns = [
    path("", open_to_viewers(pages.cluster), name="cluster"),
    path("ambient/", open_to_operators(pages.ambient_switch), name="ambient"),
    path("books/", open_to_all(books), name="books"),  # the view checks the bank's secret
    path("lost-keys/", changed_by_admins(lost_key_views.page), name="lost-keys"),
    path("recordings/", open_to_viewers(pages.shelf), name="recordings"),
    path("transactions/", changed_by_tellers(pages.transactions), name="transactions"),
    path("transactions/bulk/", changed_by_tellers(bulk_pages.upload), name="bulk-upload"),
    path("transactions/bulk/<slug:bulk_id>/", changed_by_tellers(bulk_pages.bulk), name="bulk"),
    path("transactions/<str:tx_id>/", open_to_viewers(pages.transaction), name="transaction"),
]
