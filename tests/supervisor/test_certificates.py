"""The folders that hosts get: complete, private, renewed by the same authority."""

from __future__ import annotations

import stat
from pathlib import Path

import pytest
from cryptography import x509
from django.core.management import call_command

from consensus.net import tls
from consensus.net.secret import shared_secret
from consensus.protocol.topology_file import dump, load
from consensus.protocol.topology_hosts import generate_hosts


@pytest.fixture
def config(tmp_path: Path) -> Path:
    path = tmp_path / "nodes.yaml"
    path.write_text(dump(generate_hosts(["bank1.example", "10.0.0.2"], sites=["https://site.example:8000"])))
    return path


def certificates(*words: object) -> int:
    with pytest.raises(SystemExit) as ended:
        call_command("certificates", *map(str, words))
    return int(ended.value.code or 0)


def test_each_host_gets_a_folder_that_works_as_it_is(
    config: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.delenv("PAXOS_BANK_SECRET", raising=False)
    output = tmp_path / "hosts"
    assert certificates("--topology", config, "--output", output) == 0
    assert f"{output}/site.example: site" in capsys.readouterr().out
    hosts = ["10.0.0.2", "bank1.example", "site.example"]
    assert sorted(path.name for path in output.iterdir()) == sorted([*hosts, "authority", "client"])
    secrets = {shared_secret(output / host / "nodes.yaml") for host in (*hosts, "client")}
    assert len(secrets) == 1
    for host in hosts:
        topology = load(output / host / "nodes.yaml")
        assert topology.tls == str(output / host / "tls")
        tls.ServerCertificate(topology.tls)
        tls.client_context(topology.tls)
        shown = x509.load_pem_x509_certificate((output / host / "tls" / tls.CERTIFICATE_FILE).read_bytes())
        names = shown.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        assert host in [str(name.value) for name in names]
    for path in [*output.rglob("*.key"), *output.rglob("secret")]:
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert not list((output / "client").rglob("*.key"))


def test_another_call_renews_with_the_same_authority_and_secret(config: Path, tmp_path: Path) -> None:
    output = tmp_path / "hosts"
    folder = output / "bank1.example"
    seen = []
    for _ in range(2):
        assert certificates("--topology", config, "--output", output) == 0
        files = ("secret", "tls/ca.crt", "tls/host.crt")
        seen.append([(folder / name).read_bytes() for name in files])
    assert seen[0][:2] == seen[1][:2]
    assert seen[0][2] != seen[1][2]


def test_what_cannot_be_is_refused(config: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert certificates("--topology", config, "--days", 0) == 2
    assert "--days: must be 1–" in capsys.readouterr().err
    config.write_text(dump(generate_hosts(["a"], tls="")))
    assert certificates("--topology", config) == 2
    assert 'tls: must be "tls" for these certificates' in capsys.readouterr().err


@pytest.mark.parametrize("host", ["client", "authority", "Authority"])
def test_a_host_named_like_a_reserved_folder_is_refused(
    host: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    config, output = tmp_path / "nodes.yaml", tmp_path / "hosts"
    config.write_text(dump(generate_hosts(["bank1.example", host])))
    assert certificates("--topology", config, "--output", output) == 1
    assert "is reserved" in capsys.readouterr().err
    assert not output.exists()
