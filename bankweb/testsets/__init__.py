"""The Django app that runs the university course's test sets, over REST and on pages.

A test set is a list of commands, such as transfers and node failures, from a CSV file. It runs on a private
bank, which is started for the purpose, or on the live bank that the site shows.
"""
