"""The record of loaded files that a site keeps, as the shell reads and extends it over REST."""

from __future__ import annotations

import asyncio
import secrets
import time
from http import HTTPStatus
from typing import Any, Final

from consensus.cli.shell.backend import OVERTAKEN, RESTORED, BackendError, Request
from consensus.client.errors import UnreachableError
from consensus.client.loaded_files import NOT_RUN, Columns, Part
from consensus.client.rest import RestApi
from consensus.client.results import STATUS_NAMES, UNKNOWN, BulkResult

PATIENCE_S: Final = 30.0
"""How long a request may make no progress. The site answers after 20 s that one is still running."""
POLL_S: Final = 0.25
_CODES: Final = {name: code for code, name in STATUS_NAMES.items()}


class SiteRecord:
    def __init__(self, api: RestApi, request: Request, name: str, touched: set[int]) -> None:
        """The accounts of each part are added to ``touched``."""
        self._api, self._request, self._touched = api, request, touched
        self._next: dict[str, Any] = {"name": name.encode(errors="replace").decode()[:100]}

    async def open(self, file: str, size: int) -> list[str]:
        body = await self._read(file, size)
        self._next |= {"file": file, "number": body["next_number"], "incarnation": body["incarnation"]}
        return list(body["statuses"])

    async def look_up(self, file: str, size: int) -> list[str]:
        return list((await self._read(file, size))["statuses"])

    async def _read(self, file: str, size: int) -> dict[str, Any]:
        """Waits for a part that is running, as that of a killed shell is."""
        until_s = time.monotonic() + PATIENCE_S
        while True:
            body = await self._request("GET", f"transactions/loaded/{file}/?size={size}")
            if not body["is_running"] or time.monotonic() > until_s:
                return body
            await asyncio.sleep(POLL_S)

    async def pay(self, columns: Columns, part: Part) -> BulkResult:
        self._touched.update(*columns[:2])
        body: dict[str, Any] = dict(zip(("senders", "receivers", "amounts"), columns, strict=True))
        body["part"] = {**self._next, "rows": part.rows, "renews": part.renews, "is_again": part.is_again}
        self._next["number"] += 1
        headers = {"Idempotency-Key": secrets.token_hex(16)}
        until_s, counts, may_have_run = time.monotonic() + PATIENCE_S, None, False
        while True:
            try:
                status, answer = await self._api.ask(
                    "POST", "transactions/bulk/", body, headers, timeout_s=PATIENCE_S
                )
            except UnreachableError as error:
                detail = str(error)
                may_have_run |= not isinstance(error.__cause__, ConnectionRefusedError)
            else:
                detail = answer.get("detail") or "the site has not told the outcome"
                if answer.get("retry") == "no":
                    return self._result(status, answer, len(part.rows), may_have_run=may_have_run)
                may_have_run = True
                if answer.get("counts", counts) != counts:
                    until_s, counts = time.monotonic() + PATIENCE_S, answer["counts"]
            if time.monotonic() > until_s:
                return _unanswered(len(part.rows), "no_answer", detail, may_have_run=may_have_run)
            await asyncio.sleep(POLL_S)

    def _result(self, status: int, answer: dict[str, Any], size: int, *, may_have_run: bool) -> BulkResult:
        if status == HTTPStatus.UNPROCESSABLE_ENTITY:
            return _unanswered(size, OVERTAKEN, "another load is paying this file", may_have_run=True)
        if "statuses" not in answer:
            if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
                raise BackendError(answer["detail"])
            return _unanswered(size, answer["code"], answer["detail"], may_have_run=may_have_run)
        codes = bytes(_CODES[NOT_RUN if each == "undone" else each] for each in answer["statuses"])
        began_in = self._next["incarnation"] = self._next["incarnation"] or answer["incarnation"]
        if answer["reason"] == RESTORED or answer["incarnation"] != began_in:
            return BulkResult(codes, RESTORED, "the bank was reset or restored meanwhile")
        return BulkResult(codes, answer["reason"], answer["detail"] or "")


def _unanswered(size: int, reason: str, detail: str, *, may_have_run: bool) -> BulkResult:
    return BulkResult(bytes([_CODES[UNKNOWN if may_have_run else NOT_RUN]]) * size, reason, detail)
