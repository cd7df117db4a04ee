"""Websocket transport for the core, with bounded queues."""
