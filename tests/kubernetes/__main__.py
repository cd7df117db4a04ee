"""``make test-kubernetes``: follows docs/howto/kubernetes.md on a real cluster.

The cluster runs in namespaces that have no route out. It needs root, Debian, micromamba, Linux 6.6 or
later, and 12 GB of memory. The programs and the image of release 0.4 stay in the cache for later runs.
"""

import argparse
import fcntl
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import yaml

from tests.kubernetes import mishaps, steps
from tests.kubernetes.bank import Bank
from tests.kubernetes.cluster import HERE, Cluster, started
from tests.process.hosts import ROOT

RELEASED_COMMIT = "66c66e5a"
MISHAPS = ("mistype", "degraded", "reinstall")
MAINTENANCE = (*(step.__name__ for step in steps.UNDER_LOAD), "restore", "alerts")
STEPS = (*MISHAPS, "upgrade", *MAINTENANCE)
GAP_MAX_S = 1.5
VALUES = yaml.safe_load((ROOT / "config" / "kubernetes" / "chart" / "values.yaml").read_text("utf-8"))

spans: dict[str, tuple[float, float, float]] = {}
"""The start and the end of each step, and the machine's load average at its end."""
gaps: list[tuple[float, float]] = []
"""The spans in which some cluster committed nothing."""


@contextmanager
def timed(name: str) -> Iterator[None]:
    print(f"{time.strftime('%T')} {name}", flush=True)
    began = time.monotonic()
    yield
    spans[name] = began, time.monotonic(), os.getloadavg()[0]


def prepare(cache: Path, *, keeps_image: bool) -> None:
    def run(*arguments: object) -> None:
        with (cache / "prepare.log").open("w") as log:
            command = ["bash", HERE / "prepare.sh", *map(str, arguments)]
            if subprocess.run(command, cwd=cache, stdout=log, stderr=log, check=False).returncode:
                sys.exit((cache / "prepare.log").read_text())

    run("programs")
    if not (cache / "released").exists():
        archive = subprocess.check_output(["git", "archive", "--prefix=released/", RELEASED_COMMIT], cwd=ROOT)
        subprocess.run(["tar", "-x"], input=archive, cwd=cache, check=True)
    if not (cache / "images" / "released.tar").exists():
        run("image", cache / "released", "released")
    if not (keeps_image and (cache / "images" / "current.tar").exists()):
        run("image", ROOT, "current")


def suffer_mishaps(bank: Bank, chosen: list[str]) -> None:
    with timed("mistype"):  # which installs the bank of the other two
        mishaps.mistype(bank)
    if "degraded" in chosen:
        with bank.load(gaps), timed("degraded"):
            mishaps.degraded(bank)
    if "reinstall" in chosen:
        with timed("reinstall"):
            mishaps.reinstall(bank)
    mishaps.delete(bank)


def operate(cluster: Cluster, chosen: list[str]) -> None:
    bank, old_bank = Bank(cluster, "bank"), Bank(cluster, "old")
    if set(chosen) & set(MISHAPS):
        suffer_mishaps(Bank(cluster, "small"), chosen)
    if "upgrade" in chosen:
        with timed("install 0.4"):
            steps.install_released(old_bank, cluster.folder.parent / "released")
        with timed("upgrade"):
            steps.upgrade(old_bank)
        old_bank.run("helm uninstall bank")  # two banks at once would starve each other on two cores
    if set(chosen) & set(MAINTENANCE):
        with timed("install"):
            steps.install(bank)
    if under_load := [step for step in steps.UNDER_LOAD if step.__name__ in chosen]:
        with bank.load(gaps):
            for step in under_load:
                with timed(step.__name__):
                    step(bank)
    if "restore" in chosen:
        with timed("restore"):
            gaps.append(steps.restore(bank))
    if "alerts" in chosen:
        with timed("provoke alerts"):
            steps.provoke(bank)
        with timed("alerts"):
            steps.alerts(bank)


def report(peaks: dict[tuple[str, str], int]) -> list[str]:
    """Print the figures, and return what is wrong with them."""
    faults = [] if peaks else ["no pod's memory was measured"]
    print(f"\n{'step':16}{'seconds':>8}{'longest without a commit':>27}{'load average':>14}")
    for name, (began, ended, load) in spans.items():
        gap_s = max((end - start for start, end in gaps if start < ended and end > began), default=None)
        gap = "" if gap_s is None else f"{'at most ' if name == 'restore' else ''}{gap_s:.2f} s"
        print(f"{name:16}{ended - began:8.0f}{gap:>27}{load:14.1f}")
    for start, end in sorted(gaps):
        is_in_restore = "restore" in spans and spans["restore"][0] <= start <= end <= spans["restore"][1]
        if end - start > GAP_MAX_S and not is_in_restore:
            clock = time.strftime("%T", time.localtime(time.time() - time.monotonic() + start))
            faults.append(f"a cluster committed nothing for {end - start:.2f} s from {clock}")
    print(f"\n{'pod':32}{'peak MiB':>9}{'limit':>7}")
    for (namespace, pod), peak in sorted(peaks.items()):
        limit = VALUES["site" if pod.startswith("site") else "node"]["resources"]["limits"]["memory"]
        limit_mib = int(limit[:-2]) << {"Mi": 0, "Gi": 10}[limit[-2:]]
        print(f"{f'{namespace}/{pod}':32}{peak >> 20:9}{limit_mib:7}")
        if peak >> 20 >= limit_mib:
            faults.append(f"{namespace}/{pod} needs more memory than its limit")
    return faults


def main() -> None:
    parser = argparse.ArgumentParser(prog="make test-kubernetes", description=__doc__)
    parser.add_argument("--steps", default=",".join(STEPS), help="some of %(default)s")
    parser.add_argument("--keep-image", action="store_true", help="use the image of the last run")
    parser.add_argument(
        "--cache",
        type=Path,
        default="/var/cache/paxos-bank-kubernetes",
        help="for downloads and logs (%(default)s)",
    )
    options = parser.parse_args()
    chosen, cache = options.steps.split(","), options.cache.resolve()
    if unknown := set(chosen) - set(STEPS):
        parser.error(f"there is no step {min(unknown)}")
    if os.geteuid() != 0 or not all(map(shutil.which, ("apt-get", "micromamba", "curl", "openssl"))):
        parser.error("needs root, and the programs apt-get, micromamba, curl and openssl")
    cache.mkdir(exist_ok=True)
    with (cache / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # a second run waits
        began = time.monotonic()
        with timed("build"):
            prepare(cache, keeps_image=options.keep_image)
        print(f"the logs are in {cache / 'run'}")
        with started(cache) as cluster, cluster.peak_memory() as peaks:
            try:
                with timed("start workers"):
                    cluster.wait_for_workers()
                operate(cluster, chosen)
            finally:
                faults = report(peaks)
                print(*faults, sep="\n")
    if faults:
        sys.exit("failed")
    print(f"passed in {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main()
