"""Generates load on a bank and measures it. The same load can run on ``engines`` and on the ``floor``."""
