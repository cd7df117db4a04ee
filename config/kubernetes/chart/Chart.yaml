apiVersion: v2
name: paxos-bank
description: A bank sharded over Paxos clusters, and its site. Install one bank in each namespace.
version: 1.1.0
