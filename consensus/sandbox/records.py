"""The log records of two-phase commit and of migrations, by the names that a database course gives them."""

from functools import lru_cache
from typing import Final, NamedTuple

from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.entries import Finish
from consensus.protocol.vocabulary import ENTRIES, MOVE_STEPS
from consensus.sandbox.scene import deeds_of, letter_of

END: Final = ENTRIES[Finish].label
_OF_MOVES: Final = MOVE_STEPS.keys() - {"reserve"}


class Record(NamedTuple):
    """A log record as the picture shows it: a ``word`` for its type, and the letter of its transaction.

    The word is prepare, commit, abort or end in two-phase commit, and transfer for a transaction within one
    cluster. A migration's records, such as freeze, have an empty ``tx``.
    """

    word: str
    tx: str


@lru_cache(maxsize=4_096)
def records_in(value: bytes) -> tuple[Record, ...]:
    """The records in a slot's value. An end record often shares its slot with another transaction."""
    ended = [row for entry in decode_batch(value).entries if isinstance(entry, Finish) for row in entry.rows]
    return (
        *(Record(deed.word, deed.tx) for deed in deeds_of(value) if deed.tx or deed.word in _OF_MOVES),
        *(Record(END, letter_of(row.session, row.number)) for row in ended),
    )
