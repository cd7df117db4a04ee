# The tests that are too slow for every push (CONTRIBUTING.md).
name: Weekly

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        target: [deep, controls]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # some tests run earlier releases
          persist-credentials: false
      - id: python
        uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      # As root, make deep installs the servers that it needs, and can make network namespaces.
      - name: make ${{ matrix.target }}
        env:
          PYTHON: ${{ steps.python.outputs.python-path }}
          TARGET: ${{ matrix.target }}
        run: |
          as_root() { sudo --set-home env "PATH=$PATH" "PYTHON=$PYTHON" CI=true "$@"; }
          as_root git config --global --add safe.directory "$PWD"
          as_root make setup
          as_root .venv/bin/playwright install --with-deps chromium-headless-shell
          as_root make "$TARGET"
