/* The rules and the prices of an instrument: oms/state/trading_state.py is the reference. */
#pragma once

#include "store.h"
#include "wire.h"

/* How far the compiled core can serve an instrument at the moment. */
typedef enum {
    SERVES_NOTHING,
    SERVES_RESTING, /* a trade may meet special orders, trigger stops or halt the instrument */
    SERVES_TRADING,
} Service;

typedef struct {
    Service service;
    bool is_plain;        /* else the reference goes through SpecialTrading */
    PyObject *protection; /* NULL for none */
    uint64_t stock_locate;
    uint32_t hidden[2]; /* the best hidden prices by is_buy; 0 for none */
    bool has_pegs;      /* then a change of the best displayed prices is for Python */
} Market;

Market market_of(const Store *store, const Book *book);

/* Whether an order at this price meets no hidden order, and moves no pegged one. */
static inline bool disturbs_nobody(const Book *book, const Market *market, bool is_buy,
                                   uint32_t price)
{
    uint32_t hidden = market->hidden[!is_buy], rank = rank_of(is_buy, price);
    const Ladder *own = &book->sides[is_buy];
    return !(hidden && rank >= rank_of(is_buy, hidden)) &&
           !(market->has_pegs && rank > own->best_rank);
}

/* Whether a resting order can leave without moving a pegged one. */
static inline bool leaves_unnoticed(const Store *store, const Market *market, const Record *order)
{
    return !market->has_pegs || store->levels.all[order->level].count > 1 ||
           order->level != store->books[order->book]->sides[order->side == BUY].best;
}

/* oms.trading.risk.is_plain_order for a limit order, and no restriction of short sales applies. */
bool passes_checks(const SessionOrders *session, const Book *book, uint64_t side, uint64_t quantity,
                   uint64_t price);

/* The trades of one order. */
typedef struct {
    uint32_t first_price, last_price;
    uint64_t volume, value, count;
} Sweep;

/* Statistics of the day, last price and collar. False: Python has raised. */
bool record_sweep(const Book *book, Sweep sweep);

/* What SpecialTrading.settle does to the protection of an instrument that trades. */
bool settle_protection(const Store *store, const Book *book, const Market *market, int64_t now_ns);
