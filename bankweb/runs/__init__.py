"""Background jobs that take longer than a request, such as benchmarks: their rows and their processes."""
