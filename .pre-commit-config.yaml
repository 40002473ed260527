# The checks of `make check` that take seconds. `make hooks` installs them.
# They run the programs of .venv, so that a hook and CI cannot differ in their versions.
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff check
        entry: .venv/bin/ruff check --force-exclude --fix
        language: system
        types_or: [python, pyi]
      - id: ruff-format
        name: ruff format
        entry: .venv/bin/ruff format --force-exclude
        language: system
        types_or: [python, pyi]
      - id: positions
        name: commands and events by their fields' names
        entry: .venv/bin/python -P tests/support/positions.py
        language: system
        types: [python]
