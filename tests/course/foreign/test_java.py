"""The judge gives full marks to an independent bank that runs as nine Java processes.

That bank was written using only the course's assignment and the judge's protocol.
"""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
SOURCES = Path(__file__).parent / "java"
SIZE_OPTIONS_BY_FILE = {
    "course-testcases": [],
    "five-clusters-of-five": ["--clusters", "5", "--nodes", "5"],
    "four-clusters-120-accounts": ["--clusters", "4", "--accounts", "120"],
    "one-node": ["--clusters", "1", "--nodes", "1"],
}
"""For each file of test sets in testcases/, the judge's options for the size of bank that it needs."""

pytestmark = [pytest.mark.process, pytest.mark.deep, pytest.mark.timeout(3600)]


@pytest.fixture(scope="module")
def bank_command(tmp_path_factory: pytest.TempPathFactory) -> str:
    """Compile the Java bank, and return the command that starts it."""
    javac = shutil.which("javac")
    if javac is None:
        pytest.fail(
            "javac is missing: this test compiles a bank; on Debian: apt-get install default-jdk-headless"
        )
    classes_folder = tmp_path_factory.mktemp("classes")
    sources = [str(path) for path in sorted(SOURCES.glob("*.java"))]
    compilation = subprocess.run(
        [javac, "-Xlint:all", "-Werror", "-d", str(classes_folder), *sources],
        capture_output=True,
        text=True,
        check=False,
    )
    assert compilation.returncode == 0, compilation.stderr
    return f"java -cp {classes_folder} Main"


def judge_and_list_problems(bank_command: str, *options: str) -> list[str]:
    """Run the judge. Return the lost marks, the sets that ended early, and remarks on pids or stdout."""
    command = [sys.executable, "manage.py", "judge", bank_command, "--json", *options]
    judge_run = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert judge_run.stdout, judge_run.stderr
    report = json.loads(judge_run.stdout)
    problems = [
        f"set {set_result['number']}: {lost_mark}"
        for set_result in report["sets"]
        for lost_mark in set_result["lost"]
    ]
    problems += [
        f"set {set_result['number']}: {set_result['ended']}"
        for set_result in report["sets"]
        if set_result["ended"]
    ]
    # The other remarks are about late answers. They are ignored, because a busy machine causes them.
    problems += [remark for remark in report["remarks"] if "pids" in remark or "standard output" in remark]
    problems += [text for text in report["untested"] if "--require" in text]
    assert problems or (judge_run.returncode, report["marks"]) == (0, report["of"])
    return problems


@pytest.mark.parametrize("file_stem", SIZE_OPTIONS_BY_FILE)
def test_full_marks_on_the_shipped_test_sets(bank_command: str, file_stem: str) -> None:
    options = ["--file", f"testcases/{file_stem}.csv", *SIZE_OPTIONS_BY_FILE[file_stem]]
    assert judge_and_list_problems(bank_command, *options) == []


@pytest.mark.parametrize("seed", [1, 2])
def test_full_marks_on_test_sets_generated_from_a_seed(bank_command: str, seed: int) -> None:
    set_numbers = ",".join(str(number) for number in range(101, 109))
    assert judge_and_list_problems(bank_command, "--seed", str(seed), "--sets", set_numbers) == []
