"""Seeds of a random test that are too costly to run all the time."""

import pytest


def seeds(values, *, in_ci=None):
    """For `parametrize`. Only the first value may run in `make test`. CI runs the first `in_ci`,
    or all of them. Never give `in_ci` for seeds that have found a fault."""
    first, *others = values
    return [
        first,
        *(
            pytest.param(seed, marks=pytest.mark.long if in_ci and n > in_ci else pytest.mark.slow)
            for n, seed in enumerate(others, 2)
        ),
    ]
