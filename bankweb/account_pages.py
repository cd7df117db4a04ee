"""The page of an account. It works without JavaScript; with JavaScript, it also updates live."""

import zlib
from typing import Any, Final
from urllib.parse import urlencode

from django import forms
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.utils.html import escape
from django.views.decorators.http import require_http_methods, require_safe

from bankweb.identity.request_keys import owner_of
from bankweb.ledger import opening_page
from bankweb.ledger.forms import OpeningForm
from bankweb.ledger.gateway import gateway, incarnation
from bankweb.ledger.lookup import history as stored_transactions
from bankweb.ledger.lookup.account_history import chart_of, rows_of
from bankweb.ledger.lookup.replicas import replicas_of
from bankweb.ledger.lookup.statements import with_references
from bankweb.ledger.schemas import AccountReplicas, KeptTransaction
from bankweb.orchestration import births
from bankweb.redistribution.moving.account_moves import describe_placement, moves_of
from bankweb.rest.problems import Problem

VERSIONS_SHOWN: Final = 50
BULK_LINES_SHOWN: Final = 24
MISSED_MAX: Final = 3
"""The page lists at most this many changes that a lagging replica has not applied."""


class DatesForm(forms.Form):
    """The period of an account's statement."""

    since = forms.DateField(label="First day", required=False, widget=forms.DateInput({"type": "date"}))
    until = forms.DateField(label="Last day", required=False, widget=forms.DateInput({"type": "date"}))

    def clean(self) -> None:
        since, until = self.cleaned_data.get("since"), self.cleaned_data.get("until")
        if since and until and until < since:
            raise forms.ValidationError("The last day must not be before the first day.")


@require_http_methods(["GET", "HEAD", "POST"])
async def find_account(request: HttpRequest) -> HttpResponse:
    """``/accounts/?account=7``: redirects to the account's page; with no number, to the last payer's.

    A POST opens accounts, and ``?key=`` shows its form again.
    """
    if request.method == "POST":
        return await opening_page.open_accounts(request)
    if "key" in request.GET:
        return opening_page.resumed_form(request)
    number = request.GET.get("account", "").strip()
    if number.isascii() and number.isdecimal() and len(number) < 19:  # fits in an int64
        return redirect("account", int(number))
    newest = (await stored_transactions.page({}, "", limit=2)).rows
    payer = newest[0].sender if newest else None
    return redirect("account", payer if payer and payer <= births.last_account() else 1)


find_account.resume_url = opening_page.resume_url  # for :mod:`bankweb.identity.gate`


@require_safe
async def account(request: HttpRequest, account: int) -> HttpResponse:
    """``/accounts/<number>/``: an account's balance and history. Template ``account.html``.

    ``?since=``, ``?until=`` and ``?cursor=`` select a part of the statement.
    The page also requests these parts:

    * An htmx request without ``?part=`` is a poll. It returns 204 if ``?seen=`` is still the digest, or else
      ``partials/account_now.html`` with the header ``HX-Trigger: account-changed``.
    * ``?part=history`` returns ``partials/account_history.html``. The page loads it after that trigger.
    * ``?part=owners`` returns ``partials/account_homes.html``. The page loads it after the trigger
      ``account-moved``, which a poll also gets if its ``?placed=`` is outdated by a move or a reset.
    * ``?part=home`` returns a sentence about the account's cluster. It is loaded separately because it
      needs traffic counts from all nodes.
    """
    try:
        current_state = await replicas_of(account)
    except Problem as problem:
        if problem.code != "not_found":
            context = {"account": account, "trouble": problem.detail}
            return render(request, "account_unknown.html", context, status=problem.status)
        last_account = await births.fresh_last_account()
        raise Http404(
            f"There is no account {account}: this bank has accounts 1 to {last_account:,}."
        ) from problem
    if request.GET.get("part") == "home":
        return HttpResponse(escape(await describe_placement(account)))
    if request.GET.get("part") == "owners":
        return render(request, "partials/account_homes.html", await _owners_context(current_state))
    dates = DatesForm(request.GET)
    is_htmx = bool(request.headers.get("HX-Request"))
    if is_htmx and request.GET.get("part") == "history":
        context = await _statement_context(current_state, dates, request.GET.get("cursor"))
        return render(request, "partials/account_history.html", context)
    digest = _digest(current_state)
    # A reset begins the count of moves anew, so the epoch alone can come back with other moves.
    placed = f"{incarnation()}.{current_state.epoch}.{current_state.cluster}"
    has_moved = request.GET.get("placed", placed) != placed
    if is_htmx and request.GET.get("seen") == digest and not has_moved:
        return HttpResponse(status=204)
    missed = [(each, await _missed_changes(current_state, each.version)) for each in current_state.replicas]
    context = {"account": account, "now": current_state, "missed_by_replica": missed, "seen": digest}
    context["placed"] = placed
    if is_htmx:
        response = render(request, "partials/account_now.html", context)
        response["HX-Trigger"] = "account-changed, account-moved" if has_moved else "account-changed"
        return response
    context |= await _statement_context(current_state, dates, request.GET.get("cursor"))
    context["opening_form"] = OpeningForm(initial={"owner": owner_of(request)})
    return render(request, "account.html", context | await _owners_context(current_state))


