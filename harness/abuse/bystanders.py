"""Honest traders whose conduct resembles a pattern. Each alert about them is a false one."""

from __future__ import annotations

from random import Random
from typing import Final

from replicated_exchange.harness.abuse.players import (
    FOR_A_CLIENT,
    FOR_THE_FIRM,
    OPEN_S,
    SYMBOLS,
    Player,
    Script,
    Stage,
    other,
)
from replicated_exchange.market.makers import FleetingQuoter
from replicated_exchange.market.population import populate
from replicated_exchange.market.trader import Setting
from replicated_exchange.matching.types import BUY, SELL, TimeInForce
from replicated_exchange.posttrade.surveillance.parameters import UNIT

CUSTOMERS: Final = 200
_DEPOSITS_A_DAY: Final = 0.15
_WITHDRAWALS_A_DAY: Final = 0.06


def add_honest_traders(stage: Stage, seed: int, pace: float) -> None:
    """The usual simulated traders, and those of this file."""

    def random(name: str) -> Random:
        return Random(f"{seed} {name}")

    for symbol, value in populate(stage.floor, seed, pace).items():
        # In an account of its own, no maker's orders hide how one-sided its bursts are.
        FleetingQuoter(Setting(stage.floor, symbol, value, seed, pace / 2), "QUOTER", 1)
        desk = Player(stage, f"DESK{symbol}", symbol, "BANK", FOR_THE_FIRM)
        clients = Player(stage, f"CLIENTS{symbol}", symbol, "BANK", FOR_A_CLIENT)
        stage.play(_day_trader(desk, random(desk.account)))
        stage.play(_blocks(clients, random(clients.account)))
        for name, script in ("DAY", _day_trader), ("FUND", _fund), ("PATIENT", _patient_trader):
            stage.play(script(Player(stage, name + symbol, symbol), random(name + symbol)))
    for number in range(CUSTOMERS):
        player = Player(stage, f"CUSTOMER{number}", SYMBOLS[number % len(SYMBOLS)])
        stage.play(_customer(player, random(player.account)))


def _day_trader(player: Player, random: Random) -> Script:
    while True:
        yield from player.dabble(random, 10)
        yield OPEN_S


def _blocks(player: Player, random: Random) -> Script:
    """A bank's clients send a block on every other day. Its desk knows nothing of them."""
    while True:
        if random.random() < 0.5:
            yield random.uniform(60, OPEN_S - 60)
            player.send_block(random.choice((BUY, SELL)), random.randrange(10_000, 20_000, 100))
        yield OPEN_S


def _fund(player: Player, random: Random) -> Script:
    """A large holder works an order in even slices until the close, and also trades on close."""
    player.receive(200_000)
    while True:
        side, shares = random.choice((BUY, SELL)), random.choice((50, 100, 200))
        player.post(side, random.randrange(200, 2_000, 100), 0, TimeInForce.AT_THE_CLOSE)
        while (pause_s := random.uniform(5, 25)) < player.stage.left_s:
            yield pause_s
            player.take(side, shares)
        yield OPEN_S


def _patient_trader(player: Player, random: Random) -> Script:
    """It rests a large order and gives up after a while. Its account also has small orders of
    another strategy, on either side."""
    while True:
        player.stage.play(player.dabble(random, 40))
        while player.stage.left_s > 150:
            yield random.uniform(10, 90)
            side = random.choice((BUY, SELL))
            side = other(side) if player.own.position * (1 if side == BUY else -1) > 0 else side
            shares = random.randrange(1_000, 4_000, 100)
            order = player.post(side, shares, player.best(side, random.randrange(10)))
            yield random.uniform(5, 60)
            player.cancel(order)
        yield OPEN_S


def _customer(player: Player, random: Random) -> Script:
    """It deposits about 2,000, and one time in ten more than 9,000. It invests three of four
    deposits at once. Now and then it withdraws a part of its cash, after selling its shares or
    not."""
    paid_in = 0
    while True:
        yield random.uniform(5, OPEN_S / 2)
        if random.random() < _DEPOSITS_A_DAY:
            amount = max(round(random.lognormvariate(7.6, 1.2) / 50), 1) * 50
            player.deposit(amount)
            paid_in += amount
            yield random.uniform(1, 100)
            shares = int(amount * UNIT * random.uniform(0.5, 1) / player.seen.last)
            if shares and random.random() < 0.75:
                player.take(BUY, shares)
        if random.random() < _WITHDRAWALS_A_DAY:
            yield random.uniform(1, 100)
            if player.own.position > 0 and random.random() < 0.5:
                player.take(SELL, player.own.position)
                yield 1
            amount = int((paid_in + player.own.cash // UNIT) * min(random.uniform(0.1, 1.2), 1))
            if amount > 0 and player.withdraw(amount):
                paid_in -= amount
        yield OPEN_S
