# A replicated exchange. `make help` lists these targets; all they need is python3 >= 3.15 and make.

# Arguments for a single run: make demo KEEP=1, make test ARGS="-n0 -k session", make bench TRIALS=5
PYTHON ?= python3
ARGS   ?=
KEEP   ?=
SEED   ?= 1
SEEDS  ?= 2000
TRIALS ?= 20
BENCH_SECONDS ?= 8
CHAOS_SECONDS ?= 90
HISTORY ?= bench/history.jsonl
PARTS  ?= $(shell $(PYTHON) -P tests/support/parts.py all)

.DEFAULT_GOAL := help
include deploy/venv.mk tests/parts.mk tests/more.mk

LIST := awk -F':[^\#]*\#\# +' '/^[a-z-]+:[^\#]*\#\# /{printf "  make %-18s %s\n", $$1, $$2}'
.PHONY: help $(shell $(LIST) Makefile tests/more.mk | awk '{print $$2}')

help:
	@$(LIST) Makefile

install: $(VENV)/.runtime  ## make .venv with the command `exchange` in it
	@$(BIN)/exchange --version
	@echo "$(BIN)/exchange is ready; try: $(BIN)/exchange --help"

demo: $(VENV)/.runtime  ## a real exchange; its leader is killed (KEEP=1: then a live market)
	$(BIN)/exchange demo $(if $(KEEP),--keep) $(ARGS)

check: $(VENV)/.dev  ## ruff, mypy --strict, warnings of cc, the layer rules
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	@if command -v cc >/dev/null && $(BIN)/python -c '$(FIND_HEADERS)'; then set -x; \
	  cc -std=gnu23 -fsyntax-only -Wall -Wextra -Werror -isystem $$($(BIN)/python -c '$(HEADERS)') -Inative/src native/src/*.c native/src/*/*.c; fi
	$(PYTEST) -q tests/test_layers.py tests/test_positions.py

hooks: $(VENV)/.hooks  ## let git run the quick checks at each commit
	$(BIN)/pre-commit install

test: $(VENV)/.test  ## the tests for each commit: minutes, and nothing else to install
	$(PYTEST) $(WORKERS) --part quick $(ARGS)

test-all:  ## all parts of tests/parts.toml: hours (one of them: make part-embedded)
	@failed=; for part in $(PARTS); do $(PYTHON) -P tests/support/parts.py run $$part || failed="$$failed $$part"; done; \
	  [ -z "$$failed" ] || { echo "make: these parts have failed:$$failed" >&2; exit 2; }

simulate: $(VENV)/.runtime  ## the cluster under simulated faults (SEEDS=2000, SEED=1)
	$(BIN)/exchange dev simulate --seed $(SEED) --seeds $(SEEDS)

simulate-whole: $(VENV)/.runtime  ## all services under simulated faults: 100 seeds (SEED=1)
	$(BIN)/exchange dev simulate --whole --seed $(SEED) --seeds 100 $(ARGS)

chaos: $(VENV)/.test  ## processes, cables, disks broken under load (CHAOS_SECONDS=90)
	CHAOS_SECONDS=$(CHAOS_SECONDS) $(PYTEST) -m chaos -v tests/chaos $(ARGS)

bench: $(VENV)/.runtime  ## every measurement, and a line in HISTORY (TRIALS=20)
	$(BIN)/exchange dev bench all --seconds $(BENCH_SECONDS) --trials $(TRIALS) --history $(HISTORY) $(ARGS)

docs: $(VENV)/.docs  ## build the manual as a site with search; fails on a broken link
	$(BIN)/python deploy/manual.py
	@echo "make: read it at http://localhost:8000 after: $(PYTHON) -m http.server -b localhost -d build/manual/site"

reference: $(VENV)/.runtime  ## write the generated pages of the manual again
	$(BIN)/python -m replicated_exchange.exchange.command_line.command_reference
	$(BIN)/exchange config keys > docs/reference/configuration.md
	$(BIN)/exchange records events reference > docs/reference/event-types.md
	$(BIN)/python -m replicated_exchange.exchange.command_line.reject_reasons > docs/reference/reject-reasons.md
	$(BIN)/python -m replicated_exchange.exchange.command_line.fix_fields > docs/reference/fix-fields.md
	$(BIN)/python -m replicated_exchange.exchange.command_line.sql_schema > docs/reference/sql-schema.md
	$(BIN)/python -m replicated_exchange.exchange.command_line.data_files_page > docs/reference/data-files.md
	$(BIN)/python -m replicated_exchange.api_reference > docs/reference/python-api.md

audit: $(VENV)/.audit  ## has a package of the image a known advisory?
	$(BIN)/python deploy/audit.py

clean:  ## remove .venv*, caches, build products; keep data folders
	rm -rf .venv .venv-compiled build dist wheelhouse native/*.so *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis
	find . -name __pycache__ -type d -prune -exec rm -rf {} +

help-all:  ## list the targets for single subjects too
	@$(LIST) Makefile tests/more.mk
