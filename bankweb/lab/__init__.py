"""The lab: simulated runs and real banks under faults, and the verdicts on these runs."""
