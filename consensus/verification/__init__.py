"""Jepsen-style tests of a real bank: ``nemesis`` injects faults, ``checker`` checks the clients' history."""
