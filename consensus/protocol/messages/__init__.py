"""Messages between processes, log entries, journal records and rows: frozen msgspec structs.

Each type of message, entry or record has a number, its msgspec tag. Once a release has used a number, its
meaning is fixed. New fields are only appended, with a default. The table of all numbers is in
docs/protocol/messages.md.
"""
