"""Empty. Django searches this package, so it cannot be an alias in :mod:`consensus.former_names`."""
