"""Replays traces: files of transfers in the formats that banks, researchers and spreadsheets write."""
