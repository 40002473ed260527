/* The rules and the prices of an instrument: oms/state/trading_state.py is the reference. */
#pragma once

#include "store.h"

/* How far the compiled core can serve an instrument at the moment. */
typedef enum {
    SERVES_NOTHING,
    SERVES_RESTING, /* a trade may trigger stop orders, meet a reserve or halt the instrument */
    SERVES_TRADING,
} Service;

typedef struct {
    Service service;
    bool is_plain;        /* else the reference goes through SpecialTrading */
    PyObject *protection; /* NULL for none */
    uint64_t stock_locate;
} Market;

Market market_of(const Book *book);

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
bool settle_protection(const Store *store, const Book *book, int64_t now_ns);
