#!/usr/bin/env bash
# Runs the tests and prints their totals. Usage: test.sh fast | all | deep | controls
#   fast      tests that need neither a real bank nor a browser, except those marked "long" (make check)
#   all       four phases: fast tests, JavaScript, real processes, the browser (make test)
#   deep      tests that are too slow for "all", and the simulation from a random seed (make deep)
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
  phase "$name" nice -n "${niceness:-0}" .venv/bin/python -m pytest -q -p no:cacheprovider -m "$markers" \
    --junitxml="$results/$name.xml" "$@"
}

# Each worker needs three seconds to import all tests, so the later phases name their own files.
process=($(grep -rl --include='*.py' 'mark\.process' tests | sed 's|/conftest\.py$||' | sort))

compile_partitioner() { # once, instead of in every site that a test starts
  .venv/bin/python -c 'from consensus.redistribution.partitioner import cache; raise SystemExit(cache.is_warm())' &&
    .venv/bin/python -m consensus.redistribution.partitioner.planning --warm
}

fast_in_parts() { # four processes, each of which imports only its own tests
  local part markers="not process and not browser and not long and not deep"
  local -A running folders=(
    [site]="tests/site"
    [nodes]="tests/client tests/net tests/node"
    [tools]="tests/benchmark tests/course tests/supervisor"
  )
  local elsewhere=(${folders[@]} tests/browser tests/process)
  for part in "${!folders[@]}"; do
    py "$part" "$markers" ${folders[$part]} >"$results/$part.log" 2>&1 &
    running[$part]=$!
  done
  py others "$markers" "${elsewhere[@]/#/--ignore=}" tests
  for part in "${!folders[@]}"; do
    wait "${running[$part]}" || broken+=("$part")
    cat "$results/$part.log"
  done
}

parallel=(-n 2 --dist worksteal)
if [ "${1:-all}" = fast ]; then
  fast_in_parts
elif [ "$1" = deep ]; then
  py deep deep "${parallel[@]}"
  phase seeds .venv/bin/python manage.py simulate --random-seeds 300
elif [ "$1" = controls ]; then
  export BROWSER_CONTROLS="$results/controls"
  py browser "not alone" "${parallel[@]}" tests/browser
  py browser-alone alone tests/browser
  phase controls .venv/bin/python scripts/check_controls.py "$BROWSER_CONTROLS"
else
  computing=(tests/core tests/simulation tests/topology tests/transcripts)
  compile_partitioner &
  # Many tests wait for timers and disks, so it takes more than two workers to keep two cores busy.
  py fast "not process and not browser and not deep" -n 4 --dist worksteal "${computing[@]/#/--ignore=}" \
    --ignore=tests/browser --ignore=tests/process tests
  wait
  [ -f package.json ] && phase javascript npm test --silent
  # These fast tests never wait. At a low priority, they use the processor while the next two phases wait.
  niceness=10 py computing "not deep" --timeout=900 "${computing[@]}" >"$results/computing.log" 2>&1 &
  computing_pid=$!
  py process "process and not deep" -n 3 --dist worksteal "${process[@]}"
  py browser "not controls" "${parallel[@]}" tests/browser
  wait "$computing_pid" || broken+=(computing)
  cat "$results/computing.log"
fi

.venv/bin/python scripts/test_summary.py "$results" "$((SECONDS - started))" "${broken[@]}"
