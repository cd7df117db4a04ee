"""Builds the playground: some pages of the site as static files, with the sandbox's engine in the browser.

* ``build``: the command. ``pages`` renders the site's templates, through those in ``templates/``.
* ``shelf``: a teacher's stories, and the answers of the engine with which the pages open.
* ``runtime``: Python as WebAssembly, with the engine. ``wasm/`` has what runs in it besides.
* ``js/``: what the browser runs besides the site's scripts. ``node/``: the build's steps that need Node.js.
* ``tools`` runs other programs. ``record`` makes ``redistribution.json.gz``, which the map plays.

All of it is internal, and no part of the package (docs/howto/playground.md).
"""
