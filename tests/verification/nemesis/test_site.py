"""A verification run starts a throwaway bank, whose site must not inherit the real bank's settings."""

from pathlib import Path
from types import SimpleNamespace

from consensus.verification.nemesis.site import environment_of


def test_settings_of_another_bank_do_not_reach_the_throwaway_site(tmp_path: Path) -> None:
    folder = SimpleNamespace(path=tmp_path, topology_path=tmp_path / "nodes.yaml")
    bank = SimpleNamespace(data_dir=tmp_path, folder=folder, secret="own")
    parent_environment = {
        "PATH": "/bin",
        "DJANGO_SETTINGS_MODULE": "bankweb.settings.scaleout",
        "PAXOS_BANK_DATA": "/srv/people",
        "PAXOS_BANK_DATABASE": "postgresql://people",
        "PAXOS_BANK_SECRET": "people",
        "PAXOS_BANK_TOKEN": "people",
        "PAXOS_BANK_AMBIENT": "on",
    }
    assert environment_of(bank, parent_environment) == {  # type: ignore[arg-type]
        "PATH": "/bin",
        "DJANGO_SETTINGS_MODULE": "bankweb.settings.local",
        "PAXOS_BANK_DATA": str(tmp_path),
        "PAXOS_BANK_TOPOLOGY": str(tmp_path / "nodes.yaml"),
        "PAXOS_BANK_AMBIENT": "off",
        "PAXOS_BANK_SECRET": "own",
    }
