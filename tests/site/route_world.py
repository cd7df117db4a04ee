"""The environment for ``test_route_faults.py``: the site, its database, fake nodes and a fake bank.

It includes a client that retries a request only when that is allowed.
"""

import asyncio
import json
from http.cookies import SimpleCookie
from typing import Any, Final, NamedTuple
from urllib.parse import urlencode

from django.conf import settings
from django.core.files.base import ContentFile
from django.test.client import BOUNDARY, MULTIPART_CONTENT, encode_multipart
from django.urls import reverse

from tests.site.database_faults import DatabaseFaults
from tests.site.fake_bench import FakeBench
from tests.site.fakes import Answer, Site, until
from tests.site.route_faults import Bank, Machines, begin_process, end_process, kill_and_restart_site

OUTAGE_MAX_S: Final = 0.3
"""A database fault is healed after this time at the latest, because some responses wait for the database."""
PAYING_ROUTES: Final = ("api-transactions", "api-transaction-batch", "api-bulks")
PREPARED_ID: Final = "the id that the preparation gave"
"""A placeholder in URL arguments, for the id of the object that the test created beforehand."""


class RequestSpec(NamedTuple):
    """Describes a request to the REST API or to an HTML form.

    Attributes:
        name: the name of the URL pattern.
        body: the JSON body, or the fields of the form. In a field, ``{id}`` is the prepared id.
        args: the arguments of the URL pattern.
        method: the HTTP method. A form is always sent with POST.
        key: the prefix of the idempotency key, or "" to send no key.
    """

    name: str
    body: Any = None
    args: tuple[Any, ...] = ()
    method: str = "POST"
    key: str = ""


class Advice(NamedTuple):
    """An answer of a route that pays, with the balances at that moment."""

    body: Any
    balances: dict[int, int]


