PYTHON3 ?= python3
PYTHON := .venv/bin/python
QUICK_TESTS := tests/unit tests/repo
# The main job from the first `up` to the last `destroy`, and what goes wrong on the way.
MAIN_JOB := tests/lab/lifecycle/test_create_and_scale.py tests/lab/lifecycle/test_errors.py
# The lives that notice a missing drain, guard or journal entry, or a fact that is taken for granted.
CORE_MODEL := tests/model/test_core_lives.py tests/model/test_core_guards.py tests/model/test_skipped_writers.py \
  tests/model/test_config_effect.py
# What `make test` runs. Its lab files use only the tools that `make up` installs.
DEFAULT_TESTS := $(MAIN_JOB) tests/lab/lifecycle/test_day_two.py $(CORE_MODEL) $(QUICK_TESTS)
OTHER_TESTS := $(filter-out $(DEFAULT_TESTS),$(sort $(wildcard tests/lab/*/test_*.py tests/model/test_*.py))) lab/tests
# More processes than cores, because lab tests mostly wait.
# On a busy machine, Go programs take an eighth less time with GOMAXPROCS=1.
PYTEST := GOMAXPROCS=1 $(PYTHON) -m pytest -n 4 --durations=15 --summary
# Real nodes need most of two cores: beside other labs, Cilium compiles for longer than pods wait, or the API servers of those labs time out.
REAL := -n 0 -m real_nodes
EMULATED := -m "not real_nodes"
NOT_SLOW := -m "not slow"
SOAK_FILES := $(sort $(wildcard tests/lab/soak/soak_*.py lab/tests/soak_*.py))
# The parts of the soak. `model` and `lab` cover more cases in a soak than in `make test-all`.
PARTS ?= real model lab acceptance applications updates recovery other
soak_files = $(wildcard $(patsubst %,tests/lab/soak/soak_%.py,$(1)))
SOAK_real := $(wildcard tests/lab/*/test_*.py) $(SOAK_FILES)
SOAK_model := tests/model $(QUICK_TESTS) $(sort $(wildcard lab/tests/test_hetzner_*.py))
SOAK_lab := $(shell grep -l -e tests.support.soak -e small_cluster tests/lab/*/test_*.py)
SOAK_acceptance := $(call soak_files,acceptance bench sold_out limits)
SOAK_applications := $(call soak_files,applications restore examples samples data_disks)
SOAK_updates := $(call soak_files,traffic* rollouts ca_rotation* wait_for newer_kubernetes kubelet_config)
SOAK_recovery := $(call soak_files,killed_* unfinished_* *_outage* hung_nodes lost_servers replace blocked_address)
SOAK_other := $(filter-out $(SOAK_acceptance) $(SOAK_applications) $(SOAK_updates) $(SOAK_recovery),$(SOAK_FILES))
# The flags of the installation, so that checks find its compiled packages.
GO_FLAGS = $(shell $(PYTHON3) -c 'from lab.tools.build import GO_FLAGS; print(GO_FLAGS)')
GO = GOFLAGS="$(GO_FLAGS)" CGO_ENABLED=0 GOWORK=off go
LOWEST ?= .lab/lowest
UPGRADE ?= --upgrade
# For every system and every supported Python, and without the address of the package index.
LOCK := $(PYTHON) -m uv pip compile pyproject.toml --quiet --universal --python-version 3.15 \
  --no-annotate --custom-compile-command "make lock" $(UPGRADE)

# Each run of Pulumi starts four Python processes: without compiled modules they take five times as long.
unexport PYTHONDONTWRITEBYTECODE
# Go programs take a quarter less time with less frequent garbage collection.
export GOGC ?= 400
export GOMEMLIMIT ?= 1GiB

.DEFAULT_GOAL := help
.PHONY: help install install-all install-emulated collect-soak vet venv lock up down env recover status check smoke soak lint test test-all test-rest test-releases test-real test-newest test-lowest test-go bench acceptance

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

install: ## Install the virtualenv in .venv, and download or build the lab's tools in .lab
	@$(PYTHON3) -m lab install

install-all: ## Also install the on-demand tools: helm, an older Kubernetes, real nodes
	@$(PYTHON3) -m lab install --all

up: install ## Start the lab and create a cluster in it with Pulumi
	@$(PYTHON) -m lab up

env: venv ## Print the shell exports for the lab: eval "$(make -s env)"
	@$(PYTHON) -m lab env

status: venv ## Show the lab's daemons, servers and nodes
	@$(PYTHON) -m lab status

recover: venv ## Recover the lab's stack after pulumi was killed
	@$(PYTHON) -m lab recover

down: venv ## Destroy the cluster and stop the lab
	@$(PYTHON) -m lab down

check: venv lint ## Run the linters and the quick tests that need no lab
	@$(PYTEST) -n 3 $(NOT_SLOW) $(QUICK_TESTS)

smoke: install lint ## Run check, and test one cluster from creation to deletion in the lab (minutes)
	@$(PYTEST) $(NOT_SLOW) $(MAIN_JOB) $(QUICK_TESTS)

test: install lint ## Run smoke, the day-two tests and a few lives of the model (minutes)
	@LAB_INSTALL=never $(PYTEST) $(NOT_SLOW) $(DEFAULT_TESTS)

test-all: install-emulated lint vet collect-soak ## Run test, the slow unit tests, the model, all other tests with emulated nodes, and the lab's own tests
	@$(PYTEST) $(EMULATED) tests lab/tests

test-rest: install-emulated vet collect-soak ## Run the part of test-all that test omits
	@$(PYTEST) -n 3 -m slow $(DEFAULT_TESTS)
	@$(PYTEST) $(EMULATED) $(OTHER_TESTS)

test-releases: install-emulated ## Create a cluster with each released wheel, and update it with the current code
	@OXIDE_SOAK=1 $(PYTEST) --dist load tests/lab/lifecycle/test_released_clusters.py
	@$(PYTEST) -n 0 tests/lab/soak/soak_standalone_components.py

test-real: ## Run the tests with real Talos nodes (needs root and Linux 6.15 or newer)
	@$(PYTHON3) -m lab install real-nodes
	@$(PYTHON3) -m lab install
	@$(PYTEST) $(REAL) tests/lab

soak: $(if $(filter real,$(PARTS)),install-all,install-emulated) ## Run the long pre-release tests (hours), or only some parts: PARTS="model updates"
	$(foreach part,$(PARTS),$(if $(SOAK_$(part)),,$(error PARTS: $(part) is unknown; CONTRIBUTING.md lists the parts)))
	@export OXIDE_SOAK=$${OXIDE_SOAK:-$$(date +%s)}; failed=; \
	  $(foreach part,$(PARTS),echo "OXIDE_SOAK=$$OXIDE_SOAK make soak PARTS=$(part)"; \
	    $(PYTEST) --hypothesis-seed=$$OXIDE_SOAK $(if $(filter real,$(part)),$(REAL),$(EMULATED)) $(SOAK_$(part)) \
	    || failed="$$failed $(part)";) \
	  test -z "$$failed" || { echo "Failed parts:$$failed" >&2; exit 1; }

test-newest: install ## Run README's commands with the pulumi and talosctl on PATH, and the newest SDKs and providers
	@LAB_PLUGINS=$${LAB_PLUGINS:-download} $(PYTEST) -n 0 -x -rP tests/lab/soak/newest_tools.py

test-lowest: venv ## Run the quick tests with the lowest allowed version of each direct dependency
	@$(PYTHON) -m uv venv --quiet --clear --python $(PYTHON) $(LOWEST)
	@$(PYTHON) -m uv pip install --quiet --python $(LOWEST) --compile-bytecode \
	  --resolution lowest-direct --requirements pyproject.toml --extra dev --editable .
	@$(LOWEST)/bin/python -m pytest -n 2 $(QUICK_TESTS)

test-go: vet ## Vet and test the lab's Go code
	@cd lab && $(GO) test ./...
	@cd lab/plugins/talos && $(GO) test ./...

acceptance: venv ## Test a small cluster at the real Hetzner (billed; needs HCLOUD_TOKEN of an empty project)
	@$(PYTHON) -m tests.acceptance

bench: install ## Run the benchmarks (slow; needs an idle machine)
	@$(PYTHON) -m bench

lock: venv ## Update the lock files to the newest versions; with UPGRADE=, make only required changes
	@$(LOCK) --output-file requirements.txt
	@$(LOCK) --output-file requirements-dev.txt --extra dev --constraints requirements.txt

install-emulated:
	@$(PYTHON3) -m lab install --all --no-real-nodes

# Fails if a file that pytest does not find by itself no longer imports, or needs a fixture that is gone.
collect-soak: venv
	@plan=$$($(PYTHON) -m pytest --setup-plan -q $(SOAK_FILES) tests/lab/soak/official_charts.py tests/lab/soak/newest_tools.py) || { echo "$$plan"; exit 1; }

vet: install
	@cd lab && $(GO) vet ./...
	@cd lab/tools/older-pulumi && $(GO) vet ./...
	@cd lab/plugins/talos && $(GO) vet ./...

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
