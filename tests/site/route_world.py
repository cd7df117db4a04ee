"""The site among all that it changes, and a client that does what the answers permit."""

from __future__ import annotations

import asyncio
import json
from http.cookies import SimpleCookie
from typing import Any, Final, NamedTuple
from urllib.parse import urlencode

from django.conf import settings
from django.urls import reverse

from tests.site.database_faults import DatabaseFaults
from tests.site.fake_bench import FakeBench
from tests.site.fakes import Answer, Site, until
from tests.site.route_faults import Bank, Machines, begin_process, end_process, next_process

OUTAGE_S: Final = 0.3
"""The database works again after so long at the latest: some answers wait for that."""
ID: Final = "the id that the preparation gave"


class Door(NamedTuple):
    """A way to ask for something: the name of a URL, and the JSON or the fields of the form."""

    name: str
    body: Any = None
    args: tuple[Any, ...] = ()
    method: str = "POST"
    key: str = ""


class World:
    """The site, what is around it, and a client."""

    def __init__(self, site: Site, bank: Bank, database: DatabaseFaults, machines: Machines) -> None:
        self.site, self.bank, self.database, self.machines = site, bank, database, machines
        self.outside = bank.outside
        self.number = 0
        """Of worlds that have begun: no key is used in two of them."""
        self.uses = 0
        """Of the database by the first request of :meth:`obey`."""

    async def begin(self) -> None:
        """An empty database, all accounts and nodes as they were, and a new process of the site."""
        from bankweb import store

        self.number += 1
        await end_process(self.outside)
        await store.writer().write(_emptied, None)
        self.bank.balances = dict.fromkeys(self.bank.balances, 10)
        self.machines.begin()
        FakeBench.opened, FakeBench.gate = [], None
        await begin_process(self.machines)

    async def seen(self) -> dict[str, Any]:
        """What there is outside of the site's memory."""
        from bankweb import store

        about = {"money": dict(self.bank.balances), **self.machines.seen()}
        return {**about, "benches": len(FakeBench.opened), **await store.read(_stored)}

    async def memory(self) -> Any:
        """What the process itself shows once it is at rest; None if it has ended."""
        from bankweb import tasks
        from bankweb.benchmarks.service import benchmarks
        from bankweb.lab.service import lab
        from bankweb.ledger.ambient import ambient
        from bankweb.ledger.unstored import unstored
        from bankweb.redistribution.service import redistributions
        from bankweb.testsets.runs import runs

        def is_settled() -> bool:
            is_busy = FakeBench.gate is None and any(run.busy for run in runs().newest_first())
            is_ending = any(each.running is not None and each._cancelled for each in (benchmarks(), lab()))
            is_at_rest = not (
                tasks._tasks or unstored() or redistributions().planning or is_busy or is_ending
            )
            return is_at_rest or self.outside.died.is_set()

        await until(is_settled, "the site is at rest")
        if self.outside.died.is_set():
            return None
        shown = [(run.state, run.next_index, run.bank is not None) for run in runs().newest_first()]
        carrying = redistributions().execution
        return shown, ambient().switched_on, carrying and carrying.mover.state

    async def ask(self, door: Door, found: Any) -> Answer | None:
        """One request; None when the process ended before its answer."""
        address = reverse(door.name, args=[found if each is ID else each for each in door.args])
        key = f"{door.key}{self.number}" if door.key else ""
        headers = {"Idempotency-Key": key} if key and address.startswith("/api/") else {}
        self.site.cookies.pop("messages", None)
        if address.startswith("/api/"):
            body = b"" if door.body is None else json.dumps(door.body).encode()
            headers |= {"content-type": "application/json"}
            asked = self.site.request(door.method, address, body, headers)
        else:
            fields = {
                **(door.body or {}),
                "key": key,
                "csrfmiddlewaretoken": self.site.cookies[settings.CSRF_COOKIE_NAME],
            }
            headers = {"content-type": "application/x-www-form-urlencoded"}
            asked = self.site.request("POST", address, urlencode(fields).encode(), headers, token=None)
        self.outside.is_asked = True
        request = asyncio.create_task(asked)
        death = asyncio.create_task(self.outside.died.wait())
        outage = asyncio.get_running_loop().call_later(OUTAGE_S, self.database.heal)
        await asyncio.wait((request, death), return_when=asyncio.FIRST_COMPLETED)
        outage.cancel()
        self.outside.is_asked = False
        if self.outside.died.is_set():
            await next_process(self.outside, self.machines)
            return None
        death.cancel()
        return await request

    async def obey(self, door: Door, found: Any) -> Answer | None:
        """Ask, and do what the answers permit, until there is a last one."""
        self.uses, told = 0, ""
        for _ in range(20):
            answer = await self.ask(door, found)
            self.uses = self.uses or len(self.database.uses)
            self.database.heal()
            self.machines.connect()
            if answer is None:
                if not door.key:
                    return None
            elif answer.status < 500 and not is_sign_in(answer) and refusal(answer) in ("", told):
                return answer
            else:
                told = refusal(answer)
        raise AssertionError(f"no end of it: {answer and answer.text}")

    async def ended(self, answer: Answer) -> list[str]:
        """How the transfers that an answer speaks of ended, once their ids were followed."""
        if "location" in answer.headers and answer.status == 302:
            told = [{"id": answer.headers["location"].partition("tx=")[2], "outcome": "unknown"}]
        else:
            told = answer.json.get("results", [answer.json])
        ended = []
        for one in told:
            outcome = one["outcome"]
            for _ in range(20):
                if outcome != "unknown":
                    break
                found = await self.site.get(f"/api/transactions/{one['id']}/")
                outcome = found.json["outcome"] if found.status == 200 else f"{found.status}"
            ended.append(outcome)
        return ended


