"""Builds the compiled core (docs/internals/compiled-core.md). pyproject.toml has the rest of the
package.

Without a C compiler the core is left out, and the exchange runs as plain Python. With
EXCHANGE_COMPILED=1 that is an error instead.
"""

from __future__ import annotations

import os
from pathlib import Path

from setuptools import Extension, setup

SOURCE = Path("native/src")

setup(
    ext_modules=[
        Extension(
            "native.core",
            sources=sorted(map(str, SOURCE.rglob("*.c"))),
            depends=sorted(map(str, SOURCE.rglob("*.h"))),
            include_dirs=[str(SOURCE)],
            extra_compile_args=["-std=gnu11", "-O2", "-fvisibility=hidden", "-flto"],
            extra_link_args=["-flto=auto"],  # the same code, made on all processors
            optional=not os.environ.get("EXCHANGE_COMPILED"),
        )
    ]
)
