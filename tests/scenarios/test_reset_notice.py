"""A scenario on a live bank resets it, and says beforehand what that loses."""

import argparse

import pytest

from consensus.cli import scenario as scenario_command
from consensus.cli.common.command import HISTORY_ENDS
from consensus.cli.shell.backend import BackendError
from consensus.cli.shell.rest import SiteBackend


@pytest.mark.parametrize(("flag", "is_said"), [("--json", True), ("--progress", False)])
def test_the_notice_precedes_the_request_unless_a_program_reads_stderr(monkeypatch, capsys, flag, is_said):
    before = []

    async def refuse(*_):
        before.append(capsys.readouterr())
        raise BackendError("refused")

    monkeypatch.setattr(SiteBackend, "post", refuse)
    scenario_command.add_arguments(parser := argparse.ArgumentParser())
    scenario_command.main(vars(parser.parse_args(["first-transfer", "--site", "http://127.0.0.1:1", flag])))
    [output] = before
    assert (output.out, HISTORY_ENDS in output.err) == ("", is_said)


@pytest.mark.parametrize(("bank", "named"), [("mine", "--bank mine`"), ("", "--bank DIR`")])
def test_the_notice_names_the_bank_and_no_token(capsys, bank, named):
    options = {"progress": False, "bank": bank, "site": "http://127.0.0.1:1/?token=hush", "token": "hush"}
    scenario_command._announce_reset(options)
    notice = capsys.readouterr().err
    assert named in notice and "hush" not in notice
