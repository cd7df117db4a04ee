"""The format in which a backup stores the site's *books*: Idempotency-Keys, references and bulk requests.

The books consist of a :class:`Head` and of chunks, each of which is one line of JSON.

Every later release must read this, whatever its tables are. So a field keeps its name and its meaning, and a
new one needs a default. No field may hold a password, a token or a role.
"""

from datetime import datetime
from typing import Final

from msgspec import Struct

FORMAT: Final = 1


class Person(Struct):
    """A user of the site, as a backup records them.

    A user can have different ids in different databases. ``owners`` maps the id of each database to the owner
    string under which that database stores this user's Idempotency-Keys.
    """

    name: str
    joined: datetime
    owners: dict[str, str]


class Head(Struct):
    """Says which database the books come from, and lists its users.

    ``former_databases`` are the databases whose books were merged into ``database`` before.
    """

    format: int
    database: str
    former_databases: list[str]
    people: list[Person]


class Batch(Struct):
    """The answer to a batch. The fields are encoded as in :class:`bankweb.ledger.models.Batch`."""

    body: bytes
    payers: bytes | None
    legs: bytes | None
    spans: list[tuple[str, int, int, int]]
    created: datetime
    incarnation: int | None
    bank: str | None


class Key(Struct):
    owner: str
    key: str
    body_hash: str
    tx_ids: str
    answer: bytes | None
    created: datetime
    incarnation: int | None
    bank: str | None
    batch: Batch | None = None


class Transaction(Struct):
    """A stored transaction. ``number`` is the id of its row, which means nothing in another database."""

    number: int
    tx: str
    outcome: str
    body: bytes
    legs: str
    source: str
    actor: str
    created: datetime
    incarnation: int | None
    bank: str | None
    is_keyed: bool | None
    reference: str = ""


class BulkRow(Struct):
    id: str
    owner: str
    key: str
    body_hash: str
    actor: str
    name: str
    size: int
    created: datetime
    updated: datetime
    ended: datetime | None
    reason: str
    detail: str
    incarnation: int | None
    bank: str | None
    progress: bytes | None
    decisions: bytes | None
    is_dropped: bool
    file_hash: str = ""
    left_out: dict[str, list[int]] = {}


class Bulk(Struct):
    row: BulkRow
    columns: bytes
    file: bytes | None
    parts: list[str]
    changes: list[tuple[int, bytes]]


class _Chunk(Struct, tag_field="kind"):
    pass


class Keys(_Chunk, tag="keys"):
    rows: list[Key]


class Bulks(_Chunk, tag="bulks"):
    rows: list[Bulk]


class References(_Chunk, tag="references"):
    rows: list[Transaction]


class Listed(_Chunk, tag="listed"):
    """A backup's chunk of rows from the site's list of transactions.

    They are backed up so that a transfer form that is submitted again can show its earlier payment.
    """

    rows: list[Transaction]


class SpentKeys(_Chunk, tag="spent keys"):
    """A backup's chunk of hashes of spent keys (:mod:`bankweb.ledger.storage.spent_keys`).

    ``last_number`` is the database id of the row that held the last of these hashes.
    """

    rows: list[bytes]
    last_number: int


class End(_Chunk, tag="end"):
    """The chunk that marks the books as complete. It has the highest stored transaction id of each session.

    The site detects lost keys by these ids, so they must never be ahead of the keys. The chunk is therefore
    read before all other chunks, and merged after them.
    """

    sessions: list[tuple[str, int, int, int]]
    """For each session: its id, its highest stored transaction number, and a range of lost numbers.

    The range is given by the first and the last number whose loss from the database an admin has accepted
    (:mod:`bankweb.ledger.storage.stored_sessions`).
    """


type Chunk = Keys | Bulks | References | Listed | SpentKeys | End
