"""The transfers that the site sends by itself, and the accounts that their plans leave alone."""
