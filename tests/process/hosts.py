"""Network namespaces as the hosts of a bank: each has an address, and its own /etc and /var/lib.

The addresses exist only inside the namespaces, which a bridge in a further one connects.
"""

from __future__ import annotations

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
BRIDGE = "bridge"
ENTER = """
mount --bind "$HOST_ROOT/etc" /etc && mount --bind "$HOST_ROOT/var" /var/lib && exec bash -c "$HOST_COMMAND"
"""
"""Runs with a private table of mounts."""

PAXOS_BANK = f"""#!/bin/sh
exec {sys.executable} -c 'from bankweb.program import main; main()' "$@"
"""
SCP = """#!/bin/bash
# scp -r FILE... root@HOST:FOLDER
target=${!#} host=${target#root@} host=${host%%:*}
cp -r "${@:2:$#-2}" "$HOSTS/$host${target#*:}"
"""
SYSTEMCTL = """#!/bin/bash
# systemctl enable --now UNIT..., systemctl restart UNIT...
for unit in "${@:2}"; do
  [ "$unit" = --now ] && continue
  if [ -f "$HOST_ROOT/$unit.pid" ]; then
    pid=$(cat "$HOST_ROOT/$unit.pid")
    kill -- "-$pid"
    flock "$HOST_ROOT/$unit.lock" true
  fi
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


def missing() -> str:
    """Why this machine cannot run such hosts; "" if it can."""
    if os.geteuid() != 0:
        return "needs root, for network namespaces"
    if not shutil.which("ip"):
        return "needs the program ip (Debian: iproute2)"
    name = f"paxos-bank-{os.getpid()}-try"
    tried = subprocess.run(
        f"ip netns add {name} && ip netns del {name} && unshare --mount true",
        shell=True, capture_output=True, text=True, check=False,
    )  # fmt: skip
    return f"cannot make namespaces here: {tried.stderr.strip()}" if tried.returncode else ""


class Hosts:
    """The hosts with ``addresses``. ``with`` makes them, and removes them with all their processes."""

    def __init__(self, addresses: Iterable[str], folder: Path) -> None:
        self.folder = folder
        self.roots = {address: folder / "roots" / address for address in addresses}
        self._prefix = f"paxos-bank-{os.getpid()}"
        self._numbers = {address: number for number, address in enumerate(self.roots, 1)}
        self._programs = folder / "bin"

    def __enter__(self) -> Hosts:
        self._programs.mkdir()
        for name, text in PROGRAMS.items():
            (self._programs / name).write_text(text)
            (self._programs / name).chmod(0o755)
        try:
            self._connect()
        except BaseException:
            self.__exit__()
            raise
        return self

    def _connect(self) -> None:
        bridge = self._namespace(BRIDGE)
        _ip("netns", "add", bridge)
        _ip("-n", bridge, "link", "add", "bridge", "type", "bridge")
        _ip("-n", bridge, "link", "set", "bridge", "up")
        for address, root in self.roots.items():
            name = self._namespace(address)
            port = f"port{self._numbers[address]}"
            _ip("netns", "add", name)
            _ip("-n", bridge, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", name)
            _ip("-n", bridge, "link", "set", port, "master", "bridge", "up")
            _ip("-n", name, "address", "add", f"{address}/24", "dev", "eth0")
            for device in ("lo", "eth0"):
                _ip("-n", name, "link", "set", device, "up")
            shutil.copytree("/etc", root / "etc", symlinks=True)
            (root / "etc" / "systemd" / "system").mkdir(parents=True, exist_ok=True)
            (root / "var").mkdir()
            self.install(address, ROOT)

    def install(self, address: str, checkout: Path) -> None:
        """Processes that start on a host from now on run the code of ``checkout``."""
        link = self.roots[address] / "program"
        link.unlink(missing_ok=True)
        link.symlink_to(checkout)

    def __exit__(self, *_: object) -> None:
        for address in self.roots:
            self.kill(address)
        for address in (*self.roots, BRIDGE):
            subprocess.run(("ip", "netns", "del", self._namespace(address)), capture_output=True, check=False)

    def run(self, address: str, command: str, timeout_s: float = 120) -> str:
        """Run a shell command on a host, in the common folder; returns its output."""
        environment = {
            **{
                name: value
                for name, value in os.environ.items()
                if not name.startswith(("PAXOS_", "DJANGO_"))
            },
            "PATH": f"{self._programs}:{os.environ['PATH']}",
            "PYTHONPATH": str(self.roots[address] / "program"),
            "HOSTS": str(self.folder / "roots"),
            "HOST_ROOT": str(self.roots[address]),
            "HOST_COMMAND": command,
        }
        done = subprocess.run(
            ("ip", "netns", "exec", self._namespace(address), "unshare", "--mount", "bash", "-c", ENTER),
            cwd=self.folder, env=environment, capture_output=True, text=True, check=False, timeout=timeout_s,
        )  # fmt: skip
        assert done.returncode == 0, (
            f"{command} on {address}: {done.stdout}{done.stderr}\nlogs are in {self.folder}"
        )
        return done.stdout + done.stderr

    def kill(self, address: str, unit: str = "*") -> None:
        """Kill the units of a host."""
        for file in self.roots[address].glob(f"{unit}.pid"):
            with contextlib.suppress(ProcessLookupError):
                os.killpg(int(file.read_text()), signal.SIGKILL)
            file.unlink()

    def cut(self, address: str, *, ends: bool = False) -> None:
        """Unplug the network cable of a host, or plug it in again."""
        state = "up" if ends else "down"
        port = f"port{self._numbers[address]}"
        _ip("-n", self._namespace(BRIDGE), "link", "set", port, state)

    def _namespace(self, address: str) -> str:
        return f"{self._prefix}-{address}"


def commands(guide: Path, section: str) -> list[tuple[str, str]]:
    """The shell commands of a section of a guide, each with the host that its comment names."""
    text = guide.read_text(encoding="utf-8").split(f"\n## {section}\n")[1].partition("\n## ")[0]
    blocks = re.findall(r"^```sh\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    lines = [line.partition(" # on ") for block in blocks for line in block.splitlines()]
    return [(command.strip(), where.strip()) for command, _, where in lines]


def _ip(*words: str) -> None:
    subprocess.run(("ip", *words), check=True, capture_output=True, text=True)
