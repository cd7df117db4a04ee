"""Base class of messages."""

import msgspec


class Message(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Base of all messages, entries and records. Encoded as ``[number, field, …]``."""
