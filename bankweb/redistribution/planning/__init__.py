"""Waits for enough traffic, and makes a plan from it. Start at :mod:`.making`."""
