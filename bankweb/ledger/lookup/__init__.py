"""Looking up: lists and searches of transactions, and an account's statement and replicas."""