class World:
    """The site with its database, bank and nodes, and a client that sends requests to the site."""

    def __init__(self, site: Site, bank: Bank, database: DatabaseFaults, machines: Machines) -> None:
        self.site, self.bank, self.database, self.machines = site, bank, database, machines
        self.injector = bank.injector
        self.run_number = 0
        """Counts the calls of :meth:`begin`. It is part of each idempotency key, so runs share no key."""
        self.advice: list[Advice] = []
        """Every answer of a route that pays during :meth:`send_with_retries`."""
        self.uses = 0
        """The number of database reads and writes during the first attempt of :meth:`send_with_retries`."""

    async def begin(self) -> None:
        """Start a new run: empty the database, reset all accounts and nodes, and restart the site."""
        from bankweb import store

        self.run_number += 1
        self.database.heal()  # a run that fails a check leaves its fault behind
        await end_process(self.injector)
        await store.writer().write(_empty_tables, None)
        self.bank.balances = dict.fromkeys(range(1, 61), 10)
        self.bank.keyed.clear()
        self.machines.begin()
        FakeBench.opened, FakeBench.gate = [], None
        await begin_process(self.machines)

    async def durable_state(self) -> dict[str, Any]:
        """Return the state that survives a restart of the site: the bank, the nodes and the database."""
        from bankweb import store

        bank_and_nodes = {"money": dict(self.bank.balances), **self.machines.snapshot()}
        return {**bank_and_nodes, "benches": len(FakeBench.opened), **await store.read(_read_stored_state)}

    async def wait_for_idle_state(self) -> Any:
        """Wait until the site is idle, and return its in-memory state. Return None if it was killed."""
        from bankweb import tasks
        from bankweb.benchmarks.service import benchmarks
        from bankweb.lab.service import lab
        from bankweb.ledger.background.ambient import ambient
        from bankweb.ledger.files import bulks
        from bankweb.ledger.storage.unstored import unstored
        from bankweb.redistribution.moving.service import redistributions
        from bankweb.testsets.runs import runs

        def is_settled() -> bool:
            is_busy = FakeBench.gate is None and any(run.busy for run in runs().newest_first())
            is_cancelling = any(
                queue.running is not None and queue._cancelled for queue in (benchmarks(), lab())
            )
            is_idle = not (
                tasks._tasks or unstored() or redistributions().planning or is_busy or is_cancelling
            )
            is_idle = is_idle and not (bulks._runners or bulks._settlers)
            return is_idle or self.injector.site_killed.is_set()

        await until(is_settled, "the site is idle")
        if self.injector.site_killed.is_set():
            return None
        run_states = [(run.state, run.next_index, run.bank is not None) for run in runs().newest_first()]
        execution = redistributions().execution
        return run_states, ambient().switched_on, execution and execution.mover.state

    async def send_once(self, door: RequestSpec, prepared_id: Any) -> Answer | None:
        """Send one request. If the site is killed before it responds, restart it and return None."""
        url = reverse(door.name, args=[prepared_id if arg is PREPARED_ID else arg for arg in door.args])
        key = f"{door.key}{self.run_number}" if door.key else ""
        headers = {"Idempotency-Key": key} if key and url.startswith("/api/") else {}
        self.site.cookies.pop("messages", None)
        if isinstance(door.body, bytes):
            request_coroutine = self.site.request(door.method, url, door.body, {"content-type": "text/plain"})
        elif url.startswith("/api/"):
            body = b"" if door.body is None else json.dumps(door.body).encode()
            headers |= {"content-type": "application/json"}
            request_coroutine = self.site.request(door.method, url, body, headers)
        else:
            fields = {
                **{name: str(value).format(id=prepared_id) for name, value in (door.body or {}).items()},
                "key": key,
                "csrfmiddlewaretoken": self.site.cookies[settings.CSRF_COOKIE_NAME],
            }
            body, content_type = urlencode(fields).encode(), "application/x-www-form-urlencoded"
            for name in fields.keys() & {"file", "trace"}:
                fields[name] = ContentFile(fields[name], "transfers.csv")
                body, content_type = encode_multipart(BOUNDARY, fields), MULTIPART_CONTENT
            request_coroutine = self.site.request(
                "POST", url, body, {"content-type": content_type}, token=None
            )
        self.injector.has_pending_request = True
        request_task = asyncio.create_task(request_coroutine)
        kill_task = asyncio.create_task(self.injector.site_killed.wait())
        heal_timer = asyncio.get_running_loop().call_later(OUTAGE_MAX_S, self.database.heal)
        await asyncio.wait((request_task, kill_task), return_when=asyncio.FIRST_COMPLETED)
        heal_timer.cancel()
        self.injector.has_pending_request = False
        if self.injector.site_killed.is_set():
            await kill_and_restart_site(self.injector, self.machines)
            return None
        kill_task.cancel()
        return await request_task

    async def send_with_retries(self, door: RequestSpec, prepared_id: Any) -> Answer | None:
        """Send a request, retry it as a well-behaved client would, and return the final response.

        The client retries after a server error, a redirect to the sign-in page, or a refusal that differs
        from the previous one. If the site is killed, the client retries only a request that has an
        idempotency key. For other requests, the result is then None.
        """
        self.uses, self.advice, previous_refusal = 0, [], ""
        for _ in range(20):
            nodes_before = self.machines.snapshot()
            answer = await self.send_once(door, prepared_id)
            if answer is not None and answer.status == 503:
                assert self.machines.snapshot() == nodes_before, "503 says that nothing was done"
            if answer is not None and answer.status == 504:
                # Without its database, a reset can neither forget the keys nor get an id in the action log.
                says_it = answer.json["detail"].startswith("the bank was reset, but")
                assert "id" in answer.json or says_it, "504 names what may have been done"
            if answer is not None and door.name in PAYING_ROUTES:
                self.advice.append(Advice(answer.json, dict(self.bank.balances)))
            self.uses = self.uses or len(self.database.uses)
            self.database.heal()
            self.machines.connect()
            if answer is None:
                if not door.key:
                    return None
            elif (
                answer.status < 500
                and not redirects_to_sign_in(answer)
                and not answer.headers.get("location", "").startswith("/accounts/?")  # the form, to ask again
                and refusal_reason(answer) in ("", previous_refusal)
            ):
                return answer
            else:
                previous_refusal = refusal_reason(answer)
        raise AssertionError(f"no final response after 20 attempts: {answer and answer.text}")

    async def transfer_outcomes(self, answer: Answer) -> list[str]:
        """Return the outcome of each transfer in a response. Unknown outcomes are looked up by id."""
        location = answer.headers.get("location", "")
        if "/bulk/" in location:
            return (await self.site.get(f"/api{location.removeprefix('/api')}")).json["statuses"]
        if answer.status == 200 and "statuses" in answer.json:
            return answer.json["statuses"]
        if location and answer.status == 302:
            transfers = [{"id": answer.headers["location"].partition("tx=")[2], "outcome": "unknown"}]
        else:
            transfers = answer.json.get("results", [answer.json])
        outcomes = []
        for transfer in transfers:
            outcome = transfer["outcome"]
            for _ in range(20):
                if outcome != "unknown":
                    break
                lookup = await self.site.get(f"/api/transactions/{transfer['id']}/")
                outcome = lookup.json["outcome"] if lookup.status == 200 else f"{lookup.status}"
            outcomes.append(outcome)
        return outcomes


