"""Exceptions of the client library; :class:`ClientError` is the base of them all.

A client from :func:`~consensus.client.connect` raises :class:`TransactionError` for a transaction
that did not commit. A directly constructed ``BankClient`` returns a result in that case instead.
"""

from collections.abc import Sequence
from typing import Any

from consensus.client.results import BulkResult, ReadValues, TxResult
from consensus.protocol.types import AccountId, ClusterId


class ClientError(Exception):
    """Base class of the client's errors. Nothing was sent to the bank, unless a subclass says otherwise."""

    def __reduce__(self) -> tuple[Any, ...]:
        # By default, unpickling calls the constructor with `args`, which does not fit most subclasses.
        return _unpickle, (type(self), self.args), self.__dict__


def _unpickle(kind: type[ClientError], args: tuple[Any, ...]) -> ClientError:
    error = kind.__new__(kind)
    error.args = args
    return error


class UnreachableError(ClientError, ConnectionError):
    """The nodes or the site cannot be reached; the message says what was tried and what to do."""


class CrossClusterError(ClientError):
    """The accounts of one read belong to several clusters.

    Attributes:
        clusters: the clusters that own the accounts, in the order of the accounts.
    """

    def __init__(self, clusters: Sequence[ClusterId]) -> None:
        self.clusters = tuple(clusters)
        names = ", ".join(f"c{cluster}" for cluster in self.clusters)
        super().__init__(
            f"the accounts belong to several clusters ({names}); read those of one cluster at a time, "
            "or use balances()"
        )


class ClientSaturatedError(ClientError):
    """Too many transactions are pending in this client; wait for some to complete, then try again."""


class UnknownTransactionError(ClientError):
    """The client has no record of a transaction and needs its payer, or the site has no record of it."""


class UnknownAccountError(ClientError, LookupError):
    """The bank has no account with the number ``account``."""

    def __init__(self, account: AccountId, last_account: AccountId) -> None:
        self.account = account
        super().__init__(f"there is no account {account}; this bank has the accounts 1 to {last_account}")


class TransactionError(ClientError):
    """A transaction did not commit, or the client does not know whether it did.

    Attributes:
        result: the transaction's id, and its outcome as far as the client knows it.
    """

    def __init__(self, text: str, result: TxResult) -> None:
        self.result = result
        super().__init__(text)


class AbortedError(TransactionError):
    """The bank aborted the transaction, so it had no effect.

    That is final for its id. If the message says so, a new transaction with the same legs may commit.
    """


class RefusedError(TransactionError):
    """The bank did not run the transaction, and never will. The same call may succeed later."""


class OutcomeUnknownError(TransactionError):
    """The transaction may have committed or may still commit; ``resolve(error.result.id)`` finds out."""


class IncompleteError(ClientError):
    """Some transfers of ``transfer_many`` were not run, or have no known outcome; ``result`` says which."""

    def __init__(self, text: str, result: BulkResult) -> None:
        self.result = result
        super().__init__(text)


class ReadError(ClientError):
    """The bank did not answer a read in time.

    Attributes:
        values: the result of the failed read, whose ``reason`` says why it failed.
    """

    def __init__(self, text: str, values: ReadValues, advice: str = "read again") -> None:
        self.cause, self.values = text, values
        super().__init__(f"{text}; {advice}")


class HistoryError(ClientError):
    """The history cannot be read.

    Attributes:
        reason: ``busy`` if the nodes have too many queries, ``reset`` if the bank was reset or restored
            since the first page, and ``unbalanced`` if a line does not fit the balance after it.
    """

    def __init__(self, text: str, reason: str) -> None:
        self.reason = reason
        super().__init__(text)


class OperatorError(ClientError):
    """A node refuses an operator's command; the message gives the node's reason."""


class SecretError(OperatorError, TimeoutError):
    """A node refuses the secret with which the client authenticates.

    This error is also a TimeoutError, so that programs can treat the node as unreachable.
    """
