"""The checks of `exchange doctor`."""
