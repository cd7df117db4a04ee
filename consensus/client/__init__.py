"""The bank's client library.

Call :func:`connect` to get a client; docs/howto/client.md has an example. The Django site, the shell, the
test set runner and the benchmark use this library too.

A transfer goes from ``bank.py`` through ``dispatcher.py`` and ``delivery/`` to a ``connection.py``, or else
from ``site_client.py`` to a site. ``operations/`` and ``exports/`` use the nodes through ``admin_client.py``.
"""

from consensus.client.bank import BankClient
from consensus.client.connecting import connect
from consensus.client.errors import (
    AbortedError,
    ClientError,
    HistoryError,
    IncompleteError,
    OutcomeUnknownError,
    ReadError,
    RefusedError,
    SecretError,
    TransactionError,
    UnknownAccountError,
    UnknownTransactionError,
    UnreachableError,
)
from consensus.client.results import BulkResult, ReadValues, TxResult
from consensus.client.statements.statement import Gap, Line, Statement
from consensus.client.sync import SyncBankClient
from consensus.protocol.messages.client import Level

__all__ = [
    "AbortedError",
    "BankClient",
    "BulkResult",
    "ClientError",
    "Gap",
    "HistoryError",
    "IncompleteError",
    "Level",
    "Line",
    "OutcomeUnknownError",
    "ReadError",
    "ReadValues",
    "RefusedError",
    "SecretError",
    "Statement",
    "SyncBankClient",
    "TransactionError",
    "TxResult",
    "UnknownAccountError",
    "UnknownTransactionError",
    "UnreachableError",
    "connect",
]
