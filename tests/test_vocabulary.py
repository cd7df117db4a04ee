"""Each kind of log entry and of message has its words in one table."""

import typing

from consensus.protocol import vocabulary
from consensus.protocol.messages.births import BirthsMessage
from consensus.protocol.messages.entries import Entry
from consensus.protocol.messages.migration import STEP_NAMES, MigrationMessage
from consensus.protocol.messages.paxos import PaxosMessage
from consensus.protocol.messages.txn import TxnMessage


def test_every_kind_of_entry_has_its_row():
    assert vocabulary.ENTRIES.keys() == set(typing.get_args(Entry))


def test_every_message_between_nodes_has_its_row():
    assert vocabulary.MESSAGES.keys() == set(
        typing.get_args(PaxosMessage | TxnMessage | MigrationMessage | BirthsMessage)
    )


def test_entries_that_share_a_word_differ_only_in_the_trace():
    for words in vocabulary.ENTRIES.values():
        assert words._replace(traced="") == vocabulary.ENTRIES_BY_WORD[words.word]._replace(traced="")


def test_only_a_request_and_its_answer_share_a_type():
    for kind in {words.type for words in vocabulary.MESSAGES.values()}:
        replies = [words.is_reply for words in vocabulary.MESSAGES.values() if words.type == kind]
        assert len(replies) == 1 or replies == [False, True], kind


def test_every_step_of_a_migration_has_its_captions():
    moves = {words.word for words in vocabulary.ENTRIES.values() if words.traced == "move"}
    assert vocabulary.MOVE_STEPS.keys() == moves - {"finish"}
    assert set(STEP_NAMES.values()) < {step.state for step in vocabulary.MOVE_STEPS.values()}


def test_the_words_of_released_recordings_stay():
    assert {words.traced for words in vocabulary.ENTRIES.values()} >= {
        *("session", "transfer", "bulk", "abort", "new view", "resolve", "prepare", "decision", "finish"),
        *("audit", "move"),
    }
    assert set(vocabulary.TRACED_NAMES.values()) >= {
        *("prevote", "prepare", "promise", "newview", "accept", "accepted", "commit", "nack", "heartbeat"),
        *("catchup", "snapshot", "tx.prepare", "tx.vote", "tx.decision", "tx.ack", "resolve", "map.news"),
        *(
            f"move.{name}"
            for name in ("reserve", "install", "flip", "activate", "reply", "rollback", "resolve")
        ),
    }