def redirects_to_sign_in(answer: Answer) -> bool:
    """Whether the site failed to identify the user, and so redirects to the sign-in page."""
    return answer.headers.get("location", "").startswith("/sign-in/")


def refusal_reason(answer: Answer) -> str:
    """Return the reason that a response gives for refusing the request, or "" if the request succeeded.

    An HTML page may give its reason as a flash message. That counts too, since a user would then try again.
    """
    from django.contrib.messages.storage.cookie import CookieStorage

    if answer.status >= 400:
        return f"{answer.status} {answer.json['detail'] if 'json' in answer.headers['content-type'] else ''}"
    cookies = SimpleCookie("; ".join(answer.cookies))
    if "messages" not in cookies or not cookies["messages"].value:
        return ""
    flash_messages = CookieStorage(None)._decode(cookies["messages"].value)  # type: ignore[arg-type]
    return "; ".join(str(message) for message in flash_messages if message.level_tag == "error")


def _empty_tables(calls: list[None]) -> list[None]:
    """A write handler that empties the site's tables. Django's tables stay, so users remain signed in."""
    from django.apps import apps
    from django.db import connection

    with connection.cursor() as cursor:
        for model in apps.get_models():
            if model.__module__.startswith("bankweb."):
                cursor.execute(f"DELETE FROM {connection.ops.quote_name(model._meta.db_table)}")
    return [None] * len(calls)


def _read_stored_state() -> dict[str, Any]:
    """Read the jobs, the on/off settings and the action log's results (by command) from the database."""
    from bankweb.benchmarks.models import Benchmark
    from bankweb.identity.models import Action
    from bankweb.lab.models import Verdict
    from bankweb.ledger.models import Bulk, Switch
    from bankweb.redistribution.models import Drain, Redistribution, Trigger

    log: dict[str, list[str]] = {}
    for command, result in Action.objects.order_by("id").values_list("command", "result"):
        log.setdefault(command, []).append(result)
    started_statuses = (
        Redistribution.objects.exclude(started=None).order_by("id").values_list("status", flat=True)
    )
    return {
        "log": log,
        "switches": dict(Switch.objects.values_list("name", "on")),
        "dropped": Bulk.objects.filter(is_dropped=True).exists(),
        "automatic": any(Trigger.objects.values_list("on", flat=True)),
        "drains": list(Drain.objects.values_list("cluster", flat=True)),
        "plans": Redistribution.objects.exists(),
        "redistributions": [
            status if status in ("paused", "aborted") else "begun" for status in started_statuses
        ],
        "jobs": [
            list(model.objects.order_by("id").values_list("status", flat=True))
            for model in (Benchmark, Verdict)
        ],
    }
