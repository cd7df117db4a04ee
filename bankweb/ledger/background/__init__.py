"""The site's own background transfers, and the accounts that a redistribution based on them leaves alone."""
