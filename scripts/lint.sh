#!/usr/bin/env bash
# Every linter, as many at once as there are cores; the exit status says whether all passed.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
bin=.venv/bin
results=$(mktemp -d)
trap 'rm -rf "$results"' EXIT
at_once=$(nproc)

step() { # NAME COMMAND...
  while [ "$(jobs -rp | wc -l)" -ge "$at_once" ]; do wait -n; done
  run_step "$@" &
}

run_step() {
  local name=$1 output
  shift
  if output=$("$@" 2>&1 </dev/null); then
    printf '  ok      %s\n' "$name"
  else
    printf '  FAILED  %s\n%s\n\n' "$name" "$output"
    touch "$results/$name"
  fi
}

printf 'lint\n'
step "ruff format" "$bin/ruff" format --check --diff .
step "ruff check" "$bin/ruff" check .
step "mypy (strict)" "$bin/mypy"
step "import rules" "$bin/lint-imports" --no-logo
step "requirements are up to date" "$bin/python" scripts/requirements.py check
step "documentation" "$bin/python" scripts/check_docs.py
if [ -n "$(find templates -name '*.html' -print -quit 2>/dev/null)" ]; then
  step "templates" "$bin/djlint" --quiet --check --lint templates playground/templates
fi
if [ -f package.json ]; then
  step "static" npm run --silent lint
fi
if [ -f manage.py ]; then
  step "Django's own checks" "$bin/python" manage.py check
  step "migrations are complete" "$bin/python" manage.py makemigrations --check --dry-run
fi

wait

failed=$(ls "$results")
if [ -n "$failed" ]; then
  printf 'lint: failed: %s\n' "${failed//$'\n'/, }"
  exit 1
fi
printf 'lint: all passed\n'
