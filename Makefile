# Each target installs its dependencies into this folder; run as root, tests also install Debian's Chromium if there is no browser.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
.PRECIOUS: .venv/bin/python

PORT ?= 8000
DATA ?= var
ARGS ?=
PY := .venv/bin/python
RUN := .venv/.installed-run
DEV := .venv/.installed-dev
NODE := node_modules/.installed
STATIC_SCRIPTS := $(wildcard package.json package-lock.json)

.PHONY: help setup run start stop status lint check test-tools test test-long test-all controls deep test-kubernetes sim soak mutants exhaustive fuzz bench bench-wide bench-laptop bench-rest bench-live bench-loop bench-sizes bench-memory bench-peers bench-ui bench-partition bench-redistribution bench-traces bench-sandbox playground docs manual diagrams screenshots requirements clean

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## /{printf "  make %-20s %s\n", $$1, $$2}' Makefile

# --- set up -----------------------------------------------------------------

# If .venv was moved or removed, everything is installed again.
$(PY):
	@scripts/setup.sh venv

$(RUN): requirements.txt .python-version scripts/setup.sh $(PY)
	@scripts/setup.sh venv requirements.txt
	@touch $@

$(DEV): requirements-dev.txt .python-version scripts/setup.sh $(PY)
	@scripts/setup.sh venv requirements-dev.txt
	@touch $@ $(RUN)

$(NODE): $(STATIC_SCRIPTS) scripts/setup.sh
	@scripts/setup.sh node
	@mkdir -p node_modules && touch $@

setup: $(DEV) ## Make .venv with everything for running and developing

# --- run --------------------------------------------------------------------

run: $(RUN) ## Start the bank and the site: PORT=8000 DATA=var ARGS="--clusters 4"
	@exec $(PY) manage.py runbank --port $(PORT) --data-dir "$(DATA)" $(ARGS)

start: $(RUN) ## The same in the background
	@exec $(PY) scripts/background.py start "$(DATA)" --port $(PORT) $(ARGS)

stop: $(RUN) ## Stop the background bank
	@exec $(PY) scripts/background.py stop "$(DATA)"

status: $(RUN) ## Show what runs in the background
	@exec $(PY) scripts/background.py status "$(DATA)"

playground: $(RUN) $(NODE) ## Learn and the sandbox as static files, in dist/playground: ARGS="--stories mine.txt"
	@exec $(PY) -m playground.build $(ARGS)

# --- check ------------------------------------------------------------------

lint: $(DEV) $(NODE) ## Formatting, lint, types, import rules, templates, scripts, requirements
	@scripts/lint.sh

check: $(DEV) $(NODE) ## Lint and the fast tests
	@scripts/lint.sh
	@scripts/test.sh fast

# Node.js and the browser are optional here: the tests that need them report what is missing.
test-tools: $(DEV)
	@if scripts/setup.sh has-node; then $(MAKE) --silent $(NODE); fi
	@scripts/setup.sh chromium optional

test: test-tools ## The fast tests, and a sample of simulations, real processes and a real browser
	@scripts/test.sh short

test-long: test-tools ## The tests that make test leaves out
	@scripts/test.sh long

test-all: test-tools ## Both in one pass
	@scripts/test.sh all

controls: $(DEV) $(NODE) ## Use every control of every page in a real browser
	@scripts/setup.sh chromium
	@scripts/test.sh controls

deep: $(DEV) $(NODE) ## Slow tests: every crash point, rare mutations, banks in Java and Go, several hosts, nginx, JupyterLab, PostgreSQL and etcd
	@scripts/setup.sh jdk
	@scripts/setup.sh go
	@scripts/setup.sh servers
	@scripts/setup.sh chromium
	@scripts/test.sh deep

test-kubernetes: $(DEV) ## The Kubernetes guide on a real cluster in namespaces, as root: ARGS="--steps leader,drain"
	@exec $(PY) -m tests.kubernetes $(ARGS)

sim: $(DEV) ## The simulation under 100 seeds, of one cluster and of several
	@exec $(PY) manage.py simulate --seeds 1..100 $(ARGS)

soak: $(DEV) ## Fresh seeds: 1,000 of the virtual bank, 2,000 long ones of the simulation. Only the latter: ARGS="--seeds 1..5000 --steps 50000"
	@$(if $(ARGS),,$(PY) -m tests.virtual --random-seeds 1000)
	@exec $(PY) manage.py simulate $(or $(ARGS),--random-seeds 2000 --steps 20000)

