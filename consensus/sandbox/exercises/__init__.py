"""Exercises: sandboxes with a goal, whose answers are links. :mod:`consensus.course.mark` marks them.

* ``exercise``: the format of an exercise, and the checks that a teacher's exercise must pass.
* ``files``: loads the exercises of Learn, the puzzles, and the exercises in a teacher's YAML file.
"""
