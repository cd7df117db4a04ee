"""The autograder ("judge"): tests a student's bank program, in any language, over a JSON-lines protocol."""
