"""The URLs of the site. Each app has ``urls`` for its pages and ``api_urls`` for its REST API."""

from django.contrib import admin
from django.urls import URLPattern, URLResolver, include, path

from bankweb import account_pages, errors
from bankweb.ending import end_experiment
from bankweb.identity.roles import changed_by_tellers, open_to_operators, open_to_viewers
from bankweb.ledger.accounts import AccountDetail
from bankweb.manual.views import manual
from bankweb.rest.docs import Docs, Root, Schema

urlpatterns: list[URLPattern | URLResolver] = [
    # Programs read too many different accounts for a cache of paths, and an ``include`` is slow to resolve.
    path("api/accounts/<int:account>/", open_to_viewers(AccountDetail.as_view()), name="api-account"),
    path("api/", include("bankweb.ledger.api_urls")),
    path("api/", include("bankweb.orchestration.api_urls")),
    path("api/", include("bankweb.testsets.api_urls")),
    path("api/", include("bankweb.redistribution.api_urls")),
    path("api/", include("bankweb.benchmarks.api_urls")),
    path("api/", include("bankweb.observatory.api_urls")),
    path("api/", include("bankweb.lab.api_urls")),
    path("api/", open_to_viewers(Root.as_view()), name="api-root"),
    path("api/schema/", open_to_viewers(Schema.as_view()), name="api-schema"),
    path("api/docs/", open_to_viewers(Docs.as_view()), name="api-docs"),
    path("", include("bankweb.observatory.urls")),
    path("", include("bankweb.ledger.urls")),
    path("", include("bankweb.orchestration.urls")),
    path("", include("bankweb.testsets.urls")),
    path("", include("bankweb.redistribution.urls")),
    path("", include("bankweb.benchmarks.urls")),
    path("", include("bankweb.lab.urls")),
    path("", include("bankweb.identity.urls")),
    path("accounts/", changed_by_tellers(account_pages.find_account), name="accounts"),
    path("accounts/<int:account>/", open_to_viewers(account_pages.account), name="account"),
    path("experiments/end/", open_to_operators(end_experiment), name="experiment-end"),
    path("manual/", open_to_viewers(manual), name="manual"),
    path("manual/<path:name>", open_to_viewers(manual), name="manual-file"),
    path("admin/", admin.site.urls),
]

handler400 = errors.bad_request
handler403 = errors.forbidden
handler404 = errors.not_found
handler500 = errors.internal
