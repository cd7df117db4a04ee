"""URLs of the pages for signing in and out, and for managing people and personal API tokens."""

from django.urls import path

from bankweb.identity import pages, people
from bankweb.identity.roles import open_to_all, open_to_signed_in

urlpatterns = [
    path("sign-in/", open_to_all(pages.sign_in), name="sign-in"),
    path("sign-out/", open_to_signed_in(pages.sign_out), name="sign-out"),
    path("tokens/", open_to_signed_in(pages.tokens), name="tokens"),
    path("tokens/<str:digest>/revoke/", open_to_signed_in(pages.revoke), name="token-revoke"),
    # Without a mark, these are open to admins only.
    path("people/", people.people_page, name="people"),
    path("people/<int:person>/", people.change_person, name="person"),
]
