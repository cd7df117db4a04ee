"""Carries out plans, and reports on them. Start at :mod:`.service`, which runs one at a time."""
