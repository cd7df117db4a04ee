"""The page, the REST routes and the metric that tell of lost keys, and let an admin accept the loss."""

from typing import Annotated, Any

from django.contrib import messages
from django.db import Error as DatabaseError
from django.dispatch import receiver
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.views.decorators.http import require_http_methods
from prometheus_client.core import GaugeMetricFamily, Metric

from bankweb.decisions import carry_out_decision
from bankweb.identity.action_log import actor_of
from bankweb.ledger.paying import scope
from bankweb.ledger.paying.lost_keys import watch
from bankweb.orchestration.signals import measuring
from bankweb.rest.bodies import Body, about
from bankweb.rest.problems import Problem
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView
from bankweb.store import StoreError


class KeyLoss(Body):
    lost: Annotated[bool, about("True: the site refuses new keys and files, with the reason `keys_lost`.")]


class AcceptedLoss(Body):
    accepted: Annotated[bool, about("False: no keys were lost, or that was accepted before.")]


class LostKeys(BankView):
    @documented("Has the site's database lost keys?", errors=(503,))
    async def get(self, request: HttpRequest) -> KeyLoss:
        """Tells whether the clusters know of payments whose Idempotency-Keys the site's database has lost.

        A cluster that does not answer is left out of the comparison.
        """
        if await scope.refusal_of_new_keys() is None:
            await watch().look()
        return KeyLoss(lost=bool(watch().lost))


class AcceptLoss(BankView):
    @documented("Accept the loss of keys", errors=(409, 503))
    async def post(self, request: HttpRequest) -> AcceptedLoss:
        """Accepts that Idempotency-Keys were lost, so that the site takes new keys and files again.

        **A lost key or file then pays again if it is repeated.** So first let every program look up its
        unanswered payments in the payers' statements.
        """
        return AcceptedLoss(accepted=await _accept(request))


async def _accept(request: HttpRequest) -> bool:
    if refusal := await scope.refusal_of_new_keys():
        raise refusal
    try:
        return await carry_out_decision(watch().accept(actor_of(request)), "lost-keys")
    except (StoreError, DatabaseError) as error:
        raise Problem("unavailable", "the site's database failed; nothing was accepted, ask again") from error


@require_http_methods(["GET", "HEAD", "POST"])
async def page(request: HttpRequest) -> HttpResponse:
    if request.method != "POST":
        return render(request, "lost_keys.html")
    try:
        was_accepted = await _accept(request)
    except Problem as problem:
        messages.error(request, problem.detail)
        return redirect("lost-keys")
    done = "The loss is accepted." if was_accepted else "No keys count as lost."
    messages.success(request, f"{done} The site takes new keys and files.")
    return redirect("transactions")


def context(request: HttpRequest) -> dict[str, bool]:
    return {"are_keys_lost": bool(watch().lost)}


@receiver(measuring)
async def _measure(**_: Any) -> list[Metric]:
    text = "1: the site's database has lost keys, so new ones are refused."
    return [GaugeMetricFamily("bank_site_keys_lost", text, bool(watch().lost))]
