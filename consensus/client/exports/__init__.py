"""Reads the history of all clusters, as CSV or in pages. Start at :mod:`.history_reading`."""
