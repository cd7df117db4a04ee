"""Turns unsuccessful results into exceptions whose messages say what happened and what to do."""

from typing import Final

from consensus.client.errors import (
    AbortedError,
    ClientError,
    IncompleteError,
    OutcomeUnknownError,
    ReadError,
    RefusedError,
    SecretError,
)
from consensus.client.results import (
    ABORTED,
    ANSWER_EXPIRED,
    COMMITTED,
    FORGOTTEN,
    KEY_REUSED,
    KEYS_LOST,
    NEVER_LEARNED,
    NO_MAJORITY,
    OTHER_BANK,
    OTHER_SCOPE,
    OTHER_SITE,
    REFUSED,
    RESET,
    RESUMED,
    SESSION_EXPIRED,
    UNKNOWN,
    WORTH_ANOTHER_TRY,
    WRONG_SECRET,
    BulkResult,
    ReadValues,
    TxResult,
    refusal_name,
)
from consensus.protocol.types import payer_of

_RETRY_HINTS: Final = {
    NO_MAJORITY: " once a majority of its nodes runs",
    refusal_name(0): " once its nodes run",  # code 0 means that no node answered
    OTHER_SITE: " at that site",
    KEYS_LOST: " once that is done",
}
_NEW_TRANSACTION: Final = "; that is final, but a new transaction may commit: call again, under a new id"
_NEW_CALL: Final = "send those that were not run in a new call"
_LOOK: Final = "look at the accounts before you send any of them in a new call"
_REMEDIES: Final = {
    RESET: _NEW_CALL,
    "restored": _NEW_CALL,  # the site's words for it
    "undone": _NEW_CALL,
    "dropped": _NEW_CALL,
    RESUMED: "the result of that call has their statuses",
    OTHER_BANK: "resume it there, or " + _LOOK,
    OTHER_SCOPE: "resume it as the same user at the same site, or " + _LOOK,
    OTHER_SITE: "resume it at that site",
    ANSWER_EXPIRED: _LOOK,
    KEYS_LOST: _LOOK,
    FORGOTTEN: _LOOK,
    SESSION_EXPIRED: _LOOK,
}


def require_committed(result: TxResult) -> TxResult:
    if result.outcome == COMMITTED:
        return result
    reason = result.reason or ""
    if reason == KEY_REUSED:
        raise ValueError(f"tx_id: {result.id} was used for another transaction; this one was not sent")
    if result.outcome == ABORTED:
        message = f"aborted: {result.detail or _reason_text(reason)}{_balance_note(result)}"
        raise AbortedError(message + _NEW_TRANSACTION if reason in WORTH_ANOTHER_TRY else message, result)
    if result.outcome == REFUSED:
        if reason == WRONG_SECRET:
            raise SecretError(result.detail)
        raise RefusedError(
            f"{_refusal_text(result)}; nothing was done, call again{_retry_hint(reason)}", result
        )
    if reason == SESSION_EXPIRED:
        raise OutcomeUnknownError(
            f"the bank no longer has the outcome of transaction {result.id}, or never knew its session: "
            "it may have committed; look at the accounts",
            result,
        )
    detail_suffix = f" ({result.detail})" if result.detail else ""
    if reason in NEVER_LEARNED or reason in (OTHER_BANK, KEYS_LOST, "restored"):
        raise OutcomeUnknownError(
            f"the bank cannot tell the outcome of transaction {result.id}: {reason}{detail_suffix}; "
            "it may have committed; look at the accounts",
            result,
        )
    raise OutcomeUnknownError(
        f"no answer about transaction {result.id} in time{detail_suffix}: it may have committed; "
        "resolve(error.result.id) finds out",
        result,
    )


def require_complete(result: BulkResult) -> BulkResult:
    if result.complete:
        return result
    counts = result.counts
    remedy = _REMEDIES.get(result.reason or "", "repeat the call with resume=error.result.progress")
    raise IncompleteError(
        f"of {len(result):,} transfers, {counts.get('not_run', 0):,} were not run and "
        f"{counts.get(UNKNOWN, 0):,} may have run: {result.detail or _reason_text(result.reason or '')}; "
        + remedy,
        result,
    )


def attach_result(interruption: BaseException, result: BulkResult) -> BulkResult:
    """Attach ``result`` to the KeyboardInterrupt or CancelledError that has ended a ``transfer_many``.

    The exception is not replaced by one of the library's own, since asyncio and shells rely on its type.
    """
    vars(interruption)["result"] = result
    interruption.add_note(
        f"transfer_many was interrupted at {result.counts}. The statuses are in error.result and in the "
        "client's attribute `interrupted`; repeat the call with resume=bank.interrupted.progress"
    )
    return result


def require_answered(values: ReadValues) -> ReadValues:
    if values.outcome == "ok":
        return values
    raise read_error(values)


def read_error(values: ReadValues) -> ClientError:
    reason = values.reason or ""
    if reason == WRONG_SECRET:
        return SecretError(values.detail)
    return ReadError(_refusal_text(values), values, f"read again{_retry_hint(reason)}")


def _refusal_text(result: TxResult | ReadValues) -> str:
    clusters = result.clusters if isinstance(result, TxResult) else (result.cluster,)
    cluster_list = ", ".join(map(str, clusters))
    return (
        result.detail or f"cluster {cluster_list} did not answer in time: {_reason_text(result.reason or '')}"
    )


def _retry_hint(reason: str) -> str:
    return _RETRY_HINTS.get(reason, "")


def _balance_note(result: TxResult) -> str:
    """A message suffix with the paying account's balance, if the abort was for insufficient funds."""
    payer = payer_of(result.legs)
    if result.reason != "insufficient_funds" or payer not in result.accounts:
        return ""
    return f" (account {payer} has {result.accounts[payer]['balance']})"


def _reason_text(reason: str) -> str:
    from consensus.trace.words import in_words  # imported here, because only errors need its table of texts

    return in_words(reason)
