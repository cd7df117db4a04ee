"""Records what the shell's ``load`` has paid on a private bank, which ends together with the shell."""

from dataclasses import dataclass

from consensus.cli.shell.backend import RESTORED
from consensus.client.bank import BankClient
from consensus.client.loaded_files import Columns, Comparison, Overlap, Part, statuses_of
from consensus.client.results import BulkResult
from consensus.client.seen_versions import SeenVersions
from consensus.files.marks import MAY_BE_PAID
from consensus.protocol.messages import bulk


@dataclass
class Sent:
    """A part of a file. From its ``progress``, the bank can tell what became of each row."""

    file: str
    name: str
    part: Part
    columns: Columns
    progress: bytes = b""


class MemoryRecord:
    """The record for one ``load`` of the file ``name``. It appends to ``sent``, which all loads share."""

    def __init__(self, sent: list[Sent], client: BankClient, seen: SeenVersions, name: str) -> None:
        self._sent, self._client, self._seen = sent, client, seen
        self._file, self._name, self._incarnation = "", name, client.incarnation

    async def open(self, file: str, size: int) -> list[str]:
        self._file = file
        own = [each for each in self._sent if each.file == file and (each.progress or each.part.renews)]
        return statuses_of(size, [each.part._replace(statuses=await self._statuses(each)) for each in own])

    async def overlaps(self, columns: Columns, rows: list[int]) -> list[Overlap]:
        comparison, found = Comparison(columns), []
        for each in reversed(self._sent):
            if each.file == self._file and set(each.part.renews).issuperset(rows):
                break
            if each.file != self._file and each.progress and comparison.meets(each.columns):
                paid = comparison.take(each.columns, await self._statuses(each), MAY_BE_PAID)
                found.append(Overlap(each.name, paid))
        return found

    async def _statuses(self, sent: Sent) -> list[str]:
        return (await self._client.resolve_many(sent.progress)).statuses if sent.progress else []

    async def renew(self, rows: list[int]) -> None:
        self._sent.append(Sent(self._file, self._name, Part([], rows), ([], [], [])))

    async def pay(self, columns: Columns, rows: list[int]) -> BulkResult:
        if self._client.incarnation != self._incarnation:  # what `open` told is out of date
            return BulkResult(bytes([bulk.NOT_RUN]) * len(rows), RESTORED, "the bank was reset meanwhile")
        self._sent.append(sent := Sent(self._file, self._name, Part(rows), columns))
        result = await self._client.transfer_many(*columns, save=lambda new: setattr(sent, "progress", new))
        self._seen.note_versions(result.versions.items())
        return result
