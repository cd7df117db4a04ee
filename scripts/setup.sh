#!/usr/bin/env bash
# Install what a make target needs. setup.sh venv [REQUIREMENTS] | node | has-node | chromium [optional] | jdk | go | servers
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# Trust what the system trusts, as pip and curl do (older versions of uv know the second name only).
export UV_SYSTEM_CERTS=${UV_SYSTEM_CERTS:-true} UV_NATIVE_TLS=${UV_NATIVE_TLS:-true}

say() { printf '==> %s\n' "$*" >&2; }
fail() { printf 'setup: %s\n' "$*" >&2; exit 2; }

oldest=$(<.python-version)
needed="Python $oldest or later"
case $(uname -sm) in
  MINGW* | MSYS* | CYGWIN*) fail "Paxos Bank needs Unix sockets and signals. On Windows, use WSL 2: wsl --install" ;;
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

usable_python() { # it runs, and is not too old
  "$1" -c "import sys; sys.exit(sys.version_info < (${oldest/./, }))" >/dev/null 2>&1
}

find_python() { # the one that the user names, else that of .python-version, else a later one
  local name folder path
  for name in "${PYTHON:-}" "python$oldest" python3 $(compgen -c python3. | grep -Ex 'python3\.[0-9]+') python; do
    name=$(command -v "$name") || continue
    # In this folder, a version manager such as pyenv offers only the version of .python-version.
    for folder in . /; do
      path=$(cd "$folder" && "$name" -c 'import sys; print(sys.executable)' 2>/dev/null) || continue
      if usable_python "$path"; then
        echo "$path"
        return
      fi
    done
  done
}

apt_install() { # root on a Debian only
  [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null 2>&1 || return 1
  say "installing $* with apt-get"
  DEBIAN_FRONTEND=noninteractive apt-get update -qq >&2 &&
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >&2 </dev/null
}

make_venv() {
  usable_python .venv/bin/python && return
  local python
  [ -z "${PYTHON:-}" ] || usable_python "$PYTHON" || say "$PYTHON is not $needed; looking for another"
  python=$(find_python)
  if [ -z "$python" ] && have_uv; then # uv can download one
    uv python install --quiet --no-bin "$oldest" || true
    python=$(uv python find --system --no-project ">=$oldest") || true
  fi
  [ -n "$python" ] || fail "$needed is needed and was not found. Install it, or set PYTHON=/path/to/python3"
  [ ! -e .venv ] || say "the environment in .venv is incomplete or lacks $needed"
  say "making .venv with $python"
  rm -rf .venv
  if have_uv; then
    uv venv --quiet --python "$python" .venv || fail "uv could not make .venv (see above)"
  elif ! "$python" -m venv .venv 2>/dev/null; then
    rm -rf .venv
    apt_install "${python##*/}-venv" && "$python" -m venv .venv ||
      { rm -rf .venv; fail "$python cannot make virtual environments; on Debian: apt-get install ${python##*/}-venv"; }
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
  command -v npm >/dev/null 2>&1 && node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' 2>/dev/null
}

install_node() { # linters and tests of static/ only; the site itself needs no Node.js
  has_node || fail "Node.js 26 or later with npm is needed for the tests and linters of static/; see https://nodejs.org"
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
