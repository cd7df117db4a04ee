"""Types the commands of docs/tutorial.md in a checkout. Only the port and the benchmark's length differ."""

import re
import shutil
import signal
import subprocess
import sysconfig
import venv

import pytest

from consensus.supervisor import ports
from consensus.supervisor.folder import DataFolder
from consensus.supervisor.served_bank import clean_environment
from tests.process.served import RunningBank
from tests.programs import ROOT, skip_or_fail
from tests.waiting import until_blocking


def set_up_checkout(folder):
    """What ``make setup`` leaves, with the packages of this environment."""
    for name in ("bankweb", "consensus"):
        (folder / name).symlink_to(ROOT / name)
    shutil.copytree(ROOT / "scripts", folder / "scripts", ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(ROOT / ".python-version", folder)
    venv.create(folder / ".venv", symlinks=True)
    (packages,) = folder.glob(".venv/lib/*/site-packages")
    (packages / "borrowed.pth").write_text(sysconfig.get_path("purelib"))
    subprocess.run([folder / "scripts" / "setup.sh", "venv"], check=True)


@pytest.mark.timeout(300)
def test_the_commands_do_what_the_tutorial_says(tmp_path):
    if not shutil.which("curl"):
        skip_or_fail("the tutorial needs curl; on Debian: apt-get install curl")
    set_up_checkout(tmp_path)
    text = (ROOT / "docs" / "tutorial.md").read_text("utf-8")
    text = text.replace("--redistribute", "--redistribute --transactions 10000").replace(
        "8100", str(ports.free_ports(1)[0])
    )
    _, _, start, transfer, read, heal, bill, measure = re.findall(r"(?s)```sh\n(.*?)```", text)
    activate, export, transfer = transfer.split("\n", 2)
    shell = ["bash", "-eo", "pipefail", "-c"]
    terminal = {"cwd": tmp_path, "env": clean_environment() | {"BROWSER": "true"}, "text": True}

    def typed(command):
        return subprocess.check_output([*shell, f"{activate}\n{export}\n{command}"], **terminal)

    folder = DataFolder(tmp_path / "tutorial-bank")
    with subprocess.Popen([*shell, f"{activate}\nexec {start}"], **terminal) as process:
        try:
            until_blocking(lambda: folder.url_path.exists() or process.poll() is not None, "it runs", 90)
            bank = RunningBank(process.pid, folder)

            def cluster():
                return bank.rest("GET", "clusters/")[1]["results"][0]

            until_blocking(lambda: bank.rest("GET", "health/ready/")[0] == 200, "the bank is ready", 60)
            assert '"outcome": "committed"' in typed(transfer)
            leader = until_blocking(lambda: cluster()["leader"], "there is a leader", 60)
            assert bank.rest("POST", f"nodes/{leader}/kill/")[0] == 200
            assert '"balance": 998' in typed(read)
            typed(heal)
            until_blocking(lambda: all(node["state"] == "up" for node in cluster()["nodes"]), "healed", 60)
            click = {"traffic": "auto", "dry_run": False, "background": True}
            path = f"redistributions/{bank.rest('POST', 'redistributions/', click)[1]['id']}/"
            until_blocking(lambda: bank.rest("GET", path)[1]["status"] == "done", "redistributed", 150)
            assert '"outcome":"committed"' in typed(bill)
            output = typed(measure)
            assert "times as fast as before" in output, output
            assert output.endswith("conserved: yes, replicas agree: yes\n"), output
            before, after = re.findall(r"(?m)^(?:Before|After): .* (\d+) % across", output)
            assert int(before) > 60 and int(after) < 15
        finally:
            process.send_signal(signal.SIGINT)
    assert process.returncode == 0
