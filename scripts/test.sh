#!/usr/bin/env bash
# Runs the tests and prints their totals. Usage: test.sh fast | short | long | all | deep | controls
#   fast      tests that need neither a real bank nor a browser, except those marked "long" (make check)
#   short     every kind of test, the slow kinds as the sample in tests/short_run.py (make test)
#   long      what "short" leaves out (make test-long)
#   all       "short" and "long" in one pass (make test-all)
#   deep      tests that are too slow for "all", and the simulation from a random seed (make deep)
#   controls  every browser test; fails if a page has a control that no test used (make controls)
# TEST_CORES replaces the number of cores. TEST_RESULTS names a folder in which to keep the JUnit files.
# It must work in bash 3.2, which macOS has, so it uses nothing that dash lacks.
set -u
cd "$(dirname "$0")/.."
mode=${1:-all}
if [ -n "${TEST_RESULTS:-}" ]; then
  mkdir -p "$TEST_RESULTS" && results=$(mktemp -d "$TEST_RESULTS/$mode.XXXXXX") || exit 2
else
  results=$(mktemp -d) || exit 2
  trap 'rm -rf "$results"' EXIT
fi
# The tests start thousands of Python processes, which must not compile the same modules again and again.
unset PYTHONDONTWRITEBYTECODE
# Nor must each import of NumPy start threads, which spin for a tenth of a second.
export OPENBLAS_NUM_THREADS=1
started=$(date +%s)
broken=

cores=$(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)
[ "$cores" -le 6 ] || cores=6 # a worker may have a bank and a browser, so memory is the next limit
cores=${TEST_CORES:-$cores}
case $cores in 0* | *[!0-9]*) echo "test.sh: TEST_CORES must be a positive number" >&2; exit 2 ;; esac
half=$(((cores + 1) / 2))

phase() { # NAME COMMAND...
  local name="$1"
  shift
  printf '\n--- %s\n' "$name"
  "$@" </dev/null && return
  broken="$broken $name"
  return 1
}

py() { # NAME MARKERS WORKERS EXTRA...
  local name="$1" markers="$2" workers="$3"
  shift 3
  [ "$workers" = 1 ] || set -- -n "$workers" --dist worksteal "$@"
  phase "$name" nice -n "${niceness:-0}" .venv/bin/python -m pytest -q -rfE -p no:cacheprovider -m "$markers" \
    --junitxml="$results/$name.xml" "$@"
}

running=
py_in_background() { # as py
  py "$@" >"$results/$1.log" 2>&1 &
  running="$running $1:$!"
}

wait_for_background() {
  local job
  for job in $running; do
    wait "${job#*:}" || broken="$broken ${job%:*}"
    cat "$results/${job%:*}.log"
  done
}

ignoring() { printf ' --ignore=%s' tests/browser tests/process "$@"; }

compile_partitioner() { # once, instead of in every site that a test starts
  # Unlike "python -m", this keeps its priority, so it also ends on a busy machine.
  .venv/bin/python -c 'from consensus.redistribution.partitioner import cache
if not cache.is_warm():
    from consensus.redistribution.partitioner.warm_up import warm
    warm()'
}

fast_in_parts() { # MORE_MARKERS WORKERS FOLDERS_TO_LEAVE_OUT...
  # Many tests wait for timers and disks, so there are two processes for each core. Each imports only its part.
  local markers="not process and not browser and not deep $1" workers="$2"
  local nodes="tests/client tests/net tests/node" tools="tests/benchmark tests/course tests/supervisor"
  shift 2
  py_in_background site "$markers" "$workers" tests/site
  py_in_background nodes "$markers" "$workers" $nodes
  py_in_background tools "$markers" "$workers" $tools
  py others "$markers" "$workers" $(ignoring tests/site $nodes $tools "$@") tests
}

javascript() {
  if [ -n "${CI:-}" ] || scripts/setup.sh has-node; then
    phase javascript npm test --silent
  else
    echo "the JavaScript tests: they need Node.js 26 or later" >"$results/javascript.skipped"
  fi
}

every_kind() { # MORE_MARKERS PROCESS_WORKERS BROWSER_WORKERS
  local simulated="tests/core tests/sandbox tests/simulation tests/topology tests/transcripts" virtual="tests/redistribution tests/virtual"
  local process compiler
  process=$(grep -rl --include='*.py' 'mark\.process' tests | sed 's|/conftest\.py$||' | sort)
  compile_partitioner &
  compiler=$!
  fast_in_parts "$1" "$half" $simulated $virtual
  wait "$compiler" || broken="$broken partitioner"
  # These fast tests never wait. At a low priority, they use the processor while the next phases wait.
  # On a busy machine that priority would starve them, which the few tests of a short run do not repay.
  [ "$mode" = short ] || niceness=10
  py_in_background simulated "not process and not deep $1" "$half" --timeout=900 $simulated
  py_in_background virtual "not process and not deep $1" "$half" --timeout=900 $virtual
  niceness=0
  [ "$mode" = long ] || javascript
  py browser "not controls $1" "$3" tests/browser
  py process "process and not deep $1" "$2" $process
}

case $mode in
  fast) fast_in_parts "and not long" 1 ;;
  short) every_kind "and short" "$half" "$half" ;; # each worker starts a bank, which few tests do not repay
  long) every_kind "and not short" $((cores + half)) "$cores" ;;
  all) every_kind "" $((cores + half)) "$cores" ;;
  deep)
    py deep deep "$cores"
    phase seeds .venv/bin/python manage.py simulate --random-seeds 300
    ;;
  controls)
    export BROWSER_CONTROLS="$results/controls"
    py browser "not alone" "$cores" tests/browser
    py browser-alone alone 1 tests/browser
    phase controls .venv/bin/python scripts/check_controls.py "$BROWSER_CONTROLS"
    ;;
  *) echo "usage: test.sh fast | short | long | all | deep | controls" >&2; exit 2 ;;
esac
wait_for_background

.venv/bin/python scripts/test_summary.py "$results" "$(($(date +%s) - started))" $broken
