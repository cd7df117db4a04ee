"""Looking up: what became of a transaction, and an account's statement and replicas."""
