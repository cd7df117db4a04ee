"""REST against its own OpenAPI document: what fits it, what does not, and what comes back, on a real bank."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from scripts import fuzz


@pytest.mark.timeout(300)
@pytest.mark.parametrize("examples", [1, pytest.param(3, marks=pytest.mark.deep)])
def test_no_answer_is_undocumented_and_none_is_an_error_of_the_site(tmp_path: Path, examples: int) -> None:
    """``make test`` sends an example to each address, ``make deep`` also each value at a limit."""
    with fuzz.running_bank(tmp_path) as bank:
        if examples == 1:
            assert fuzz.fuzz_all_endpoints(bank, tmp_path, 1, seed=1, light=True, phases="fuzzing") == []
            return
        # The tool itself, once: a document that lacks the only answer there is.
        path = tmp_path / "schema.json"
        whole = path.read_text(encoding="utf-8")
        document = json.loads(whole)
        del document["paths"]["/api/views/"]["get"]["responses"]["200"]
        path.write_text(json.dumps(document), encoding="utf-8")
        known = fuzz.create_sample_resources(bank)
        assert not fuzz.fuzz(bank, tmp_path, known, "--max-examples", "1", "--include-path", "/api/views/")
        path.write_text(whole, encoding="utf-8")
        assert fuzz.fuzz_all_endpoints(bank, tmp_path, examples=examples, seed=1, light=True) == []