mutants: $(DEV) ## Random faults in the code that handles money, and which of them no test notices: ARGS="--count 40 --seed 7"
	@exec $(PY) -m tests.mutants $(ARGS)

exhaustive: $(DEV) ## Every interleaving of small worlds on the real replica, millions of states: ARGS="quick"
	@exec $(PY) manage.py simulate --exhaustive $(or $(ARGS),all)

fuzz: $(DEV) ## REST against its OpenAPI document, on a bank of its own: ARGS="--examples 500 --seed 2"
	@exec $(PY) scripts/fuzz.py $(ARGS)

bench: $(RUN) ## The bank and the floor in turn, under each load with a target: ARGS="--quick"
	@exec $(PY) manage.py bench --against-floor $(ARGS)

bench-wide: $(RUN) ## The processor time of each feature, at its usual size and ten times that: ARGS="--only pay"
	@exec $(PY) -m benchmarks.wide $(ARGS)

bench-laptop: $(RUN) ## What the bank costs a laptop, row by row: ARGS="--only idle"
	@exec $(PY) -m benchmarks.laptop $(ARGS)

bench-rest: $(RUN) ## Transfers over REST, single, in batches and in bulks: ARGS="--duration 4"
	@exec $(PY) -m benchmarks.rest $(ARGS)

bench-live: $(RUN) ## Throughput with and without a reader of /ws/live/: ARGS="--rounds 9"
	@exec $(PY) -m benchmarks.live $(ARGS)

bench-loop: $(DEV) ## The longest stall of the site's event loop under large inputs, against a limit of 50 ms
	@LOOP_WATCH=time $(PY) -m pytest -q -s tests/site/test_event_loop.py

bench-sizes: $(RUN) ## Throughput by clusters, clients, accounts and slot size: ARGS="--only accounts --rounds 3"
	@exec $(PY) -m benchmarks.sizes $(ARGS)

bench-memory: $(RUN) ## Memory of nodes and site over ten minutes of load: ARGS="--duration 100"
	@exec $(PY) -m benchmarks.memory $(ARGS)

bench-peers: $(RUN) ## The bank, PostgreSQL and etcd under the same load: ARGS="--rounds 3"
	@exec $(PY) -m benchmarks.peers $(ARGS)

bench-partition: $(RUN) ## Cuts of the partitioner, effect and time of plans: MTKAHYPAR_PYTHON=python ARGS="--only plans"
	@exec $(PY) -m benchmarks.partition $(ARGS)

bench-traces: $(RUN) ## A folder of traces in epochs, under our placement and others: ARGS="FOLDER --rounds 3"
	@exec $(PY) -m benchmarks.traces $(ARGS)

bench-redistribution: $(RUN) ## Throughput, unavailability and outcomes while accounts move
	@exec $(PY) -m benchmarks.redistribution $(ARGS)

bench-sandbox: $(RUN) ## How long a class waits for the sandbox, and what that costs the bank: ARGS="--visitors 60"
	@exec $(PY) -m benchmarks.sandbox $(ARGS)

bench-ui: $(DEV) ## Frame rate and memory of the live pages at 4,000 events a second: ARGS="--heap 300"
	@scripts/setup.sh chromium
	@exec $(PY) -m benchmarks.ui $(ARGS)

docs: $(DEV) ## Check links, anchors and diagrams of the documentation
	@exec $(PY) scripts/check_docs.py

manual: $(RUN) ## The documentation as web pages with a search, in dist/manual
	@exec $(PY) -m bankweb.manual.build dist

diagrams: $(DEV) ## Draw the manual's Mermaid diagrams anew, with npm and a browser
	@scripts/setup.sh chromium
	@exec $(PY) scripts/diagrams.py

screenshots: $(DEV) ## Make docs/images anew from a running bank
	@scripts/setup.sh chromium
	@exec $(PY) scripts/screenshots.py

requirements: $(DEV) ## Compile requirements*.txt from pyproject.toml
	@exec $(PY) scripts/requirements.py compile $(ARGS)

clean: ## Remove what was built and installed here; banks (var/) stay
	rm -rf .venv node_modules test-results dist staticfiles .pytest_cache .mypy_cache .ruff_cache .import_linter_cache .hypothesis
	find bankweb benchmarks consensus scripts tests -name __pycache__ -type d -prune -exec rm -rf {} +
