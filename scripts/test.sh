#!/usr/bin/env bash
# Runs the tests and prints their totals. Usage: test.sh fast | all | deep | controls
#   fast      tests that need neither a real bank nor a browser, except those marked "long" (make check)
#   all       four phases: fast tests, JavaScript, real processes, the browser (make test)
#   deep      tests that are too slow for "all" (make deep)
#   controls  every browser test; fails if a page has a control that no test used (make controls)
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
results=$(mktemp -d)
trap 'rm -rf "$results"' EXIT
# The tests start thousands of Python processes, which must not compile the same modules again and again.
unset PYTHONDONTWRITEBYTECODE
started=$SECONDS
broken=()

phase() { # NAME COMMAND...
  local name=$1
  shift
  printf '\n--- %s\n' "$name"
  "$@" </dev/null && return
  broken+=("$name")
  return 1
}

py() { # NAME MARKERS EXTRA...
  local name=$1 markers=$2
  shift 2
  phase "$name" .venv/bin/python -m pytest -q -p no:cacheprovider -m "$markers" --junitxml="$results/$name.xml" "$@"
}

# Each worker needs three seconds to import all tests, so the later phases name their own files.
process=($(grep -rl --include='*.py' 'mark\.process' tests | sed 's|/conftest\.py$||' | sort))

compile_partitioner() { # once, instead of in every site that a test starts
  .venv/bin/python -c 'from consensus.redistribution.partitioner import cache; raise SystemExit(cache.is_warm())' &&
    .venv/bin/python -m consensus.redistribution.partitioner.planning --warm
}

fast_in_parts() { # three processes, each of which imports only its own tests
  local part markers="not process and not browser and not long"
  local apart=(tests/client tests/core tests/net tests/node tests/storage tests/supervisor)
  local -A running
  py site "$markers" tests/site >"$results/site.log" 2>&1 &
  running[site]=$!
  py nodes "$markers" "${apart[@]}" >"$results/nodes.log" 2>&1 &
  running[nodes]=$!
  py others "$markers" "${apart[@]/#/--ignore=}" --ignore=tests/site --ignore=tests/browser --ignore=tests/process tests
  for part in site nodes; do
    wait "${running[$part]}" || broken+=("$part")
    cat "$results/$part.log"
  done
}

parallel=(-n 2 --dist worksteal)
if [ "${1:-all}" = fast ]; then
  fast_in_parts
elif [ "$1" = deep ]; then
  py deep deep "${parallel[@]}"
elif [ "$1" = controls ]; then
  export BROWSER_CONTROLS="$results/controls"
  py browser "not alone" "${parallel[@]}" tests/browser
  py browser-alone alone tests/browser
  phase controls .venv/bin/python scripts/check_controls.py "$BROWSER_CONTROLS"
else
  # Many tests wait for timers and disks, so it takes more than two workers to keep two cores busy.
  compile_partitioner &
  py fast "not process and not browser and not deep" -n 4 --dist worksteal
  wait
  [ -f package.json ] && phase javascript npm test --silent
  py process "process and not deep" -n 3 --dist worksteal "${process[@]}"
  py browser "not controls" "${parallel[@]}" tests/browser
fi

.venv/bin/python scripts/test_summary.py "$results" "$((SECONDS - started))" "${broken[@]}"
