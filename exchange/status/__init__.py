"""The facts that `exchange status`, `top` and `doctor` collect about the processes."""
