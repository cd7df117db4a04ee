"""Simulates the hosts of a bank with network namespaces. Each host has its own address, /etc and /var/lib.

The addresses exist only inside the namespaces. A bridge in one more namespace connects the hosts.
"""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).parents[2]
BRIDGE_NAMESPACE = "bridge"
ENTER_HOST = """
mount --bind "$HOST_ROOT/etc" /etc && mount --bind "$HOST_ROOT/var" /var/lib && exec bash -c "$HOST_COMMAND"
"""
"""Mounts a host's /etc and /var/lib, and then runs the command. It must run in a private mount namespace."""

PAXOS_BANK = f"""#!/bin/sh
exec {sys.executable} -c 'from bankweb.program import main; main()' "$@"
"""
SCP = """#!/bin/bash
# scp -r FILE... root@HOST:FOLDER
target=${!#} host=${target#root@} host=${host%%:*}
cp -r "${@:2:$#-2}" "$HOSTS/$host${target#*:}"
"""
SYSTEMCTL = """#!/bin/bash
# systemctl enable --now UNIT..., systemctl disable --now UNIT..., systemctl start|stop|restart UNIT...
for unit in "${@:2}"; do
  [ "$unit" = --now ] && continue
  if [ -f "$HOST_ROOT/$unit.pid" ]; then
    pid=$(cat "$HOST_ROOT/$unit.pid")
    kill -- "-$pid"
    flock "$HOST_ROOT/$unit.lock" true
  fi
  [[ $1 = disable || $1 = stop ]] && rm -f "$HOST_ROOT/$unit.pid" && continue
  setsid flock "$HOST_ROOT/$unit.lock" run-unit "$unit" </dev/null >>"$HOST_ROOT/$unit.log" 2>&1 &
  echo $! >"$HOST_ROOT/$unit.pid"
done
"""
RUN_UNIT = """#!/bin/bash
# What systemd does with ExecStart, Restart=always, RestartSec=1 and RestartPreventExitStatus=2.
name=$1 instance=
[[ $name == *@* ]] && instance=${name#*@} && name=${name%@*}@
while true; do
  command=$(sed -n 's/^ExecStart=//p' "/etc/systemd/system/$name.service")
  PYTHONPATH=$(realpath "$PYTHONPATH") ${command//%i/$instance}
  [ $? = 2 ] && exit
  sleep 1
done
"""
PROGRAMS = {"paxos-bank": PAXOS_BANK, "scp": SCP, "systemctl": SYSTEMCTL, "run-unit": RUN_UNIT}
"""The scripts on every host's PATH. They stand in for the installed bank, scp and systemd."""


def unsupported_reason() -> str:
    """Why this machine cannot run such hosts; "" if it can."""
    if os.geteuid() != 0:
        return "needs root, for network namespaces"
    if not shutil.which("ip"):
        return "needs the program ip (Debian: iproute2)"
    namespace = f"paxos-bank-{os.getpid()}-try"
    trial = subprocess.run(
        f"ip netns add {namespace} && ip netns del {namespace} && unshare --mount true",
        shell=True, capture_output=True, text=True, check=False,
    )  # fmt: skip
    return f"cannot make namespaces here: {trial.stderr.strip()}" if trial.returncode else ""


