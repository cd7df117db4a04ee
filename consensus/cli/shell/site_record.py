"""The record of loaded files that a site keeps, as the shell reads and extends it over REST."""

import asyncio
import math
import secrets
import time
from http import HTTPStatus
from typing import Any, Final

from consensus.cli.shell.backend import OVERTAKEN, RESTORED, BackendError, OvertakenError, Request
from consensus.client.errors import UnreachableError
from consensus.client.loaded_files import NOT_RUN, UNDONE, Columns, Overlap
from consensus.client.rest import (
    BULK_TIMEOUT_S,
    STILL_SENDING,
    Answer,
    RestApi,
    cause_of,
    is_result,
    may_have_paid,
)
from consensus.client.results import KEY_REUSED, STATUS_NAMES, UNKNOWN, BulkResult

POLL_S: Final = 0.25
_RIVAL: Final = "another load or request has begun to pay transfers of this file"
_CODES: Final = {name: code for code, name in STATUS_NAMES.items()}


class SiteRecord:
    def __init__(self, api: RestApi, request: Request, name: str, touched: set[int]) -> None:
        """Access the site's record for one ``load`` of the file ``name``.

        The accounts of each bulk that this object pays are added to the set ``touched``.
        """
        self._api, self._request, self._touched = api, request, touched
        self._next: dict[str, Any] = {"name": name.encode(errors="replace").decode()[:100]}
        self._renewed: set[int] = set()

    async def open(self, file: str, size: int) -> list[str]:
        body = await self._read(file, size)
        self._next |= {"file": file, "number": body["next_number"]}
        self._next |= {name: body[name] for name in ("incarnation", "last_start")}
        self._renewed = set(body["renewed"])
        return list(body["statuses"])

    async def overlaps(self, columns: Columns, rows: list[int]) -> list[Overlap]:
        body = dict(zip(("senders", "receivers", "amounts"), columns, strict=True))
        query = "?renewed=true" if self._renewed.issuperset(rows) else ""
        answer = await self._request("POST", f"transactions/loaded/{self._next['file']}/{query}", body)
        return [Overlap(**each) for each in answer["results"]]

    async def _read(self, file: str, size: int) -> dict[str, Any]:
        """Fetch the site's record of which rows of ``file`` are paid. If a bulk of it still runs, wait first.

        That can happen if the shell that sent the bulk was killed.
        """
        until_s = time.monotonic() + BULK_TIMEOUT_S
        while True:
            body = await self._request("GET", f"transactions/loaded/{file}/?size={size}")
            if not body["is_running"] or time.monotonic() > until_s:
                return body
            await asyncio.sleep(POLL_S)

    def _take_place(self, rows: list[int], renews: list[int]) -> dict[str, Any]:
        place = {**self._next, "rows": rows, "renews": renews}
        self._next["number"] += 1
        return place

    async def renew(self, rows: list[int]) -> None:
        path = f"transactions/loaded/{self._next['file']}/renewals/"
        try:
            answer = await self._api.ask("POST", path, self._take_place([], rows), timeout_s=BULK_TIMEOUT_S)
        except UnreachableError as error:
            raise BackendError(str(error)) from error
        if answer.body.get("code") == KEY_REUSED:
            raise OvertakenError(_RIVAL)
        if answer.status != HTTPStatus.OK:
            raise BackendError(cause_of(answer))

    async def pay(self, columns: Columns, rows: list[int]) -> BulkResult:
        self._touched.update(*columns[:2])
        place = self._take_place(rows, [])
        replies = await self._api.post_bulk(secrets.token_hex(16), columns, math.inf, part=place)
        last = replies[-1]
        if is_result(last) and last.body["state"] != "running":
            return self._result(last.body)
        if isinstance(last, Answer) and last.body.get("code") == KEY_REUSED:
            return _alike(UNKNOWN, rows, OVERTAKEN, _RIVAL)
        detail = STILL_SENDING if is_result(last) else cause_of(last)
        return _alike(UNKNOWN if may_have_paid(replies) else NOT_RUN, rows, "no_answer", detail)

    def _result(self, answer: dict[str, Any]) -> BulkResult:
        codes = bytes(_CODES[NOT_RUN if each == UNDONE else each] for each in answer["statuses"])
        began_in = self._next["incarnation"] = self._next["incarnation"] or answer["incarnation"]
        if answer["reason"] == RESTORED or answer["incarnation"] != began_in:
            return BulkResult(codes, RESTORED, "the bank was reset or restored meanwhile")
        return BulkResult(codes, answer["reason"], answer["detail"] or "")


def _alike(status: str, rows: list[int], reason: str, detail: str) -> BulkResult:
    return BulkResult(bytes([_CODES[status]]) * len(rows), reason, detail)
