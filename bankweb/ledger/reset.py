"""The REST route that resets the bank, and that can make the site forget the Idempotency-Keys of payments."""

from typing import Any, Final

from django.db import Error as DatabaseError
from django.db.models import Q, QuerySet
from django.http import HttpRequest
from msgspec import UNSET

from bankweb.identity.action_log import actor_of
from bankweb.identity.roles import is_admin
from bankweb.ledger.files import bulks
from bankweb.ledger.gateway import gateway, identity
from bankweb.ledger.models import Claim, FormerOwner, SpentKey
from bankweb.ledger.storage.unstored import unstored
from bankweb.orchestration import actions, schemas
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.start_over import start_over
from bankweb.rest.bodies import Answer, read_body
from bankweb.rest.parsers import read_bytes
from bankweb.rest.problems import Problem, invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView
from bankweb.store import StoreError, write

KEYS_PER_WRITE: Final = 500
"""The most keys that one write deletes. There can be millions, and payments wait for each write."""


class Reset(BankView):
    @documented(
        "Reset the bank",
        body=schemas.ResetOptions,
        is_body_optional=True,
        errors=(409, 503),
        statuses=(200, 202),
    )
    async def post(self, request: HttpRequest) -> Answer[schemas.ResetDone]:
        """Restores the initial balances, empties logs and sessions, and increases the incarnation number.

        The history of transfers begins anew; `paxos-bank history FILE` exports it beforehand.

        Brings back killed and paused nodes first, and responds when a majority of each cluster has confirmed.
        Without such majorities it answers 503, and changes nothing.

        With `forget_keys`, which needs an admin, the site then forgets all users' keys, and continues no
        earlier bulk request. An old key pays anew, until the restore of an earlier backup brings it back.

        With `start_over`, which needs an admin, a new bank without the added clusters replaces this one. The
        answer is 202, and the site then restarts; the new bank runs when `/api/health/ready/` answers 200.
        """
        options, actor = _options_of(request), actor_of(request)
        if options.forget_keys and not is_admin(request):
            raise Problem("forbidden", "forgetting all users' keys needs an admin; nothing was reset")
        if options.start_over is UNSET:
            forget = _forget_keys if options.forget_keys else None
            result = await actions.reset(actor, actions.scenario_of(request), forget)
            result += " All keys are forgotten." if forget else ""
            return Answer(schemas.ResetDone(result=result, incarnation=connections().incarnation))
        if not is_admin(request):
            raise Problem("forbidden", "starting over drops clusters, which needs an admin")
        if options.forget_keys:
            raise invalid("forget_keys", "cannot go with start_over; start over, then reset with forget_keys")
        new = await start_over(actor, options.start_over)
        result = f"The bank starts over as bank {new.bank} (incarnation {new.incarnation})."
        return Answer(
            schemas.ResetDone(result=result, incarnation=new.incarnation, bank=new.bank), status=202
        )


def _options_of(request: HttpRequest) -> schemas.ResetOptions:
    data = read_bytes(request)
    if b"start_over" in data or b"forget_keys" in data:
        return read_body(request, schemas.ResetOptions)
    if data.strip() not in (b"", b"{}"):
        raise invalid("body", "must be empty, or have start_over or forget_keys")
    return schemas.ResetOptions()


async def _forget_keys(incarnation: int) -> None:
    """Delete the Idempotency-Keys from before the reset that began ``incarnation``.

    A key that was used since the reset stays: it has paid in the present bank, and must not pay again.
    """
    since_reset = Q(incarnation__gte=incarnation, bank__in=(identity(), ""))
    # Otherwise the next payment could still be claimed for the incarnation that has ended.
    await (await gateway().client()).wait_for_incarnation(incarnation)
    try:
        await unstored().flush()
        await bulks.forget_keys(since_reset)
        # A restore skips the rows that it has merged before, but must bring forgotten keys back.
        await write(lambda: FormerOwner.objects.update(merged={}))
        # The hashes come last, since a key that expires meanwhile leaves one.
        for earlier in (Claim.objects.exclude(since_reset), SpentKey.objects.all()):
            after_pk: int | None = 0
            while after_pk is not None:
                after_pk = await write(_delete_portion, earlier, after_pk)
    except (StoreError, DatabaseError) as error:
        detail = (
            "the bank was reset, but the site's database failed before all keys were forgotten; ask again"
        )
        raise Problem("unconfirmed", detail) from error


def _delete_portion(rows: QuerySet[Any], after_pk: int) -> int | None:
    """Delete the next ``rows`` after a primary key. Returns the last one's, or None if none was left."""
    pks = list(rows.filter(pk__gt=after_pk).order_by("pk").values_list("pk", flat=True)[:KEYS_PER_WRITE])
    rows.model.objects.filter(pk__in=pks).delete()
    return pks[-1] if pks else None
