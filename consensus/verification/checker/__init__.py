"""Checks recorded histories of the bank, using only what clients saw, never the state of a node."""
