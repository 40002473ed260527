"""One function of (state, command) per command of oms.commands, with the command's name. It changes
the state and returns the events in the order given in docs/internals/state-machine.md."""
