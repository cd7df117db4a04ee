"""The REST URLs under ``/api/`` for transactions, accounts, ambient traffic, audits and resets."""

from django.urls import path

from bankweb.identity.roles import changed_by_admins, changed_by_tellers, open_to_operators, open_to_viewers
from bankweb.ledger import accounts, reset, transactions
from bankweb.ledger.files import bulk_views
from bankweb.ledger.lookup import by_key, commits, statements
from bankweb.ledger.paying import lost_key_views

urlpatterns = [
    # Django tries these in order, so the busiest comes first. ``bankweb.urls`` has that of one account.
    path("transactions/", changed_by_tellers(transactions.Transactions.as_view()), name="api-transactions"),
    path(
        "transactions/batch/",
        changed_by_tellers(transactions.TransactionBatch.as_view()),
        name="api-transaction-batch",
    ),
    path("transactions/by-key/", open_to_viewers(by_key.ByKey.as_view()), name="api-transaction-by-key"),
    path("transactions/committed/", open_to_viewers(commits.Commits.as_view()), name="api-commits"),
    path("transactions/bulk/", changed_by_tellers(bulk_views.BulkTransfers.as_view()), name="api-bulks"),
    path(
        "transactions/bulk/<slug:bulk_id>/",
        changed_by_tellers(bulk_views.BulkDetail.as_view()),
        name="api-bulk",
    ),
    path(
        "transactions/loaded/<slug:digest>/",
        changed_by_tellers(bulk_views.LoadedFile.as_view()),
        name="api-loaded",
    ),
    path(
        "transactions/loaded/<slug:digest>/renewals/",
        changed_by_tellers(bulk_views.Renewals.as_view()),
        name="api-renewals",
    ),
    path(
        "transactions/<str:tx_id>/",
        open_to_viewers(transactions.TransactionDetail.as_view()),
        name="api-transaction",
    ),
    path(
        "transactions/<str:tx_id>/steps/",
        open_to_viewers(transactions.TransactionSteps.as_view()),
        name="api-transaction-steps",
    ),
    path("accounts/", changed_by_tellers(accounts.Accounts.as_view()), name="api-accounts"),
    path("accounts/count/", open_to_viewers(accounts.AccountCount.as_view()), name="api-account-count"),
    path("accounts/summary/", open_to_viewers(accounts.AccountSummary.as_view()), name="api-account-summary"),
    path("accounts/balances/", open_to_viewers(accounts.Balances.as_view()), name="api-balances"),
    path(
        "accounts/<int:account>/replicas/",
        open_to_viewers(accounts.AccountReplicas.as_view()),
        name="api-account-replicas",
    ),
    path(
        "accounts/<int:account>/statement/",
        open_to_viewers(statements.AccountStatement.as_view()),
        name="api-statement",
    ),
    path(
        "accounts/<int:account>/statement.csv",
        open_to_viewers(statements.AccountStatementCsv.as_view()),
        name="api-statement-csv",
    ),
    path("ambient/", open_to_viewers(transactions.AmbientTraffic.as_view()), name="api-ambient"),
    path("audit/", open_to_viewers(accounts.Audit.as_view()), name="api-audit"),
    path("lost-keys/", open_to_viewers(lost_key_views.LostKeys.as_view()), name="api-lost-keys"),
    path(
        "lost-keys/accept/",
        changed_by_admins(lost_key_views.AcceptLoss.as_view()),
        name="api-accept-lost-keys",
    ),
    path("reset/", open_to_operators(reset.Reset.as_view()), name="api-reset"),
]
