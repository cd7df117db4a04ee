"""The ``certificates`` command writes a folder for each host, with the topology, secret and TLS files."""

import stat
from datetime import timedelta
from pathlib import Path

import pytest
from cryptography import x509
from django.core.management import call_command

from consensus.net import tls
from consensus.net.secret import shared_secret
from consensus.protocol.topology_file import dump, load
from consensus.protocol.topology_hosts import generate_hosts


@pytest.fixture
def topology_path(tmp_path: Path) -> Path:
    path = tmp_path / "nodes.yaml"
    path.write_text(dump(generate_hosts(["bank1.example", "10.0.0.2"], sites=["https://site.example:8000"])))
    return path


def run_certificates(*arguments: object) -> int:
    """Run the command and return its exit status."""
    with pytest.raises(SystemExit) as exit_info:
        call_command("certificates", *map(str, arguments))
    return int(exit_info.value.code or 0)


def test_each_host_gets_a_ready_to_use_folder(
    topology_path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.delenv("PAXOS_BANK_SECRET", raising=False)
    output = tmp_path / "hosts"
    assert run_certificates("--topology", topology_path, "--output", output) == 0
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
        certificate = x509.load_pem_x509_certificate(
            (output / host / "tls" / tls.CERTIFICATE_FILE).read_bytes()
        )
        alternative_names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        assert host in [str(name.value) for name in alternative_names]
        validity = certificate.not_valid_after_utc - certificate.not_valid_before_utc
        assert timedelta(days=730) < validity < timedelta(days=825), "Apple refuses longer ones"
    for path in [*output.rglob("*.key"), *output.rglob("secret")]:
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert not list((output / "client").rglob("*.key"))


def test_second_run_renews_certificates_but_keeps_authority_and_secret(
    topology_path: Path, tmp_path: Path
) -> None:
    output = tmp_path / "hosts"
    folder = output / "bank1.example"
    contents_by_run = []
    for _ in range(2):
        assert run_certificates("--topology", topology_path, "--output", output) == 0
        files = ("secret", "tls/ca.crt", "tls/host.crt")
        contents_by_run.append([(folder / name).read_bytes() for name in files])
    (old_secret, old_ca, old_certificate), (new_secret, new_ca, new_certificate) = contents_by_run
    assert (old_secret, old_ca) == (new_secret, new_ca)
    assert old_certificate != new_certificate


def test_invalid_days_and_a_topology_without_tls_are_refused(
    topology_path: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_certificates("--topology", topology_path, "--days", 0) == 2
    assert "--days: must be 1–" in capsys.readouterr().err
    topology_path.write_text(dump(generate_hosts(["a"], tls="")))
    assert run_certificates("--topology", topology_path) == 2
    assert 'tls: must be "tls" for these certificates' in capsys.readouterr().err


@pytest.mark.parametrize("host", ["client", "authority", "Authority"])
def test_a_host_named_like_a_reserved_folder_is_refused(
    host: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    topology_path, output = tmp_path / "nodes.yaml", tmp_path / "hosts"
    topology_path.write_text(dump(generate_hosts(["bank1.example", host])))
    assert run_certificates("--topology", topology_path, "--output", output) == 1
    assert "is reserved" in capsys.readouterr().err
    assert not output.exists()
