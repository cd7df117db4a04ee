"""Every path that pays. A caller has one request, and sends the same again each time that it is called."""

import asyncio
import csv
import io
import re
import secrets
import time
import zlib
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any

import msgspec
import requests
from rich.console import Console

from consensus.cli.shell.commands import Shell
from consensus.cli.shell.rest import SiteBackend
from consensus.client import IncompleteError, TransactionError, UnreachableError, connect
from tests.process.once.stage import Visitor

PAID, UNPAID, UNKNOWN = "paid", "unpaid", "unknown"
NO_ANSWER = "no answer"
"""Tells as little as ``unknown``, but the manual says to repeat the request."""
AMOUNT = 3


def meaning(outcome: str) -> str:
    unpaid = dict.fromkeys(("aborted", "refused", "not_run", "undone"), UNPAID)
    return {"committed": PAID, "unknown": UNKNOWN, **unpaid}[outcome]


class Caller(ABC):
    def __init__(self, sender: int, receiver: int, folder: Path) -> None:
        self.sender, self.receiver, self.folder = sender, receiver, folder
        self.transfer = {"sender": sender, "receiver": receiver, "amount": AMOUNT}
        self.columns = {f"{name}s": [value] for name, value in self.transfer.items()}
        self.table = f"from,to,amount\n{sender},{receiver},{AMOUNT}\n"
        self.key = secrets.token_hex(8)

    def call(self, visitor: Visitor) -> str:
        """What the user learns of the payment."""
        try:
            return self.pay(visitor)
        except requests.ConnectionError, UnreachableError:
            return NO_ANSWER

    @abstractmethod
    def pay(self, visitor: Visitor) -> str: ...


class Form(Caller):
    def pay(self, visitor: Visitor) -> str:
        answer = visitor.form("/transactions/", **self.transfer, key=self.key)
        if answer.status_code == 422:
            return NO_ANSWER if "data-open" in answer.text else UNKNOWN
        tx = re.findall(r"tx=([^&]+)", answer.headers["Location"])[0]
        shown = visitor.page(f"/api/transactions/{tx}/").json()
        if shown["retry"] == "same_key":
            return NO_ANSWER
        return UNPAID if shown["undone"] else meaning(shown["outcome"])


class Upload(Caller):
    """Uploads the file and presses the main button, but never "Pay anyway"."""

    def pay(self, visitor: Visitor) -> str:
        upload = visitor.form("/transactions/bulk/", {"file": ("pay.csv", self.table)}, key=self.key)
        if upload.status_code == 422:
            return UNKNOWN
        path = upload.headers["Location"]
        page = visitor.page(path).text
        if "anyway</button>" in page:
            return UNKNOWN
        visitor.form(path, **dict(re.findall(r'name="(shown_in|seen)" value="(\w+)"', page)))
        if re.search('data-state="(running|draft)"', visitor.page(path).text):
            return NO_ANSWER
        [row] = csv.DictReader(io.StringIO(visitor.page(f"{path}?format=csv").text))
        return NO_ANSWER if row["status"] == "unknown" else meaning(row["status"])


class OverRest(Caller):
    def told(self, answer: dict[str, Any], outcome: str | None) -> str:
        if outcome in (None, "unknown"):
            return NO_ANSWER if answer.get("retry", "same_key") == "same_key" else UNKNOWN
        return meaning(outcome)


class Single(OverRest):
    def pay(self, visitor: Visitor) -> str:
        answer = visitor.rest("transactions/", self.transfer, self.key).json()
        return self.told(answer, answer.get("outcome"))


class Batch(OverRest):
    def pay(self, visitor: Visitor) -> str:
        answer = visitor.rest("transactions/batch/", [self.transfer], self.key).json()
        return self.told(answer, answer.get("results", [{}])[0].get("outcome"))


class Bulk(OverRest):
    def pay(self, visitor: Visitor) -> str:
        answer = visitor.rest("transactions/bulk/", self.columns, self.key).json()
        if answer.get("id") and "statuses" not in answer:  # it cannot continue
            answer = visitor.page(f"/api/transactions/bulk/{answer['id']}/").json()
        return self.told(answer, answer.get("statuses", [None])[0])


class Transfer(Caller):
    """The client by URL. Each call is that of a new program, which has only the saved id."""

    id = ""

    def pay(self, visitor: Visitor) -> str:
        with connect(visitor.url, token=visitor.token) as bank:
            self.id = self.id or str(bank.new_tx_id())
            try:
                result = bank.transfer(self.sender, self.receiver, AMOUNT, tx_id=self.id)
            except TransactionError as error:
                return NO_ANSWER if "resolve(" in str(error) else meaning(error.result.outcome)
        return meaning(result.outcome)


class TransferMany(Caller):
    """The client by URL, which resumes from the progress that it has saved."""

    progress: bytes | None = None

    def pay(self, visitor: Visitor) -> str:
        def save(progress: bytes) -> None:
            self.progress = progress

        with connect(visitor.url, token=visitor.token) as bank:
            try:
                result = bank.transfer_many(*self.columns.values(), save=save, resume=self.progress)
            except IncompleteError as error:
                result = error.result
                if "resume=" in str(error) and result.statuses == ["unknown"]:
                    return NO_ANSWER
        return meaning(result.statuses[0])


class FormerTransferMany(TransferMany):
    """Its progress is as release 0.10 wrote it, without a scope."""

    def __init__(self, sender: int, receiver: int, folder: Path) -> None:
        super().__init__(sender, receiver, folder)
        checksum = zlib.crc32(msgspec.msgpack.encode(list(self.columns.values())))
        self.progress = msgspec.msgpack.encode((self.key, time.time(), checksum, 0))


def typed(visitor: Visitor, line: str) -> str:
    """What a new shell prints."""
    output = io.StringIO()
    asyncio.run(Shell(SiteBackend(visitor.url, visitor.token), Console(file=output, width=999)).execute(line))
    return output.getvalue()


class Send(Caller):
    """Repeats with the id that an unknown outcome has printed."""

    id = ""

    def pay(self, visitor: Visitor) -> str:
        output = typed(visitor, f"send {self.sender} {self.receiver} {AMOUNT} {self.id}")
        self.id = self.id or "".join(re.findall(r"id (\S+)", output))
        if output.startswith("unknown") and not re.search(
            "of another user|its answer is gone|lost keys", output
        ):
            return NO_ANSWER
        return meaning(output.split()[0])


class Load(Caller):
    def pay(self, visitor: Visitor) -> str:
        file = self.folder / f"{self.key}.csv"
        file.write_text(self.table)
        output = typed(visitor, f"load {file}")
        if "1 of 1 committed" in output or "has already paid" in output:
            return PAID
        if "0 of 1 committed" in output:
            return NO_ANSWER if "1 unknown" in output else UNPAID
        assert "error:" in output, output
        return UNKNOWN


CALLERS = (Form, Single, Batch, Bulk, Upload, Transfer, TransferMany, FormerTransferMany, Send, Load)
