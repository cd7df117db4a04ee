#!/usr/bin/env bash
# Runs the tests in phases, and prints their totals. Usage: test.sh MODE [--continue | --failed] [PHASE...]
#   fast      tests that need neither a real bank nor a browser, except those marked "long" (make check)
#   short     every kind of test, the slow kinds as the sample in tests/short_run.py (make test)
#   long      what "short" leaves out (make test-long)
#   all       "short" and "long" in one pass (make test-all)
#   ci        "all", and the linters (.ci/run, which explains the options)
#   deep      tests that are too slow for "all", and the simulation from a random seed (make deep)
#   controls  every browser test; fails if a page has a control that no test used (make controls)
# Each phase leaves its output, its state and its tests' outcomes in test-results/MODE.
# TEST_RESULTS replaces the folder test-results, and TEST_CORES the number of cores.
# It must work in bash 3.2, which macOS has, so it uses nothing that dash lacks.
set -u
cd "$(dirname "$0")/.."

refuse() { echo "test.sh: $*" >&2; exit 2; }
has() { case " $1 " in *" $2 "*) ;; *) return 1 ;; esac; } # WORDS WORD

mode=${1:-all}
[ $# = 0 ] || shift
case $mode in
  fast) phases="site nodes tools others" ;;
  short | all) phases="site nodes tools others simulated virtual javascript browser process" ;;
  long) phases="site nodes tools others simulated virtual browser process" ;;
  ci) phases="lint site nodes tools others simulated virtual javascript browser process" ;;
  deep) phases="deep seeds" ;;
  controls) phases="browser browser-alone controls" ;;
  *) refuse "the modes are fast, short, long, all, ci, deep and controls" ;;
esac
again=
case ${1:-} in --continue | --failed) again=$1 && shift ;; esac
for name in "$@"; do
  has "$phases" "$name" || refuse "$name is not among the phases: $phases"
done
chosen=${*:-$phases}

cores=$(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)
[ "$cores" -le 6 ] || cores=6 # a worker may have a bank and a browser, so memory is the next limit
cores=${TEST_CORES:-$cores}
case $cores in 0* | *[!0-9]*) refuse "TEST_CORES must be a positive number" ;; esac
half=$(((cores + 1) / 2))

results=${TEST_RESULTS:-test-results}/$mode
if [ -n "$again" ]; then
  [ -d "$results" ] || refuse "$results has no earlier run"
else
  rm -rf "$results" && mkdir -p "$results" || exit 2
  for name in $chosen; do echo unfinished >"$results/$name.state"; done
fi
results=$(cd "$results" && pwd)

# The tests start thousands of Python processes, which must not compile the same modules again and again.
unset PYTHONDONTWRITEBYTECODE
# Nor must each import of NumPy start threads, which spin for a tenth of a second.
export OPENBLAS_NUM_THREADS=1
started=$(date +%s)
trap 'exit 130' INT

is_due() { # PHASE
  has "$chosen" "$1" && grep -qsvx passed "$results/$1.state" || return 1
  [ "$again" != --failed ] || grep -qsx failed "$results/$1.state" || grep -qs ',"failed",' "$results/$1.outcomes"
}

phase() { # NAME COMMAND...
  local name="$1" began state=failed
  shift
  is_due "$name" || return 0
  began=$(date +%s)
  printf '\n--- %s\n' "$name"
  { "$@" </dev/null 2>&1 && touch "$results/$name.ok"; } | tee "$results/$name.log"
  ! rm "$results/$name.ok" 2>/dev/null || state=passed
  printf -- '--- %s %s in %s s\n' "$name" $state "$(($(date +%s) - began))"
  [ "$again $state" != "--failed passed" ] || state=unfinished # some of its tests may never have run
  echo $state >"$results/$name.state"
}

in_background() { # COMMAND...   Its output is printed in one piece when it ends.
  {
    output=$("$@")
    [ -z "$output" ] || printf '%s\n' "$output"
  } &
}

run_pytest() {
  nice -n "${niceness:-0}" .venv/bin/python -m pytest -q -rfE -p no:cacheprovider -p tests.outcomes "$@"
  local status=$?
  [ $status = 0 ] || { [ $status = 5 ] && [ -n "$again" ]; } # 5: no test was left
}

py() { # NAME MARKERS WORKERS EXTRA...
  local name="$1" markers="$2" workers="$3"
  shift 3
  [ "$workers" = 1 ] || set -- -n "$workers" --dist worksteal "$@"
  [ "$again" != --failed ] || set -- --only-failed "$@"
  phase "$name" run_pytest -m "$markers" --outcomes="$results/$name.outcomes" "$@"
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
  in_background py site "$markers" "$workers" tests/site
  in_background py nodes "$markers" "$workers" $nodes
  in_background py tools "$markers" "$workers" $tools
  py others "$markers" "$workers" $(ignoring tests/site $nodes $tools "$@") tests
}

javascript() {
  if [ -n "${CI:-}" ] || scripts/setup.sh has-node; then
    npm test --silent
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
  wait "$compiler" || exit 1
  # These fast tests never wait. At a low priority, they use the processor while the next phases wait.
  # On a busy machine that priority would starve them, which the few tests of a short run do not repay.
  [ "$mode" = short ] || niceness=10
  in_background py simulated "not process and not deep $1" "$half" --timeout=900 $simulated
  in_background py virtual "not process and not deep $1" "$half" --timeout=900 $virtual
  niceness=0
  phase javascript javascript
  py browser "not controls $1" "$3" tests/browser
  py process "process and not deep $1" "$2" $process
}

case $mode in
  fast) fast_in_parts "and not long" 1 ;;
  short) every_kind "and short" "$half" "$half" ;; # each worker starts a bank, which few tests do not repay
  long) every_kind "and not short" $((cores + half)) "$cores" ;;
  all) every_kind "" $((cores + half)) "$cores" ;;
  ci)
    # Tests of plans need the partitioner compiled. That keeps a core busy for a minute, and mypy the other.
    in_background phase lint nice -n 10 scripts/lint.sh
    if [ "$chosen" != lint ]; then
      compile_partitioner || exit 1
      every_kind "" $((cores + half)) "$cores"
    fi
    ;;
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
esac
wait

.venv/bin/python -m tests.summary "$results" "$(($(date +%s) - started))" && exit
[ "$again" = --failed ] && ! grep -qx failed "$results"/*.state
