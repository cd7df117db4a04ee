"""Journal and checkpoint: the durable state that a node recovers after a crash."""
