"""Simulates whole clusters in virtual time, with random faults generated from a seed."""
