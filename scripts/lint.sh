#!/usr/bin/env bash
# Every linter, as many at once as there are cores; the exit status says whether all passed.
# It must work in bash 3.2, which macOS has, so it uses nothing that dash lacks.
set -u
cd "$(dirname "$0")/.."
bin=.venv/bin
results=$(mktemp -d)
trap 'rm -rf "$results"' EXIT
mkdir "$results/taken" "$results/failed" || exit

step() { # NAME COMMAND...
  local name="$1" output
  shift
  # Every worker goes through all steps, and the first to reach a step runs it.
  mkdir "$results/taken/$name" 2>/dev/null || { [ -d "$results/taken/$name" ] && return; }
  if output=$("$@" 2>&1 </dev/null); then
    printf '  ok      %s\n' "$name"
  else
    printf '  FAILED  %s\n%s\n\n' "$name" "$output"
    touch "$results/failed/$name"
  fi
}

work() {
  step "ruff format" "$bin/ruff" format --check --diff .
  step "ruff check" "$bin/ruff" check .
  step "mypy (strict)" "$bin/mypy"
  step "import rules" "$bin/lint-imports" --no-logo
  step "requirements are up to date" "$bin/python" scripts/requirements.py check
  step "documentation" "$bin/python" scripts/check_docs.py
  step "templates" "$bin/djlint" --quiet --check --lint templates playground/templates
  step "static" npm run --silent lint
  step "Django's own checks" "$bin/python" manage.py check
  step "migrations are complete" "$bin/python" manage.py makemigrations --check --dry-run
}

printf 'lint\n'
workers=
trap 'kill $workers 2>/dev/null; exit 130' INT TERM
for _ in $(seq "$(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN || echo 1)"); do
  work &
  workers="$workers $!"
done
wait

failed=$(ls -m "$results/failed")
if [ -n "$failed" ]; then
  printf 'lint: failed: %s\n' "$failed"
  exit 1
fi
printf 'lint: all passed\n'
