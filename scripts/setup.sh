#!/usr/bin/env bash
# Install what a make target needs. setup.sh venv [REQUIREMENTS] | node | has-node | chromium [optional] | jdk | go | servers
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# Trust what the system trusts, as pip and curl do (older versions of uv know the second name only).
export UV_SYSTEM_CERTS=${UV_SYSTEM_CERTS:-true} UV_NATIVE_TLS=${UV_NATIVE_TLS:-true}

say() { printf '==> %s\n' "$*" >&2; }
fail() { printf 'setup: %s\n' "$*" >&2; exit 2; }

versions='>=3.11' needed='Python 3.11 or later'
case $(uname -sm) in
  MINGW* | MSYS* | CYGWIN*) fail "Paxos Bank needs Unix sockets and signals. On Windows, use WSL 2: wsl --install" ;;
  'Darwin x86_64') versions='>=3.11,<3.14' needed='Python 3.11 to 3.13 (numba supports no later one on an Intel Mac)' ;;
esac

have_uv() { command -v uv >/dev/null 2>&1 && uv --version >/dev/null 2>&1; }

own_uv() { # the pinned one: pip takes minutes for what uv does in seconds
  local pin status=0
  pin=$(mktemp)
  awk '/^uv==/ { on = 1 } on && !/^(uv|    --hash)/ { exit } on' requirements-dev.txt >"$pin"
  with_pip "$pin" || status=$?
  rm -f "$pin"
  return "$status"
}

with_pip() { # REQUIREMENTS
  .venv/bin/python -m pip --version >/dev/null 2>&1 || .venv/bin/python -m ensurepip >/dev/null || return
  .venv/bin/python -m pip install --quiet --disable-pip-version-check --require-hashes -r "$1"
}

usable_python() { # it runs, and the requirements exist for it
  "$1" -c 'import platform, sys
is_intel_mac = (platform.system(), platform.machine()) == ("Darwin", "x86_64")
sys.exit(not (3, 11) <= sys.version_info < ((3, 14) if is_intel_mac else (4,)))' >/dev/null 2>&1
}

find_python() {
  local name
  # Distributions build theirs with every optimisation, version managers mostly do not: the bank is a sixth faster.
  if [ -z "${PYTHON:-}" ] && usable_python /usr/bin/python3 && /usr/bin/python3 -c 'import ensurepip' 2>/dev/null; then
    echo /usr/bin/python3
    return
  fi
  for name in "${PYTHON:-}" python3 python3.15 python3.14 python3.13 python3.12 python3.11 python; do
    if [ -n "$name" ] && command -v "$name" >/dev/null 2>&1 && usable_python "$name"; then
      command -v "$name"
      return
    fi
  done
}

apt_install() { # root on a Debian only
  [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null 2>&1 || return 1
  say "installing $* with apt-get"
  DEBIAN_FRONTEND=noninteractive apt-get update -qq >&2 &&
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >&2 </dev/null
}

make_venv() {
  if [ -e .venv ] && ! usable_python .venv/bin/python; then
    say "the environment in .venv is incomplete or lacks $needed; making it anew"
    rm -rf .venv
  fi
  [ -e .venv ] && return
  local python
  [ -z "${PYTHON:-}" ] || usable_python "$PYTHON" || say "$PYTHON is not $needed; looking for another"
  python=$(find_python)
  say "making .venv"
  if have_uv; then
    uv venv --quiet --python "${python:-$versions}" .venv || fail "uv could not make .venv with $needed (see above)"
  else
    [ -n "$python" ] || fail "$needed is needed and was not found; set PYTHON=/path/to/python3"
    if ! "$python" -m venv .venv 2>/dev/null; then
      rm -rf .venv
      apt_install python3-venv && "$python" -m venv .venv ||
        { rm -rf .venv; fail "$python cannot make virtual environments; on Debian: apt-get install python3-venv"; }
    fi
  fi
}

install_venv() {
  local requirements=$1
  make_venv
  install -m 755 scripts/paxos-bank .venv/bin/
  [ -n "$requirements" ] || return 0
  say "installing $requirements"
  PATH=$PWD/.venv/bin:$PATH
  if have_uv || own_uv; then
    # Compiled once, as pip does it: else each start compiles the site's packages where Python may write no bytecode.
    # Of a developer's packages, few modules are ever imported, so Python compiles those if it may.
    local compile=--compile-bytecode
    [ "$requirements" != requirements-dev.txt ] || [ -n "${PYTHONDONTWRITEBYTECODE:-}" ] || compile=--no-compile-bytecode
    uv pip install --quiet "$compile" --python .venv/bin/python --require-hashes -r "$requirements" && return
    say "uv could not install it (see above); trying pip"
  fi
  with_pip "$requirements" ||
    fail "pip could not install $requirements (see above); without pip in .venv, on Debian: apt-get install python3-venv, then make clean"
}

has_node() {
  command -v npm >/dev/null 2>&1 && node -e 'process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)' 2>/dev/null
}

install_node() { # linters and tests of static/ only; the site itself needs no Node.js
  has_node || fail "Node.js 20 or later with npm is needed for the tests and linters of static/; see https://nodejs.org"
  say "installing node_modules"
  npm ci --no-audit --no-fund --loglevel=error >&2 </dev/null || fail "npm ci failed (see above)"
}

install_chromium() { # [optional]
  local advice
  advice=$(.venv/bin/python -c 'from tests import programs
try: print("" if programs.find_browser() else programs.NO_BROWSER)
except OSError as error: raise SystemExit(f"setup: {error}")')
  [ -z "$advice" ] || apt_install chromium-headless-shell || [ "$1" = optional ] || fail "$advice"
}

install_program() { # PROGRAM PACKAGE
  command -v "$1" >/dev/null 2>&1 && return
  apt_install "$2" && command -v "$1" >/dev/null 2>&1 ||
    fail "$1 is missing and could not be installed here; make deep needs it: apt-get install $2, as root"
}

case "${1:-}" in
  venv) install_venv "${2:-}" ;;
  node) install_node ;;
  has-node) has_node ;;
  chromium) install_chromium "${2:-}" ;;
  jdk) install_program javac default-jdk-headless ;;
  go) install_program go golang-go ;;
  servers)
    install_program nginx nginx-light
    install_program pg_ctlcluster postgresql
    command -v etcd >/dev/null 2>&1 || apt_install etcd-server || say "etcd is missing, so its test will be skipped"
    install_program ip iproute2
    # Up to Debian 12, promtool is part of the package prometheus.
    command -v promtool >/dev/null 2>&1 || apt_install promtool || install_program promtool prometheus
    ;;
  *) fail "usage: setup.sh venv [REQUIREMENTS] | node | has-node | chromium [optional] | jdk | go | servers" ;;
esac
