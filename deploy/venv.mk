# The virtual environment of the Makefile. Each target names the packages that it needs.

# The core is compiled wherever there is a C compiler. COMPILED=1 with any target insists on it, and
# uses an environment of its own in which the exchange is installed from a wheel.
COMPILED ?=
VENV   := $(if $(COMPILED),.venv-compiled,.venv)
BIN    := $(VENV)/bin
PACKAGES := native matching oms protocols cluster gateway marketdata posttrade exchange replicated_exchange harness
INSTALL := EXCHANGE_COMPILED=$(COMPILED) $(BIN)/python -m pip install --quiet $(if $(COMPILED),,--editable)
INSTALL_LISTED = $(BIN)/python -c 'import tomllib; print(*tomllib.load(open("pyproject.toml", "rb"))["project"]$(1), sep="\n")' | \
  $(BIN)/python -m pip install --quiet --disable-pip-version-check --requirement /dev/stdin
CORE_SOURCES := $(wildcard native/src/*.c native/src/*/*)
SOURCES := pyproject.toml setup.py $(CORE_SOURCES) $(if $(COMPILED),$(shell find $(PACKAGES) -name '*.py'))
FIND_HEADERS := import os, sys, sysconfig; sys.exit(not os.path.exists(sysconfig.get_path("include") + "/Python.h"))
JSPUREFIX := jspurefix@5.11.4
ALPACA_NPM := alpaca-3@npm:@alpacahq/alpaca-trade-api@3.1.3 alpaca-5@npm:@alpacahq/alpaca-trade-api@5.0.0
OTHER_BOOKS := 'litebook>=0.0.1' 'cython-orderbook>=0.1.2' 'lightmatchingengine>=2019.1' 'pyorderbook>=0.4.9'

.PHONY: .project .dependencies .compiler

$(BIN)/python:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 15))' || { \
	  echo "make: $(PYTHON) is older than 3.15; name another one: make PYTHON=python3.15 ..." >&2; exit 2; }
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
	@echo "make: installing into $(VENV) and compiling the core; this takes a minute or more"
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

$(VENV)/.stock-clients: $(VENV)/.test
	@$(call INSTALL_LISTED,["optional-dependencies"]["stock-clients"]) && touch $@

# alpaca-trade-api and lumibot need libraries that conflict with ours, so each has its own environment. Those
# of lumibot take 2 GB, have no build for Python 3.15, and would take pip many minutes to resolve.
$(VENV)/.interop: $(SOURCES) | $(BIN)/python
	$(BIN)/python -m pip install --quiet uv
	EXCHANGE_COMPILED=$(COMPILED) $(BIN)/uv pip install --quiet --python $(BIN)/python $(if $(COMPILED),,--editable) '.[test,interop]'
	$(PYTHON) -m venv --without-pip $(VENV)/alpaca-trade-api
	$(BIN)/uv pip install --quiet --python $(VENV)/alpaca-trade-api/bin/python alpaca-trade-api==3.2.0
	@if command -v micromamba >/dev/null; then \
	  micromamba create --quiet --yes --prefix $(abspath $(VENV))/lumibot --override-channels --channel conda-forge python=3.14 && \
	  $(BIN)/uv pip install --quiet --python $(VENV)/lumibot/bin/python 'lumibot>=4.6.30'; \
	else echo "make: micromamba is missing, so lumibot will not run" >&2; fi
	@if command -v npm >/dev/null; then \
	  npm install --silent --prefix $(VENV)/npm $(JSPUREFIX) $(ALPACA_NPM) && \
	  npm run --silent --prefix $(VENV)/npm/node_modules/jspurefix unzip-repo >/dev/null; \
	else echo "make: npm is missing, so jspurefix and Alpaca's npm package will not run" >&2; fi
	@touch $(VENV)/.runtime $(VENV)/.test $@

$(VENV)/.audit: $(VENV)/.runtime
	@$(call INSTALL_LISTED,["optional-dependencies"]["audit"]) && touch $@

$(VENV)/.hooks: $(VENV)/.dev
	@$(call INSTALL_LISTED,["optional-dependencies"]["hooks"]) && touch $@

$(VENV)/.docs: pyproject.toml | $(BIN)/python
	@$(call INSTALL_LISTED,["optional-dependencies"]["docs"]) && touch $@

$(VENV)/.bench: $(SOURCES) | $(BIN)/python
	$(INSTALL) '.[bench]'
	@touch $(VENV)/.runtime $@

$(VENV)/.wheels: $(SOURCES) | $(BIN)/python
	$(INSTALL) '.[wheels]'
	@touch $(VENV)/.runtime $@

# The order books that are measured beside ours. The two fastest have no build after Python 3.13.
$(VENV)/.peers: $(VENV)/.runtime
	@if command -v micromamba >/dev/null; then \
	  micromamba create --quiet --yes --prefix $(abspath $(VENV))/books --override-channels --channel conda-forge python=3.13 pip && \
	  $(VENV)/books/bin/python -m pip install --quiet $(OTHER_BOOKS) && touch $@; \
	else echo "make: micromamba is missing, so no other order book will be measured" >&2; fi

.compiler:
	@command -v cc >/dev/null && $(PYTHON) -c '$(FIND_HEADERS)' || { \
	  echo "make: nothing is compiled without cc and Python.h: install GCC 16 and Python's headers" >&2; exit 2; }
