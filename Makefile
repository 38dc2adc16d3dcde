PYTHON3 ?= python3
PYTHON := .venv/bin/python
QUICK_TESTS := tests/unit tests/components tests/program tests/model
# The main job from the first `up` to the last `destroy`, and what goes wrong on the way.
MAIN_JOB := tests/lab/test_life.py tests/lab/test_errors.py
# What `make test` runs. Its lab files use only the tools that `make up` installs.
DEFAULT_TESTS := $(MAIN_JOB) tests/lab/test_day_two.py $(QUICK_TESTS)
OTHER_TESTS := $(filter-out $(DEFAULT_TESTS),$(sort $(wildcard tests/lab/test_*.py))) lab/tests
# Several files at a time, each by itself in order: tests of one life build on each other. They wait more than they compute.
# Programs in Go that share a busy machine spend an eighth less time when each uses one processor.
PYTEST := GOMAXPROCS=1 $(PYTHON) -m pytest -n 4 --dist loadfile --no-loadscope-reorder --durations=15 --summary
# Real nodes need most of two cores: beside other labs, Cilium compiles for longer than pods wait, or the API servers of those labs time out.
REAL := -n 0 -m real_nodes
EMULATED := -m "not real_nodes"
# What has more to show than `make test-all` asks for.
SOAK_TESTS := tests/model tests/unit $(sort $(wildcard tests/lab/soak_*.py lab/tests/soak_*.py lab/tests/test_hetzner_*.py)) \
  $(patsubst %,tests/lab/test_%.py,killed_engine killed_upgrade load_balancer matrix rehearsal)
# The flags of the installation, so that checks find its compiled packages.
GO := GOFLAGS="-mod=readonly -trimpath -buildvcs=false -gcflags=all=-dwarf=false" CGO_ENABLED=0 GOWORK=off go
UPGRADE ?= --upgrade
# For every system and every supported Python, and without the address of the package index.
LOCK := $(PYTHON) -m uv pip compile pyproject.toml --quiet --universal --python-version 3.11 \
  --no-annotate --custom-compile-command "make lock" $(UPGRADE)

# Each run of Pulumi starts four Python processes: without compiled modules they take five times as long.
unexport PYTHONDONTWRITEBYTECODE
# Programs in Go, the compiler included, spend a quarter less time when they clear their memory less often.
export GOGC ?= 400
export GOMEMLIMIT ?= 1GiB

.DEFAULT_GOAL := help
.PHONY: help install install-all install-emulated venv lock up down env recover status check smoke soak lint test test-all test-rest test-real test-lab test-go bench acceptance

help: ## This list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

install: ## The virtualenv in .venv and the lab's tools in .lab (the first run downloads or builds them)
	@$(PYTHON3) -m lab install

install-all: ## Also the tools that are installed on first use: helm, an older Kubernetes, real nodes
	@$(PYTHON3) -m lab install --all

up: install ## Start the lab and create a cluster in it with Pulumi
	@$(PYTHON) -m lab up

env: venv ## Print the shell exports for the lab: eval "$(make -s env)"
	@$(PYTHON) -m lab env

status: venv ## Show the lab's daemons, servers and nodes
	@$(PYTHON) -m lab status

recover: venv ## Finish what a killed pulumi left behind
	@$(PYTHON) -m lab recover

down: venv ## Destroy the cluster and end the lab
	@$(PYTHON) -m lab down

check: venv lint ## Format, lint, types and the tests that need no lab; also on macOS
	@$(PYTEST) -n 2 $(QUICK_TESTS)

smoke: install lint ## The checks and the life of one cluster in the lab; minutes
	@$(PYTEST) $(MAIN_JOB) $(QUICK_TESTS)

test: install lint ## The checks, the life of one cluster and its day two; minutes
	@LAB_INSTALL=never $(PYTEST) $(DEFAULT_TESTS)

test-all: install-emulated lint ## That, all other tests with emulated nodes, and the lab's own tests
	@$(PYTEST) $(EMULATED) tests lab/tests

test-rest: install-emulated ## The tests of test-all that test does not run
	@$(PYTEST) $(EMULATED) $(OTHER_TESTS)

test-real: ## The tests with real Talos nodes; needs root and Linux 6.15 or newer
	@$(PYTHON3) -m lab install real-nodes
	@$(PYTHON3) -m lab install
	@$(PYTEST) $(REAL) tests/lab

soak: install-all ## More lives, points to kill at, settings and real nodes, and the emulation; long, before a release
	@seed=$${OXIDE_SOAK:-$$(date +%s)} && echo "OXIDE_SOAK=$$seed make soak runs the same examples" && \
	  export OXIDE_SOAK=$$seed && $(PYTEST) $(REAL) $(SOAK_TESTS) && \
	  $(PYTEST) --hypothesis-seed=$$seed $(EMULATED) $(SOAK_TESTS)

test-lab: install-all ## Only the tests in the lab, with real nodes where they can run
	@$(PYTEST) $(REAL) tests/lab
	@$(PYTEST) $(EMULATED) tests/lab lab/tests

test-go: install ## Vet and test the lab's Go code
	@cd lab && $(GO) vet ./... && $(GO) test ./...

acceptance: venv ## The life of a small cluster at the real Hetzner, for cents; with HCLOUD_TOKEN of an empty project
	@$(PYTHON) -m tests.acceptance

bench: install ## Ratios of whole runs; slow, and for a quiet machine
	@$(PYTHON) -m bench

lock: venv ## Update the lock files to the newest versions; with UPGRADE=, change only what must
	@$(LOCK) --output-file requirements.txt
	@$(LOCK) --output-file requirements-dev.txt --extra dev --constraints requirements.txt

install-emulated:
	@$(PYTHON3) -m lab install --all --no-real-nodes

venv:
	@$(PYTHON3) -m lab install virtualenv

lint: venv
	@$(PYTHON) -m ruff check .
	@$(PYTHON) -m ruff format --check --quiet .
	@$(PYTHON) -m mypy --strict oxide_components __main__.py
	@$(PYTHON) -m mypy --exclude lab/tests lab bench
	@.venv/bin/lint-imports --no-logo --no-cache
	@if command -v gofmt >/dev/null; then \
	  unformatted=$$(gofmt -l lab); \
	  test -z "$$unformatted" || { echo "not gofmt-ed: $$unformatted" >&2; exit 1; }; \
	fi