async def _owners_context(now: AccountReplicas) -> dict[str, Any]:
    moves = await moves_of(now.account) if now.epoch else []  # epoch 0: never moved
    return {"account": now.account, "now": now, "moves": moves}


async def _statement_context(now: AccountReplicas, dates: DatesForm, cursor: str | None) -> dict[str, Any]:
    """The template context of an account's statement.

    Its key ``may_improve`` is true if something is missing because a cluster or the database does not answer.
    The page then reloads the statement after a while.
    """
    context = {"account": now.account, "now": now, "dates": dates, "lines_shown": BULK_LINES_SHOWN}
    if not dates.is_valid():
        return context | {"trouble": " ".join(dates.non_field_errors()) or "A date must be like 2027-01-31."}
    if now.trouble:  # asking would delay the page until the client's deadline
        trouble = f"The statement appears once cluster {now.cluster} answers again."
        return context | {"trouble": trouble, "may_improve": True}
    try:
        statement = await gateway().statement(
            now.account, VERSIONS_SHOWN, **dates.cleaned_data, cursor=cursor or None, whole_bulks=True
        )
    except Problem as problem:
        trouble = f"The statement cannot be shown: {problem.detail}."
        return context | {"trouble": trouble, "may_improve": problem.status == 503}
    statement = await with_references(statement)
    rows = await rows_of(statement)
    return context | {
        "statement": statement,
        "rows": rows,
        "chart": chart_of(rows) if rows else None,
        "period": urlencode({name: day for name, day in dates.cleaned_data.items() if day}),
        "is_narrowed": dates.has_changed() or bool(cursor),
        "may_improve": statement.references_missing
        or any(gap.cause == "unreachable" for gap in statement.gaps),
    }


def _digest(current_state: AccountReplicas) -> str:
    """A digest that changes whenever the page's table of replicas would change."""
    replica_rows = [
        (replica.node, replica.state, replica.role, replica.version, replica.balance)
        for replica in current_state.replicas
    ]
    text = f"{replica_rows}{current_state.cluster}{current_state.moving_to}{current_state.trouble}"
    return f"{zlib.crc32(text.encode()):08x}"


async def _missed_changes(now: AccountReplicas, version: int | None) -> list[tuple[KeptTransaction, int]]:
    """The account's latest transactions that a replica at ``version`` has not applied, with their amounts.

    They are read from the site's database. The account's statement is not used, because it is unavailable
    while the cluster has no majority.
    """
    if version is None or version >= (now.version or 0):
        return []
    page = await stored_transactions.page({"account": now.account, "outcome": "committed"}, "", MISSED_MAX)
    held = [row for row in page.rows if row.undone is False]
    return [
        (row, amount)
        for row in held
        for account, amount in row.legs
        if account == now.account and (after := row.accounts.get(str(account))) and after.version > version
    ]
