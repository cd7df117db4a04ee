"""Adds, fills, drains, resizes and retires clusters, and moves by hand. Start at :mod:`.steering`."""
