"""Mutations that leave the logs valid, and harm only the bank's users. The virtual bank detects them."""

from consensus.client.bulks import canaries
from consensus.core.replica.reads import Reads
from consensus.protocol.messages.client import Open


def a_read_waits_for_every_later_lock(patch):
    """A read waits for a slot in which its account is free, and a stream of bulks leaves none."""
    patch.setattr(Reads, "_has_its_decisions", lambda *_: False)


def evicted_bids_are_opened_again(patch):
    """After an eviction, a progress can be resumed a second time."""
    patch.setattr(canaries, "open_bids", lambda session, send: send(Open(session)))
