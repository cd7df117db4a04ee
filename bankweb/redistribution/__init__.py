"""Redistribution: moves accounts between clusters, so that fewer transactions cross clusters."""
