"""A cluster that a visitor steps by hand, optionally with one safety rule of Paxos switched off."""
