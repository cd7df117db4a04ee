"""Paying a file, or another bulk request: its preview, what it has paid before, its run and its result."""
