"""The site's ``serializers`` modules of release 0.1, for programs that import them.

The site does not use this package. Its serializers and schemas are derived from the structs in each app's
``schemas.py``, so they describe today's REST bodies. :mod:`consensus.former_names` has the old module names.
"""
