"""Partitions hypergraphs that users bring, apart from the bank. Start at :mod:`.partitions`."""
