"""The trades of a book, and the tape."""

from __future__ import annotations

from replicated_exchange.marketdata.trades import BookTrades, Break, Trade, TradeTape, unpacked


def test_a_book_keeps_its_last_trades_and_the_tape_gets_all():
    book = BookTrades("AAPL", kept=2)
    book.tape = tape = TradeTape()
    trades = [
        Trade(number, number, 100 + number, 10, number, number == 3) for number in range(1, 6)
    ]
    for trade in trades:
        book.add(trade)
    assert (book.last_price, book.volume) == (105, 40)
    assert [each.price for each in book.newest(None)] == [105, 104]
    assert [each.price for each in book.newest(1)] == [105]
    assert book.newest(0) == []
    book.break_trade(6, 5)
    book.break_trade(7, 1)  # too old to be kept
    assert (book.last_price, book.volume) == (104, 30)
    assert (unpacked(tape.trades["AAPL"]), len(tape), tape.first_number) == (trades, 7, 1)

    part = tape.between(2, 7)
    assert (unpacked(part.trades["AAPL"]), part.breaks) == (trades[1:], [Break(6, "AAPL", 5)])
    tape.drop_before(7)
    assert (tape.trades, tape.first_number) == ({}, 7)
