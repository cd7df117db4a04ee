"""The tools of a distributed-systems course: test sets, the report form, judges of programs, and marking."""
