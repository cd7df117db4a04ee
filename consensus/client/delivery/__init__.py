"""Gets each request to its cluster's leader, and the answer back. Start at :mod:`.cluster_channel`."""
