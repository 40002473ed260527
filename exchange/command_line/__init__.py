"""How people find a command: the tree of commands, their help, and the generated reference."""
