"""Every way to pay. Each payer does what the manual says, and believes what it is told.

``send`` is the first attempt. ``ask`` follows up, which may pay what is still open, and returns a status for
each transfer. Both block.
"""

import csv
import io
import re
import secrets
from abc import ABC, abstractmethod
from contextlib import suppress
from typing import Any

import requests

from consensus.client import (
    AbortedError,
    IncompleteError,
    OutcomeUnknownError,
    RefusedError,
    TransactionError,
)
from tests.process.table.world import World

PAID, UNPAID, UNKNOWN = "committed", "unpaid", "unknown"


class Payer(ABC):
    routes: tuple[tuple[int, int], ...] = ((1, 2),)
    """The clusters of each transfer. No two transfers share an account."""

    def __init__(self, world: World, moment: str) -> None:
        self.world, self.moment = world, moment
        self.transfers = [
            (world.new_account(home), world.new_account(to), 1 + row)
            for row, (home, to) in enumerate(self.routes)
        ]
        self.columns = [list(column) for column in zip(*self.transfers, strict=True)]
        self.key = secrets.token_hex(8)
        self.restores_before = world.restores

    def __repr__(self) -> str:
        return f"{type(self).__name__} {self.moment} {self.transfers}"

    def send(self) -> None:
        with suppress(requests.ConnectionError):  # the site was killed
            self.ask()

    @abstractmethod
    def ask(self) -> list[str]: ...


def status_of(transaction: dict[str, Any]) -> str:
    if transaction["outcome"] == UNKNOWN or transaction.get("undone", False) is None:
        return UNKNOWN
    return PAID if transaction["outcome"] == PAID and not transaction.get("undone") else UNPAID


# --- single transfers and batches ----------------------------------------------------------------


class SingleByFolder(Payer):
    status = UNKNOWN

    def send(self) -> None:
        self.id = self.world.by_folder.new_tx_id()
        with suppress(OutcomeUnknownError):
            try:
                self.status = self.world.by_folder.transfer(*self.transfers[0], tx_id=self.id).outcome
            except AbortedError, RefusedError:
                self.status = UNPAID

    def ask(self) -> list[str]:
        try:
            status = status_of(self.world.by_folder.resolve(self.id, payer=self.transfers[0][0]).to_json())
        except OutcomeUnknownError as error:
            # A bank forgets only an outcome that it has told to the client that sent the transfer.
            return [self.status if error.result.reason == "session_expired" else UNKNOWN]
        if self.status == UNKNOWN:
            self.status = status
        return [status]


class SingleByUrl(Payer):
    def send(self) -> None:
        self.id = self.world.by_url.new_tx_id()
        with suppress(TransactionError):
            self.world.by_url.transfer(*self.transfers[0], tx_id=self.id)

    def ask(self) -> list[str]:
        try:
            return [status_of(self.world.by_url.resolve(self.id).to_json())]
        except OutcomeUnknownError:
            return [UNKNOWN]


class OverRest(Payer):
    """Takes a 503 at its word: if that is the first answer, it never asks again."""

    was_refused = False

    @abstractmethod
    def post(self) -> requests.Response: ...

    @abstractmethod
    def statuses(self, answer: requests.Response) -> list[str]: ...

    def send(self) -> None:
        with suppress(requests.ConnectionError):
            self.was_refused = self.post().status_code == 503

    def ask(self) -> list[str]:
        return [UNPAID] * len(self.transfers) if self.was_refused else self.statuses(self.post())

    def looked_up(self, results: list[dict[str, Any]]) -> list[str]:
        """The repeated request and the lookup by id must agree."""
        lookups = [self.world.rest("GET", f"transactions/{result['id']}/") for result in results]
        return [
            status_of(result) if lookup.ok and status_of(lookup.json()) == status_of(result) else UNKNOWN
            for result, lookup in zip(results, lookups, strict=True)
        ]


class SingleOverRest(OverRest):
    def post(self) -> requests.Response:
        body = dict(zip(("sender", "receiver", "amount"), self.transfers[0], strict=True))
        return self.world.rest("POST", "transactions/", self.key, json=body)

    def statuses(self, answer: requests.Response) -> list[str]:
        return self.looked_up([answer.json()]) if answer.ok else [UNKNOWN]


class BatchOverRest(OverRest):
    routes = ((1, 2), (1, 1))

    def post(self) -> requests.Response:
        body = [dict(zip(("sender", "receiver", "amount"), row, strict=True)) for row in self.transfers]
        return self.world.rest("POST", "transactions/batch/", self.key, json=body)

    def statuses(self, answer: requests.Response) -> list[str]:
        return self.looked_up(answer.json()["results"]) if answer.ok else [UNKNOWN] * len(self.transfers)


class SingleOnThePage(Payer):
    def ask(self) -> list[str]:
        sender, receiver, amount = self.transfers[0]
        answer = self.world.form(
            "/transactions/", sender=sender, receiver=receiver, amount=amount, key=self.key
        )
        tx = answer.headers.get("Location", "").partition("tx=")[2]
        lookup = self.world.rest("GET", f"transactions/{tx}/") if tx else None
        return [status_of(lookup.json()) if lookup else UNKNOWN]


# --- bulks ---------------------------------------------------------------------------------------


class InBulk(Payer):
    routes = ((1, 2), (3, 3), (2, 2), (1, 1))
    """The first and the last share a bulk, which waits for cluster 2 while the others are paid."""


class BulkByFolder(InBulk):
    progress = None

    def client(self) -> Any:
        return self.world.by_folder

    def ask(self) -> list[str]:
        try:
            result = self.client().transfer_many(*self.columns, resume=self.progress)
        except IncompleteError as error:
            result = error.result
        self.progress = result.progress
        return result.statuses


class BulkByUrl(BulkByFolder):
    def client(self) -> Any:
        return self.world.by_url


class BulkOverRest(InBulk, OverRest):
    def post(self) -> requests.Response:
        body = dict(zip(("senders", "receivers", "amounts"), self.columns, strict=True))
        return self.world.rest("POST", "transactions/bulk/", self.key, json=body)

    def statuses(self, answer: requests.Response) -> list[str]:
        if answer.status_code == 409:
            path = next(word for word in answer.json()["detail"].split() if word.startswith("/api/"))
            answer = self.world.rest("GET", path.removeprefix("/api/"))
        if not answer.ok or answer.json()["state"] == "running":
            return [UNKNOWN] * len(self.transfers)
        return answer.json()["statuses"]


class BulkOnThePage(InBulk):
    page = ""

    def ask(self) -> list[str]:
        if not self.page:
            text = "".join(f"{sender},{receiver},{amount}\n" for sender, receiver, amount in self.transfers)
            upload = self.world.form("/transactions/bulk/", {"file": ("pay.csv", text)}, key=self.key)
            self.page = upload.headers["Location"]
        shown_in = re.search(r'name="shown_in" value="(\d+)"', self.world.page(self.page).text)
        self.world.form(self.page, shown_in=shown_in and shown_in[1])  # Pay, or Send the rest
        page, table = self.world.page(self.page), self.world.page(f"{self.page}?format=csv")
        if {page.status_code, table.status_code} != {200} or re.search(
            'data-state="(running|draft)"', page.text
        ):
            return [UNKNOWN] * len(self.transfers)
        return [row["status"] for row in csv.DictReader(io.StringIO(table.text))]


PAYERS = (
    SingleByFolder, SingleByUrl, SingleOverRest, SingleOnThePage, BatchOverRest,
    BulkByFolder, BulkByUrl, BulkOverRest, BulkOnThePage,
)  # fmt: skip
