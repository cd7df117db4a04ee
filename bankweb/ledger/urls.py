"""URLs of the account and transaction pages, and of the switch for background ("ambient") transfers."""

from __future__ import annotations

from django.urls import path

from bankweb.identity.roles import open_to_operators, open_to_viewers
from bankweb.ledger import account_pages, pages

urlpatterns = [
    path("accounts/", open_to_viewers(account_pages.find_account), name="accounts"),
    path("accounts/<int:account>/", open_to_viewers(account_pages.account), name="account"),
    path("ambient/", open_to_operators(pages.ambient_switch), name="ambient"),
    path("transactions/", open_to_viewers(pages.transactions), name="transactions"),
    path("transactions/<str:tx_id>/", open_to_viewers(pages.transaction), name="transaction"),
]
