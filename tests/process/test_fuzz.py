"""Fuzzes the REST API of a real bank with valid and invalid requests, built from its OpenAPI document."""

import json
from pathlib import Path

import pytest

from scripts import fuzz


@pytest.mark.timeout(300)
@pytest.mark.parametrize("examples", [1, pytest.param(3, marks=pytest.mark.deep)])
def test_no_answer_is_undocumented_and_none_is_an_error_of_the_site(tmp_path: Path, examples: int) -> None:
    """Every response is documented, and none is a server error.

    CI sends one example to each endpoint. ``make deep`` also sends the boundary values.
    """
    with fuzz.running_bank(tmp_path) as bank:
        if examples == 1:
            assert fuzz.fuzz_all_endpoints(bank, tmp_path, 1, seed=1, light=True, phases="fuzzing") == []
            return
        # Check that the fuzzer can fail: remove the only response of one endpoint from the document.
        schema_path = tmp_path / "schema.json"
        original_schema = schema_path.read_text(encoding="utf-8")
        document = json.loads(original_schema)
        del document["paths"]["/api/views/"]["get"]["responses"]["200"]
        schema_path.write_text(json.dumps(document), encoding="utf-8")
        id_variables = fuzz.create_sample_resources(bank)
        assert not fuzz.fuzz(
            bank, tmp_path, id_variables, "--max-examples", "1", "--include-path", "/api/views/"
        )
        schema_path.write_text(original_schema, encoding="utf-8")
        assert fuzz.fuzz_all_endpoints(bank, tmp_path, examples=examples, seed=1, light=True) == []
