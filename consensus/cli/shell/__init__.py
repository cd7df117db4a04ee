"""The bank shell. It runs commands on a temporary bank, or over REST on the bank of a running site."""
