"""Exercises: sandboxes with a goal, whose answers are links (docs/howto/exercises.md).

* ``exercise``: the format, and what a teacher's exercise must satisfy.
* ``files``: those of Learn, the puzzles, and a teacher's YAML.
* ``links``: finds a link in what a student has handed in.
* ``export``: finds the names and the answers in a course system's table.
* ``marking``: from that table to the table of marks, for the command and for the playground.
"""
