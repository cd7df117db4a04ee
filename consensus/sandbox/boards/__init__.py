"""A cluster that a visitor of the site steps by hand, optionally with one safety rule switched off."""
