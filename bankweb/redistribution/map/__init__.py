"""What the map draws: the bank now (:mod:`.pictures`), a recording, or a replayed file."""
