"""Judges a third-party bank program, written in any language, over a JSON-lines protocol."""
