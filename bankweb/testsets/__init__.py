"""The Django app that runs the university course's test sets, over REST and on pages."""
