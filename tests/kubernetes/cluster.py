"""Starts the Kubernetes of ``cluster.sh``, runs commands inside it, and watches the memory of its pods."""

import re
import shutil
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from tests.waiting import until_blocking

HERE = Path(__file__).parent
FIRST_UID = 300_000
"""The cluster's root is this unprivileged user, so it cannot change the machine's network or sysctls."""
WAIT_S = 600


class Cluster:
    """A running cluster. ``pid`` is its process 1, and ``cache`` has what ``prepare.sh`` made."""

    def __init__(self, cache: Path, pid: int) -> None:
        self.folder = cache / "run"
        self.environment = environment_of(cache)
        self._pid = pid

    def start(self, script: str, folder: Path, variables: dict[str, str], **options) -> subprocess.Popen[str]:
        """Start a shell script in the cluster's network. It ends with the cluster at the latest."""
        enter = ["nsenter", f"--target={self._pid}", "--net", "--mount", "--pid", f"--wdns={folder}"]
        return subprocess.Popen(
            [*enter, "bash", "-euo", "pipefail", "-c", script],
            env=self.environment | variables, stdin=subprocess.DEVNULL, text=True, **options,
        )  # fmt: skip

    def wait_for_workers(self) -> None:
        script = "kubectl wait node/worker-$n --for={} --timeout=10m"
        script = f"for n in 1 2 3; do {script.format('create')}; {script.format('condition=Ready')}; done"
        assert self.start(script, self.folder, {}, stdout=subprocess.DEVNULL).wait() == 0, "see worker-*.log"

    def memory_by_pod(self) -> Counter[tuple[str, str]]:
        """The bytes of each (namespace, pod): the peaks of its present processes, summed, with its probes.

        Shared pages count for each process, so this errs on the high side.
        """
        memory: Counter[tuple[str, str]] = Counter()
        for process in Path(f"/proc/{self._pid}/root/proc").glob("[0-9]*"):
            with suppress(OSError):  # it has ended
                status = (process / "status").read_text()
                peak = re.search(r"VmHWM:\s+(\d+)", status)
                if peak and f"Uid:\t{FIRST_UID + 10001}\t" in status:
                    namespace = re.search(r"search (\S+?)\.", (process / "root/etc/resolv.conf").read_text())
                    memory[namespace[1], (process / "root/etc/hostname").read_text().strip()] += (
                        int(peak[1]) << 10
                    )
        return memory

    @contextmanager
    def peak_memory(self) -> Iterator[Counter[tuple[str, str]]]:
        """Yields the highest :meth:`memory_by_pod` so far, which is taken every two seconds."""
        peaks: Counter[tuple[str, str]] = Counter()
        stop = threading.Event()

        def watch() -> None:
            nonlocal peaks
            while not stop.wait(2):
                peaks |= self.memory_by_pod()

        thread = threading.Thread(target=watch)
        thread.start()
        try:
            yield peaks
        finally:
            stop.set()
            thread.join()


def environment_of(cache: Path) -> dict[str, str]:
    debian = cache / "debian"
    return {
        # The machine may have its own etcd and Prometheus, as after make deep, with other defaults.
        "PATH": f"{cache}/run/bin:{cache}/conda/bin:{debian}/usr/bin:{debian}/usr/sbin:{debian}/bin"
        f":{debian}/sbin:/usr/sbin:/usr/bin:/sbin:/bin",
        "LD_LIBRARY_PATH": ":".join(str(path) for path in debian.glob("**/lib/*-linux-gnu")),
        "HOME": str(cache / "run"),
        "KUBECONFIG": str(cache / "run" / "kubeconfig"),
    }


@contextmanager
def started(cache: Path) -> Iterator[Cluster]:
    """Run a new cluster in ``cache/run``, where its logs stay until the next one."""
    folder = cache / "run"
    if folder.exists():
        shutil.rmtree(folder)
    folder.mkdir()
    shutil.chown(folder, FIRST_UID, FIRST_UID)
    shutil.copy(HERE / "cluster.sh", folder)  # its user may not be able to read the checkout
    with ExitStack() as stack:
        # Both processes end when their input closes, so they do not outlive this one.
        owner = stack.enter_context(subprocess.Popen(["unshare", "--user", "cat"], stdin=subprocess.PIPE))
        owner_files = Path(f"/proc/{owner.pid}")
        until_blocking(lambda: not (owner_files / "uid_map").read_text(), "a user namespace exists")
        for name in ("uid_map", "gid_map"):
            (owner_files / name).write_text(f"0 {FIRST_UID} 65536\n")
        command = (
            f"nsenter --user --target={owner.pid} unshare --mount --net --pid --uts --ipc --mount-proc "
            "--kill-child bash cluster.sh"
        )
        log = stack.enter_context((folder / "cluster.log").open("w"))
        top = subprocess.Popen(
            command.split(),
            cwd=folder,
            env=environment_of(cache),
            stdin=subprocess.PIPE,
            stdout=log,
            stderr=log,
        )
        stack.enter_context(top)
        stack.callback(top.kill)
        until_blocking(lambda: (folder / "started").exists() or top.poll() is not None, "it starts", WAIT_S)
        assert top.poll() is None, f"the cluster did not start: {(folder / 'cluster.log').read_text()}"
        yield Cluster(cache, int(Path(f"/proc/{top.pid}/task/{top.pid}/children").read_text()))