class Hosts:
    """A context manager that creates one host per address, and on exit removes them and their processes."""

    def __init__(self, addresses: Iterable[str], folder: Path) -> None:
        self.folder = folder
        self.roots = {address: folder / "roots" / address for address in addresses}
        self._prefix = f"paxos-bank-{os.getpid()}"
        self._number_by_address = {address: number for number, address in enumerate(self.roots, 1)}
        self._bin_folder = folder / "bin"

    def __enter__(self) -> Hosts:
        self._bin_folder.mkdir()
        for name, text in PROGRAMS.items():
            (self._bin_folder / name).write_text(text)
            (self._bin_folder / name).chmod(0o755)
        try:
            self._create_hosts()
        except BaseException:
            self.__exit__()
            raise
        return self

    def _create_hosts(self) -> None:
        bridge = self._namespace(BRIDGE_NAMESPACE)
        _ip("netns", "add", bridge)
        _ip("-n", bridge, "link", "add", "bridge", "type", "bridge")
        _ip("-n", bridge, "link", "set", "bridge", "up")
        for address, root in self.roots.items():
            namespace = self._namespace(address)
            port = f"port{self._number_by_address[address]}"
            _ip("netns", "add", namespace)
            _ip("-n", bridge, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", namespace)
            _ip("-n", bridge, "link", "set", port, "master", "bridge", "up")
            _ip("-n", namespace, "address", "add", f"{address}/24", "dev", "eth0")
            for device in ("lo", "eth0"):
                _ip("-n", namespace, "link", "set", device, "up")
            shutil.copytree("/etc", root / "etc", symlinks=True)
            (root / "etc" / "systemd" / "system").mkdir(parents=True, exist_ok=True)
            (root / "var").mkdir()
            self.install(address, ROOT)

    def install(self, address: str, checkout: Path) -> None:
        """Install ``checkout`` on a host. Only processes that start afterwards run its code."""
        link = self.roots[address] / "program"
        link.unlink(missing_ok=True)
        link.symlink_to(checkout)

    def __exit__(self, *_: object) -> None:
        for address in self.roots:
            self.kill(address)
        for address in (*self.roots, BRIDGE_NAMESPACE):
            subprocess.run(("ip", "netns", "del", self._namespace(address)), capture_output=True, check=False)

    def run(self, address: str, command: str, timeout_s: float = 120) -> str:
        """Run a shell command on a host, in the folder that all hosts share. Returns its output."""
        inherited_variables = {
            name: value for name, value in os.environ.items() if not name.startswith(("PAXOS_", "DJANGO_"))
        }
        environment = {
            **inherited_variables,
            "PATH": f"{self._bin_folder}:{os.environ['PATH']}",
            "PYTHONPATH": str(self.roots[address] / "program"),
            "HOSTS": str(self.folder / "roots"),
            "HOST_ROOT": str(self.roots[address]),
            "HOST_COMMAND": command,
        }
        process = subprocess.run(
            ("ip", "netns", "exec", self._namespace(address), "unshare", "--mount", "bash", "-c", ENTER_HOST),
            cwd=self.folder, env=environment, capture_output=True, text=True, check=False, timeout=timeout_s,
        )  # fmt: skip
        assert process.returncode == 0, (
            f"{command} on {address}: {process.stdout}{process.stderr}\nlogs are in {self.folder}"
        )
        return process.stdout + process.stderr

    def kill(self, address: str, unit: str = "*") -> None:
        """Kill the systemd units of a host that match the glob pattern ``unit``."""
        for pid_file in self.roots[address].glob(f"{unit}.pid"):
            with contextlib.suppress(ProcessLookupError):
                os.killpg(int(pid_file.read_text()), signal.SIGKILL)
            pid_file.unlink()

    def cut(self, address: str, *, ends: bool = False) -> None:
        """Unplug the network cable of a host. With ``ends=True``, end the outage by plugging it in again."""
        state = "up" if ends else "down"
        port = f"port{self._number_by_address[address]}"
        _ip("-n", self._namespace(BRIDGE_NAMESPACE), "link", "set", port, state)

    def _namespace(self, address: str) -> str:
        return f"{self._prefix}-{address}"


def guide_commands(guide: Path, section: str) -> list[tuple[str, str]]:
    """The shell commands in a section of a guide, as (command, host).

    The host comes from a trailing comment ``# on HOST``, and is "" if there is no such comment.
    """
    text = guide.read_text(encoding="utf-8").split(f"\n## {section}\n")[1].partition("\n## ")[0]
    blocks = re.findall(r"^```sh\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    lines = [line.partition(" # on ") for block in blocks for line in block.splitlines()]
    return [(command.strip(), host.strip()) for command, _, host in lines]


def _ip(*arguments: str) -> None:
    subprocess.run(("ip", *arguments), check=True, capture_output=True, text=True)
