"""A program that calls pymetis: ``python -P call_pymetis.py REQUEST ANSWER``.

The file REQUEST is JSON, and ANSWER gets a line for each vertex, as from ``gpmetis``.

METIS prints to the standard output, and may crash, so it does not run in the benchmark's own process.
"""

import json
import sys
from pathlib import Path


def main(request: Path, answer: Path) -> None:
    import pymetis

    given = json.loads(request.read_bytes())
    if hasattr(pymetis, "CSRAdjacency"):
        graph = {"adjacency": pymetis.CSRAdjacency(given["starts"], given["heads"])}
    else:  # before release 2025
        graph = {"xadj": given["starts"], "adjncy": given["heads"]}
    _cut, part = pymetis.part_graph(
        given["clusters"],
        **graph,
        vweights=given["loads"],
        eweights=given["weights"],
        recursive=False,
        options=pymetis.Options(seed=given["seed"], ufactor=given["ufactor"]),
    )
    answer.write_text("".join(f"{block}\n" for block in part), encoding="ascii")


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
