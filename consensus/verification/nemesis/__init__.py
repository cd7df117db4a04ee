"""Runs real banks under injected faults, like Jepsen's nemesis, and records the history of their clients."""
