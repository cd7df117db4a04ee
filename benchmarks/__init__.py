"""The programs behind ``make bench-*``. They run in a checkout, and are not part of the package.

``make bench-NAME`` runs the module ``NAME``; the other modules serve those.
"""
