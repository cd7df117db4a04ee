"""Marks the links that students have handed in for exercises (docs/reference/marking.md).

* ``links``: finds a link in what a student has handed in.
* ``unpacking``, ``table``, ``headings``: from a course system's file to rows and columns.
* ``people``, ``export``: whose each row is, and which of its cells are answers.
* ``marking``, ``results``: each student's best attempts, and their points.
* ``gradebook``: writes the points into the course system's own file.
* ``page``: all that for the playground, as ``consensus.cli.mark`` does it for the shell.
"""
