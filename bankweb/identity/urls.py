"""URLs of the pages for signing in and out, and for managing personal API tokens."""

from __future__ import annotations

from django.urls import path

from bankweb.identity import pages
from bankweb.identity.roles import open_to_all, open_to_signed_in

urlpatterns = [
    path("sign-in/", open_to_all(pages.sign_in), name="sign-in"),
    path("sign-out/", open_to_signed_in(pages.sign_out), name="sign-out"),
    path("tokens/", open_to_signed_in(pages.tokens), name="tokens"),
    path("tokens/<str:digest>/revoke/", open_to_signed_in(pages.revoke), name="token-revoke"),
]