def is_sign_in(answer: Answer) -> bool:
    """Whether a page could not see who asks."""
    return answer.headers.get("location", "").startswith("/sign-in/")


def refusal(answer: Answer) -> str:
    """Why it was not done, as the client is told; "" if it was. People try again what a page refuses."""
    from django.contrib.messages.storage.cookie import CookieStorage

    if answer.status >= 400:
        return f"{answer.status} {answer.json['detail'] if 'json' in answer.headers['content-type'] else ''}"
    cookies = SimpleCookie("; ".join(answer.cookies))
    if "messages" not in cookies or not cookies["messages"].value:
        return ""
    found = CookieStorage(None)._decode(cookies["messages"].value)  # type: ignore[arg-type]
    return "; ".join(str(one) for one in found if one.level_tag == "error")


def _emptied(calls: list[None]) -> list[None]:
    """Forget all that the site has stored, but for who is signed in."""
    from django.apps import apps
    from django.db import connection

    with connection.cursor() as cursor:
        for model in apps.get_models():
            if model.__module__.startswith("bankweb."):
                cursor.execute(f"DELETE FROM {connection.ops.quote_name(model._meta.db_table)}")
    return [None] * len(calls)


def _stored() -> dict[str, Any]:
    """Jobs and switches as the site's database has them, and the results in the action log by command."""
    from bankweb.benchmarks.models import Benchmark
    from bankweb.identity.models import Action
    from bankweb.lab.models import Verdict
    from bankweb.ledger.models import Switch
    from bankweb.redistribution.models import Redistribution, Trigger

    log: dict[str, list[str]] = {}
    for command, result in Action.objects.order_by("id").values_list("command", "result"):
        log.setdefault(command, []).append(result)
    begun = Redistribution.objects.exclude(started=None).order_by("id").values_list("status", flat=True)
    return {
        "log": log,
        "switches": dict(Switch.objects.values_list("name", "on")),
        "automatic": any(Trigger.objects.values_list("on", flat=True)),
        "plans": Redistribution.objects.exists(),
        "redistributions": [status if status in ("paused", "aborted") else "begun" for status in begun],
        "jobs": [
            list(m.objects.order_by("id").values_list("status", flat=True)) for m in (Benchmark, Verdict)
        ],
    }
