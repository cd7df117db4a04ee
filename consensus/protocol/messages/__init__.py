"""Messages between processes, log entries, journal records and rows: frozen, numbered msgspec structs.

Once a release has used a number, its meaning is fixed. New fields are only appended, with a default. The
table of all numbers is in docs/protocol.md.
"""
