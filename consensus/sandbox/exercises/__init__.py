"""Exercises: sandboxes with a goal, whose answers are links. :mod:`consensus.course.mark` marks them.

* ``exercise``: the format, and what a teacher's exercise must satisfy.
* ``files``: those of Learn, the puzzles, and a teacher's YAML.
"""
