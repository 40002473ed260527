# A replicated exchange. `make help` lists the main targets; all they need is python3 >= 3.11 and make.

PYTHON ?= python3
# The core is compiled wherever there is a C compiler. COMPILED=1 with any target insists on it, and
# uses an environment of its own in which the exchange is installed from a wheel.
COMPILED ?=
VENV   := $(if $(COMPILED),.venv-compiled,.venv)
BIN    := $(VENV)/bin
PACKAGES := native matching oms protocols cluster gateway marketdata posttrade exchange replicated_exchange harness
INSTALL := EXCHANGE_COMPILED=$(COMPILED) $(BIN)/python -m pip install --quiet $(if $(COMPILED),,--editable)
INSTALL_LISTED = $(BIN)/python -c 'import tomllib; print(*tomllib.load(open("pyproject.toml", "rb"))["project"]$(1), sep="\n")' | \
  $(BIN)/python -m pip install --quiet --disable-pip-version-check --requirement /dev/stdin
SOURCES := pyproject.toml setup.py $(wildcard native/src/*) $(if $(COMPILED),$(shell find $(PACKAGES) -name '*.py'))
# What is installed is tested, not what lies in this folder.
PYTEST := $(BIN)/python $(if $(COMPILED),-P) -m pytest $(if $(COMPILED),-o pythonpath=)
# What may run beside what: tests/conftest.py. One after the other, as a debugger needs it: ARGS=-n0
WORKERS := -n auto --maxprocesses 4 --dist loadgroup
# Tests of exchanges wait for much of their time, so the whole suite has one more worker than cores.
MORE_WORKERS = -n $(shell $(PYTHON) -c 'import os; print(min(4, (os.cpu_count() or 1) + 1))') --dist loadgroup
LOCAL := not docker and not chaos and not interop and not services
# The tests start hundreds of processes, which must not compile every module again.
unexport PYTHONDONTWRITEBYTECODE
TWINNED := tests/oms tests/protocols tests/gateway/test_ouch_*.py tests/gateway/test_fix_*.py tests/gateway/test_compiled_*.py tests/marketdata tests/posttrade/test_compiled_*.py tests/cluster/test_build.py tests/cluster/test_compiled_*.py

# Arguments for a single run: make demo KEEP=1, make test ARGS="-k session", make bench TRIALS=5
KEEP   ?=
ARGS   ?=
# A further condition on the markers of tests: make test-services MARKS="not long"
MARKS  ?=
AND_MARKS = $(if $(MARKS), and ($(MARKS)))
# Only one share of the long tests: make test-long SHARE=7/20, also test-services and docker-test
SHARE  ?=
IN_SHARE = $(if $(SHARE),--long-share $(SHARE))
SLOWEST := --durations=15
TRIALS ?= 20
SEED   ?= 1
SEEDS  ?= 2000
ROUNDS ?= 20
BACKUPS ?= 20
SOAK_SECONDS ?= 1800
BENCH_SECONDS ?= 8
HISTORY ?= bench/history.jsonl
CHAOS_SECONDS ?= 90
FIND_HEADERS := import os, sys, sysconfig; sys.exit(not os.path.exists(sysconfig.get_path("include") + "/Python.h"))
HEADERS := import sysconfig; print(sysconfig.get_path("include"))
ON_ALL_CORES = $(if $(filter -j%,$(MAKEFLAGS)),,-j$(shell getconf _NPROCESSORS_ONLN))
SANITIZING_CC := cc -std=gnu11 -Og -g -UNDEBUG -fsanitize=address,undefined -fno-sanitize-recover=all -fPIC -fvisibility=hidden
SANITIZED_OBJECTS := $(patsubst native/src/%.c,build/sanitized/objects/%.o,$(wildcard native/src/*.c))
# This package `native` comes first on the path, also in the processes that a test starts.
SANITIZED_CORE := build/sanitized/native/core.so
SANITIZED := LD_PRELOAD=$$(cc -print-file-name=libasan.so) ASAN_OPTIONS=detect_leaks=0 \
  UBSAN_OPTIONS=print_stacktrace=1 PYTHONMALLOC=malloc \
  PYTHONPATH=$(CURDIR)/build/sanitized:$(CURDIR):tests:tests/gateway:tests/posttrade:tests/cluster $(BIN)/python -P
JSPUREFIX := jspurefix@5.11.4
ALPACA_NPM := alpaca-3@npm:@alpacahq/alpaca-trade-api@3.1.3 alpaca-5@npm:@alpacahq/alpaca-trade-api@5.0.0
# For every platform and every Python that we support; what is locked stays until ARGS=--upgrade.
LOCK := uv pip compile --quiet --no-config --universal --python-version 3.11 --generate-hashes \
  --custom-compile-command "make lock"

.DEFAULT_GOAL := help
.PHONY: help install compiled .compiler .project .dependencies wheels demo test-quick test test-python test-compiled .twinned .sanitized test-sanitized test-views test-backups test-guides test-money fuzz test-browser check bench bench-report bench-smoke bench-guard bench-stalls bench-customers bench-peers simulate mutation chaos soak docker-test interop lock audit clean

FIRST_TARGETS := install demo check test-quick test simulate-whole bench-guard bench docs reference clean help-all
LIST_TARGETS := awk -F':[^\#]*\#\# +' '/^[a-z-]+:[^\#]*\#\# /{printf "  make %-18s %s\n", $$1, $$2}' Makefile

help:
	@for target in $(FIRST_TARGETS); do $(LIST_TARGETS) | grep "^  make $$target "; done

.PHONY: help-all docs reference
help-all:  ## list all targets
	@$(LIST_TARGETS)

$(BIN)/python:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { \
	  echo "make: $(PYTHON) is older than 3.11; name another one: make PYTHON=python3.12 ..." >&2; exit 2; }
	$(PYTHON) -m venv $(VENV)

# One stamp per set of packages; each is made again when one of SOURCES changes.
$(VENV)/.runtime: $(SOURCES) | $(BIN)/python
	@echo "make: installing into $(VENV) and compiling the core; this takes a minute or more"
	@$(MAKE) --no-print-directory -j2 .project .dependencies
	@touch $@

# The core compiles on one processor while the dependencies are installed on another.
.project:
	@$(INSTALL) . --no-deps --disable-pip-version-check

.dependencies:
	@$(call INSTALL_LISTED,["dependencies"])
	@$(call INSTALL_LISTED,["optional-dependencies"]["encrypt"]) --only-binary pyrage || \
	  echo "make: pyrage has no wheel for this machine, so backups cannot be encrypted" >&2

$(VENV)/.test: $(SOURCES) | $(BIN)/python
	$(INSTALL) '.[test]'
	@touch $(VENV)/.runtime $@

$(VENV)/.dev: $(SOURCES) | $(BIN)/python
	$(INSTALL) '.[test,dev]'
	@touch $(VENV)/.runtime $(VENV)/.test $@

$(VENV)/.guides: $(SOURCES) | $(BIN)/python
	$(INSTALL) '.[test,guides]'
	@touch $(VENV)/.runtime $(VENV)/.test $@

$(VENV)/.browser: $(VENV)/.test
	@$(call INSTALL_LISTED,["optional-dependencies"]["browser"]) && touch $@

$(VENV)/.services: $(VENV)/.test
	@$(foreach extra,browser postgres kafka s3 parquet trace guides,$(call INSTALL_LISTED,["optional-dependencies"]["$(extra)"]) &&) touch $@

# pip takes many minutes to resolve lumibot's dependencies. Those of alpaca-trade-api conflict with them.
$(VENV)/.interop: $(SOURCES) | $(BIN)/python
	$(BIN)/python -m pip install --quiet uv
	EXCHANGE_COMPILED=$(COMPILED) $(BIN)/uv pip install --quiet --python $(BIN)/python $(if $(COMPILED),,--editable) '.[test,interop]'
	$(PYTHON) -m venv --without-pip $(VENV)/alpaca-trade-api
	$(BIN)/uv pip install --quiet --python $(VENV)/alpaca-trade-api/bin/python alpaca-trade-api==3.2.0
	@if command -v npm >/dev/null; then \
	  npm install --silent --prefix $(VENV)/npm $(JSPUREFIX) $(ALPACA_NPM) && \
	  npm run --silent --prefix $(VENV)/npm/node_modules/jspurefix unzip-repo >/dev/null; \
	else echo "make: npm is missing, so jspurefix and Alpaca's npm package will not run" >&2; fi
	@touch $(VENV)/.runtime $(VENV)/.test $@

$(VENV)/.audit: $(VENV)/.runtime
	@$(call INSTALL_LISTED,["optional-dependencies"]["audit"]) && touch $@

$(VENV)/.docs: pyproject.toml | $(BIN)/python
	@$(call INSTALL_LISTED,["optional-dependencies"]["docs"]) && touch $@

$(VENV)/.bench: $(SOURCES) | $(BIN)/python
	$(INSTALL) '.[bench]'
	@touch $(VENV)/.runtime $@

$(VENV)/.wheels: $(SOURCES) | $(BIN)/python
	$(INSTALL) '.[wheels]'
	@touch $(VENV)/.runtime $@

$(VENV)/.peers: $(SOURCES) | $(BIN)/python
	$(INSTALL) '.[peers]'
	@touch $(VENV)/.runtime $@

install: $(VENV)/.runtime  ## make .venv with the command `exchange` in it
	@$(BIN)/exchange --version
	@echo "$(BIN)/exchange is ready; try: $(BIN)/exchange --help"

docs: $(VENV)/.docs  ## build the manual as a site with search; fails on a broken link
	$(BIN)/python deploy/manual.py
	@echo "make: read it at http://localhost:8000 after: $(PYTHON) -m http.server -b localhost -d build/manual/site"

reference: $(VENV)/.runtime  ## write the generated pages of the manual again
	$(BIN)/python -m exchange.command_reference
	$(BIN)/exchange config keys > docs/reference/configuration.md
	$(BIN)/exchange records events reference > docs/reference/event-types.md
	$(BIN)/python -m exchange.reject_reasons > docs/reference/reject-reasons.md

compiled: .compiler  ## .venv-compiled: the exchange from a wheel, with its compiled core
	@$(MAKE) --no-print-directory COMPILED=1 .venv-compiled/.test install

.compiler:
	@command -v cc >/dev/null && $(PYTHON) -c '$(FIND_HEADERS)' || { \
	  echo "make: nothing is compiled without cc and Python.h; Debian: apt-get install gcc python3-dev" >&2; exit 2; }

wheels: $(VENV)/.wheels  ## wheelhouse/: Linux on x86-64 and Arm, each Python (needs Docker)
	$(BIN)/cibuildwheel --output-dir wheelhouse $(ARGS)

demo: $(VENV)/.runtime  ## a real exchange; its leader is killed (KEEP=1: then a live market)
	$(BIN)/exchange demo $(if $(KEEP),--keep) $(ARGS)

# In a new checkout, each worker would compile all modules and rewrite all assertions for itself.
.PHONY: .bytecode
.bytecode: $(VENV)/.test
	$(PYTEST) --collect-only -qqq

test-quick: $(VENV)/.test  ## the suite for each commit: minutes
	$(PYTEST) $(WORKERS) -m "$(LOCAL) and (quick or not (slow or long or processes or embedded))" \
	  --ignore tests/clients --ignore tests/embedded $(ARGS)

test: $(VENV)/.test  ## the suite, as CI runs it; it needs nothing but this machine
	$(PYTEST) $(MORE_WORKERS) --no-loadscope-reorder $(SLOWEST) -m "$(LOCAL) and not long$(AND_MARKS)" $(ARGS)

.PHONY: test-long
test-long: $(VENV)/.test  ## the rest: long tests and further seeds (SHARE=7/20: one share)
	$(PYTEST) $(WORKERS) $(SLOWEST) -m "$(LOCAL) and long$(AND_MARKS)" $(IN_SHARE) $(ARGS)

test-python: $(VENV)/.test  ## the tests of what has a compiled twin, without the core
	EXCHANGE_PYTHON_ONLY=1 $(PYTEST) $(WORKERS) -m "$(LOCAL)$(AND_MARKS)" $(TWINNED) $(ARGS)

test-compiled: compiled  ## the same tests against an installed wheel
	@$(MAKE) --no-print-directory COMPILED=1 .twinned

.twinned:
	$(PYTEST) $(WORKERS) -m "$(LOCAL)$(AND_MARKS)" $(TWINNED) $(ARGS)

$(SANITIZED_CORE): $(wildcard native/*.py native/src/*) Makefile | $(BIN)/python .compiler
	@$(MAKE) --silent $(ON_ALL_CORES) $(SANITIZED_OBJECTS) INCLUDE=$$($(BIN)/python -c '$(HEADERS)')
	rm -rf $(@D) && mkdir -p $(@D) && cp native/*.py $(@D)
	@$(SANITIZING_CC) -shared $(SANITIZED_OBJECTS) -o $@

build/sanitized/objects/%.o: native/src/%.c Makefile
	@mkdir -p $(@D) && $(SANITIZING_CC) -isystem $(INCLUDE) -MMD -MP -c $< -o $@

-include $(SANITIZED_OBJECTS:.o=.d)

# A core that does not load would be replaced by Python, and nothing would be checked.
.sanitized: $(VENV)/.test $(SANITIZED_CORE)
	$(SANITIZED) -c 'import native.core; assert native.IS_COMPILED and native.core.__file__ == "$(CURDIR)/$(SANITIZED_CORE)"'

test-sanitized: .sanitized  ## the core's tests with checks of memory, arithmetic and types
	$(SANITIZED) -m pytest $(WORKERS) -o pythonpath= --core=$(SANITIZED_CORE) --capture=sys \
	  -m "$(LOCAL)$(AND_MARKS)" -k compiled $(TWINNED) $(ARGS)

test-views: $(VENV)/.test  ## one long seed of the whole exchange (ROUNDS=20, SEED=1)
	$(BIN)/exchange dev simulate --whole --seed $(SEED) --seeds 1 --rounds $(ROUNDS) $(ARGS)

test-backups: $(VENV)/.test  ## backups under load, and every view of each (BACKUPS=20, SEED=1)
	VIEWS_BACKUPS=$(BACKUPS) VIEWS_SEED=$(SEED) $(PYTEST) -s tests/views/test_restored_views.py $(ARGS)

test-guides: $(VENV)/.guides  ## the commands of the guides, also the installation with pipx and uv
	$(PYTEST) tests/guides $(ARGS)

.PHONY: test-routing
test-routing: $(VENV)/.test  ## three exchanges and QuickFIX/J route orders while processes are killed
	$(PYTEST) -s tests/interop/test_routing_among_venues.py tests/partitions $(ARGS)

test-money: $(VENV)/.test  ## the search for free money: 100 seeds of 5,000 commands (SEED=1)
	PYTHONPATH=. $(BIN)/python tests/money/free_money.py $(or $(ARGS),$(SEED) 100)

.PHONY: test-false-prices
test-false-prices: $(VENV)/.test  ## the same search with the real ledger: 2,000 groups (SEED=1)
	PYTHONPATH=. $(BIN)/python tests/money/false_prices.py $(or $(ARGS),$(SEED) 2000)

.PHONY: test-edges
test-edges: $(VENV)/.test  ## 1,000 random days with fields at their edges restore (3 minutes)
	PYTHONPATH=.:tests $(BIN)/python tests/oms/edge_days.py $(or $(ARGS),1 1000)

fuzz: .sanitized  ## the core of gateways and nodes against Python, with the same checks (20 minutes)
	$(SANITIZED) -m fix_twins $(or $(ARGS),1 24 300)
	$(SANITIZED) -m ouch_twins $(or $(ARGS),1 24 300)
	$(SANITIZED) -m client_twins $(or $(ARGS),1 24 300)
	$(SANITIZED) -m random_conduct $(or $(ARGS),1 24 300)
	$(SANITIZED) -m record_twins $(or $(ARGS),1 24 300)
	$(SANITIZED) -m node_twins $(or $(ARGS),1 24 300)

test-browser: $(VENV)/.browser  ## both pages in Chromium; from then on also part of make test
	$(PYTEST) tests/web/test_page.py tests/web/test_page_outages.py tests/web/test_page_restore.py tests/web/test_page_routing.py tests/web/test_page_scale.py tests/web/test_operations_page.py $(ARGS)

.PHONY: services test-services test-records bench-kafka
services:  ## install PostgreSQL, Kafka, MinIO, Mailpit, Prometheus, Jaeger and an OpenID provider for test-services
	$(PYTHON) tests/services/installation.py

test-services: services $(VENV)/.services  ## the tests against these servers
	$(PYTEST) -n 2 --dist loadgroup $(SLOWEST) -m "services$(AND_MARKS)" $(IN_SHARE) tests/deploy tests/exchange/test_alerts_fire.py tests/exchange/test_spans_in_jaeger.py tests/posttrade tests/marketdata/test_history_days.py tests/web/test_login_in_a_browser.py \
	  tests/test_lowest_sqlite.py tests/exchange/test_doctor_versions.py tests/web/test_behind_nginx.py tests/guides/test_guides.py tests/sites/test_site_drill.py tests/interop/test_routing_among_venues.py tests/partitions $(ARGS)

.PHONY: test-sqlite
test-sqlite: services $(VENV)/.test  ## the tests of all packages that have SQL, with the lowest SQLite
	$(BIN)/python tests/services/lowest_sqlite.py -m pytest $(WORKERS) -m "$(LOCAL) and not long$(AND_MARKS)" \
	  tests/posttrade tests/marketdata tests/web tests/views tests/exchange tests/cluster/test_database.py $(ARGS)

.PHONY: test-kubernetes
test-kubernetes: services $(VENV)/.test  ## the Helm chart, also with new certificates and a restore (as root)
	KUBERNETES_LONG=1 $(PYTEST) -n0 tests/deploy/test_helm_chart.py tests/deploy/test_kubernetes.py $(ARGS)

test-records: services $(VENV)/.services  ## a day with kills: store and Kafka equal the events (ORDERS=300000)
	DAY_ORDERS=$(or $(ORDERS),300000) $(PYTEST) -s tests/posttrade/test_records_day.py $(ARGS)

bench-kafka: services $(VENV)/.services  ## the events that the bridge publishes in a second
	PYTHONPATH=. $(BIN)/python tests/measure_kafka_bridge.py

.PHONY: test-alerts
test-alerts: services $(VENV)/.test  ## Prometheus on a healthy exchange, then faults and recovery: 12 minutes
	ALERTS_HEALTHY_SECONDS=$(or $(HEALTHY_SECONDS),360) $(PYTEST) -n0 -s tests/exchange/test_alerts_fire.py $(ARGS)

.PHONY: test-settlement
test-settlement: services $(VENV)/.services  ## five days with traders and kills during settlement, on SQLite and PostgreSQL
	SETTLEMENT_DAYS=5 SETTLEMENT_TRADES=$(or $(TRADES),300) $(PYTEST) -n0 -s tests/posttrade/test_settlement_days.py $(ARGS)

.PHONY: test-clearing bench-clearing
test-clearing: $(VENV)/.test  ## seeded runs of 12 days against a model of plain sums (RUNS=200)
	CLEARING_SEEDS=$(or $(RUNS),200) $(PYTEST) -n0 tests/posttrade/test_clearing_runs.py $(ARGS)

bench-clearing: $(VENV)/.runtime  ## net and settle a day of 1,000,000 trades among 10,000 accounts
	$(BIN)/python -m bench.clearing $(ARGS)

.PHONY: test-surveillance bench-surveillance
test-surveillance: $(VENV)/.runtime  ## precision and recall of each rule for injected abuse (DAYS=30, SEED=1)
	$(BIN)/python -m harness.abuse injected --days $(or $(DAYS),30) --seed $(SEED) $(ARGS)

bench-surveillance: $(VENV)/.runtime  ## speed and memory of surveillance while its tables overflow
	$(BIN)/python -m bench.surveillance $(ARGS)

.PHONY: trading-pictures
trading-pictures: $(VENV)/.browser  ## take docs/images/trading-page*.png and index.png again, in the demo's market
	$(BIN)/python tests/take_trading_pictures.py

.PHONY: statement-picture
statement-picture: $(VENV)/.browser  ## take the manual's picture of a monthly statement
	PYTHONPATH=.:tests/posttrade $(BIN)/python tests/take_statement_picture.py

.PHONY: top-picture
top-picture: $(VENV)/.test  ## take the manual's picture of `exchange top`
	$(BIN)/python tests/take_top_picture.py 30 80 24

.PHONY: operations-picture
operations-picture: $(VENV)/.browser  ## take the manual's picture of the operations page: 5 minutes
	$(BIN)/python tests/take_operations_picture.py

.PHONY: compliance-picture
compliance-picture: $(VENV)/.browser  ## take the manual's picture of an alert
	$(BIN)/python tests/take_compliance_picture.py

check: $(VENV)/.dev  ## ruff, mypy --strict, warnings of cc, the layer rules: seconds
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	@if command -v cc >/dev/null && $(BIN)/python -c '$(FIND_HEADERS)'; then set -x; \
	  cc -std=gnu11 -fsyntax-only -Wall -Wextra -Werror -isystem $$($(BIN)/python -c '$(HEADERS)') native/src/*.c; fi
	$(PYTEST) -q tests/test_layers.py

bench: $(VENV)/.runtime  ## every measurement, and a line in HISTORY (TRIALS=20)
	$(BIN)/exchange dev bench all --seconds $(BENCH_SECONDS) --trials $(TRIALS) --history $(HISTORY) $(ARGS)

bench-report: $(VENV)/.bench  ## the last run of HISTORY as a page with plots: bench.html
	$(BIN)/exchange dev bench report $(HISTORY) --html bench.html

bench-smoke: $(VENV)/.runtime  ## a second over each protocol, and each expensive command: is anything lost?
	$(BIN)/exchange dev bench all --smoke
	$(BIN)/exchange dev bench growth --orders 100
	$(BIN)/exchange dev bench stalls --orders 10000 --limit-ms 250
	$(BIN)/exchange dev bench customers --users 2000 --limit-ms 250

bench-guard: $(VENV)/.runtime  ## each flow at full load: is anything lost, in Python, or waiting?
	$(BIN)/exchange dev bench guard $(ARGS)

bench-stalls: $(VENV)/.runtime  ## a million open orders: no command may make others wait for 25 ms
	$(BIN)/exchange dev bench stalls $(ARGS)

bench-customers: $(VENV)/.runtime  ## a million customers: memory, start, and the cost of an order
	$(BIN)/exchange dev bench customers $(ARGS)

bench-peers: $(VENV)/.peers  ## Aeron, QuickFIX/J, etcd, NATS ... for the same work
	$(BIN)/python -m bench.peers --seconds $(BENCH_SECONDS) $(ARGS)

simulate: $(VENV)/.runtime  ## the cluster under simulated faults (SEEDS=2000, SEED=1)
	$(BIN)/exchange dev simulate --seed $(SEED) --seeds $(SEEDS)

.PHONY: simulate-whole
simulate-whole: $(VENV)/.runtime  ## all services under simulated faults: 100 seeds (SEED=1)
	$(BIN)/exchange dev simulate --whole --seed $(SEED) --seeds 100 $(ARGS)

.PHONY: simulate-takeovers
simulate-takeovers: $(VENV)/.runtime  ## the same with spares, and a site that promotes itself
	$(BIN)/exchange dev simulate --whole --spares --sites --seed $(SEED) --seeds 100 $(ARGS)

.PHONY: simulate-partitions
simulate-partitions: $(VENV)/.runtime  ## two or three partitions that are cut off, lost and restored: 100 seeds (SEED=1)
	$(BIN)/exchange dev simulate --whole --partitions --seed $(SEED) --seeds 100 $(ARGS)

.PHONY: simulate-slips
simulate-slips: $(VENV)/.runtime  ## operators who empty disks, or promote and restore wrongly: 100 seeds (SEED=1)
	$(BIN)/exchange dev simulate --whole --slips --seed $(SEED) --seeds 100 $(ARGS)

mutation: $(VENV)/.runtime  ## each safety rule taken out: is it noticed? (minutes)
	$(BIN)/exchange dev simulate --mutations --seeds 10000

chaos: $(VENV)/.test  ## processes, cables, disks broken under load (CHAOS_SECONDS=90)
	CHAOS_SECONDS=$(CHAOS_SECONDS) $(PYTEST) -m chaos -v tests/chaos $(ARGS)

.PHONY: site-drill
site-drill: TRIALS = 10
site-drill: $(VENV)/.test  ## lose one of two sites that are 30 ms apart (TRIALS=10; as root)
	SITE_TRIALS=$(TRIALS) $(PYTEST) -s -m "processes and not services" tests/sites/test_site_drill.py $(ARGS)

soak: $(VENV)/.runtime  ## full load, no fault, no election (SOAK_SECONDS=1800)
	$(BIN)/exchange dev bench soak --seconds $(SOAK_SECONDS) --json

docker-test: $(VENV)/.test  ## containers: leader killed, paused, cut off (needs Docker)
	BUILD_NETWORK=$${BUILD_NETWORK:-host} $(PYTEST) $(SLOWEST) -m "docker$(AND_MARKS)" $(IN_SHARE) tests/docker $(ARGS)

.PHONY: docker-drill
docker-drill: $(VENV)/.test  ## containers with spares: each of three machines is lost in turn (needs Docker)
	DOCKER_DRILL=1 BUILD_NETWORK=$${BUILD_NETWORK:-host} $(PYTEST) -n0 -m docker tests/docker/test_lost_machines.py $(ARGS)

.PHONY: idle-cost
idle-cost:  ## CPU time and memory of the running containers; fails above a tenth of a core
	$(PYTHON) deploy/idle_cost.py $(ARGS)

.PHONY: test-takeovers
test-takeovers: $(VENV)/.interop  ## QuickFIX and QuickFIX/J through 50 takeovers of the FIX gateway
	$(PYTEST) -s -m interop tests/interop/test_fix_spare_engines.py $(ARGS)

interop: $(VENV)/.interop  ## other people's programs read what we send
	$(PYTEST) -m interop tests/interop $(ARGS)
	@command -v tshark >/dev/null || { \
	  echo "make: tshark is missing, so NOBODY JUDGED MoldUDP64; Debian: apt-get install tshark" >&2; }

lock: $(VENV)/.audit  ## deploy/*requirements.txt: versions and hashes (ARGS=--upgrade)
	$(BIN)/$(LOCK) pyproject.toml $(addprefix --extra ,encrypt postgres push kafka s3 parquet top trace) \
	  --output-file deploy/requirements.txt $(ARGS)
	$(BIN)/$(LOCK) --group image-build --constraint deploy/requirements.txt \
	  --output-file deploy/build-requirements.txt $(ARGS)

audit: $(VENV)/.audit  ## has a package of the image a known advisory?
	$(BIN)/python deploy/audit.py

clean:  ## remove .venv*, caches, build products; keep data folders
	rm -rf .venv .venv-compiled build dist wheelhouse native/*.so *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis
	find . -name __pycache__ -type d -prune -exec rm -rf {} +
