"""scripts/requirements.py detects every way in which a requirements file can be out of date."""

import importlib.util
import tomllib
from pathlib import Path
from typing import Any

import pytest
from packaging.requirements import Requirement

ROOT = Path(__file__).parents[2]
_spec = importlib.util.spec_from_file_location("requirements", ROOT / "scripts" / "requirements.py")
assert _spec is not None
assert _spec.loader is not None
requirements = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(requirements)

PYPROJECT: dict[str, Any] = {
    "project": {"dependencies": ["alpha[extra]>=1,<2", "Beta_B>=3", "alpha<0.5; os_name == 'none'"]},
    "dependency-groups": {"dev": ["gamma"]},
}
HASH_LINE = f"    --hash=sha256:{'0' * 64}"
PINS = f"""alpha[extra]==1.5 \\
{HASH_LINE} \\
{HASH_LINE}
    # via x
beta-b==3.0 ; sys_platform == 'linux' \\
{HASH_LINE}
"""


def problems(text: str, groups: list[str] | None = None) -> list[str]:
    messages: list[str] = requirements.problems("r.txt", text, PYPROJECT, groups or [])
    return messages


def requirements_text(pins: str = PINS, groups: list[str] | None = None) -> str:
    """A requirements file whose first line has the digest of the version ranges in ``PYPROJECT``."""
    return str(requirements.first_line(PYPROJECT, groups or [])) + pins


def test_up_to_date_file_has_no_problems() -> None:
    assert problems(requirements_text()) == []


def test_pin_for_another_platform_is_no_problem() -> None:
    assert problems(requirements_text(f"{PINS}alpha==0.4 ; os_name == 'none' \\\n{HASH_LINE}\n")) == []


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (PINS, "the ranges in pyproject.toml have changed"),
        (requirements_text(PINS.replace("==1.5", "==2.0")), "alpha is pinned at 2.0, outside"),
        (requirements_text(PINS.replace("beta-b", "delta")), "Beta_B is not pinned"),
        (requirements_text(PINS + "delta==1\n"), "delta has no hash"),
        (requirements_text("--index-url https://example.org\n" + PINS), "contains a registry URL"),
    ],
)
def test_each_problem_is_reported(text: str, problem: str) -> None:
    assert any(problem in line for line in problems(text)), problems(text)


def test_dependency_group_must_be_pinned_in_the_file_that_includes_it() -> None:
    assert problems(requirements_text(groups=["dev"]), ["dev"]) == ["r.txt: gamma is not pinned"]


def test_uv_run_installs_what_builds_the_manual() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    installed = requirements.declared_ranges(project, project["tool"]["uv"]["default-groups"])
    assert any(name.startswith("zensical") for name in installed)


def test_old_processors_may_keep_numpy_2_3() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    [numpy] = [each for each in map(Requirement, project["project"]["dependencies"]) if each.name == "numpy"]
    assert "2.3.5" in numpy.specifier


def test_repository_requirements_files_are_up_to_date() -> None:
    assert requirements.check() == 0
