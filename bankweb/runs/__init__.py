"""Background work: its tasks (``jobs``), its rows (``records``), and queues of commands (``processes``)."""
