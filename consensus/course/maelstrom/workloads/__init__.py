"""The workloads of a Maelstrom run. Each generates the clients' requests and judges the answers."""
