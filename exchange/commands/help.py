"""help and completion: verbs about the command itself."""

from __future__ import annotations

import click
from click.shell_completion import get_completion_class

from replicated_exchange.exchange.commands.options import cli, verb
from replicated_exchange.exchange.terminal import streams


@verb(cli, "help", "exchange help market halt")
@click.argument("words", nargs=-1, metavar="[COMMAND]...")
def show_help(words: tuple[str, ...]) -> None:
    """Show the help of a command, as --help does."""
    ctx = click.get_current_context().find_root()
    rest = list(words)
    while rest and isinstance(ctx.command, click.Group):
        name, command, rest = ctx.command.resolve_command(ctx, rest)
        assert command is not None, "an unknown command raises UsageError"
        ctx = click.Context(command, parent=ctx, info_name=name)
    streams.echo(ctx.get_help())


@verb(cli, "completion", "exchange completion bash >> ~/.bashrc")
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
def completion(shell: str) -> None:
    """Print the script that lets Tab complete commands and options.

    \b
    bash  exchange completion bash >> ~/.bashrc
    zsh   exchange completion zsh >> ~/.zshrc
    fish  exchange completion fish > ~/.config/fish/completions/exchange.fish

    The script takes effect in a new shell, in which `exchange` must be on the PATH.
    """
    script = get_completion_class(shell)
    assert script is not None, f"click completes {shell}"
    streams.echo(script(cli, {}, "exchange", "_EXCHANGE_COMPLETE").source())
