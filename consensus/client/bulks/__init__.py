"""``transfer_many`` (docs/protocol/bulks.md). Start at :mod:`.bulk_call`, which runs one call."""
