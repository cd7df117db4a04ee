"""Fiduccia-Mattheyses (FM) for students, on the page of the partitioner by hand.

* ``practice``: a pass in which the student picks each move, and then the best prefix.
* ``stories``: the chapter of Learn, which shows steps of the planner's own FM.
"""
