"""Runs node programs written for Maelstrom, Jepsen's workbench, which exchange JSON over stdin and stdout."""
