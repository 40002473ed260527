/* The minimum-quantity orders of an instrument, which stay in Python's pool. The core only proves
 * that none of them can trade: matching/instrument_books.py is the reference. */
#include "run.h"

PyObject *minimums_of(const Book *book)
{
    return FIELD(FIELD(book->object, Listing, books), InstrumentBooks, minimum_quantity);
}

void forget_offers(const Book *book)
{
    PyObject *pool = minimums_of(book);
    if (HAS_ITEMS(pool, MinimumQuantityOrders, _offered))
        PyDict_Clear(FIELD(pool, MinimumQuantityOrders, _offered));
    if (HAS_ITEMS(pool, MinimumQuantityOrders, _searched))
        PyDict_Clear(FIELD(pool, MinimumQuantityOrders, _searched));
}

wide least_qty_of(PyObject *order)
{
    bool fits = true;
    wide wanted = NUMBER(order, SpecialOrder, _wanted_qty);
    wide leaves_qty = NUMBER(order, Order, leaves_qty);
    return fits ? Py_MIN(wanted, leaves_qty) : 0;
}

Scan scan_of(const Book *book, bool is_buy, uint32_t at_price, bool skips_pegs)
{
    PyObject *orders = FIELD(minimums_of(book), OrderPool, _orders);
    return (Scan){orders, 0, is_buy, skips_pegs, at_price, NULL, 0};
}

bool scan_next(Scan *scan)
{
    bool fits = true;
    while (PyDict_Next(scan->orders, &scan->place, NULL, &scan->order)) {
        scan->price = (uint32_t)NUMBER(scan->order, Order, price);
        if ((NUMBER(scan->order, Order, side) == BUY) == scan->is_buy &&
            is_within(scan->at_price, scan->is_buy, scan->price) &&
            !(scan->skips_pegs && NUMBER(scan->order, Order, order_type) == PEGGED))
            return true;
    }
    return false;
}

FreeRange free_range_of(const Run *run, uint32_t first)
{
    bool fits = true;
    QuietPrices quiet = quiet_prices_of(&run->market);
    int64_t lowest = better_of((uint32_t)quiet.lowest, first, false);
    int64_t highest = Py_MAX(quiet.highest, first), bps = quiet.volatility_bps;
    if (bps == 0 || lowest == 0)
        return (FreeRange){{0, bps ? HIGHEST_PRICE : UINT32_MAX}, quiet.high == 0};
    wide leaves_ns = NUMBER(run->market.protection, PriceProtection, _first_row_leaves_ns);
    return (FreeRange){{highest * (BASIS_POINTS - bps) / BASIS_POINTS + 1,
                        (lowest * (BASIS_POINTS + bps) - 1) / BASIS_POINTS},
                       run->now_ns >= leaves_ns};
}

uint32_t reach_of(const Run *run, bool is_buy, uint32_t limit, uint32_t first)
{
    FreeRange range = free_range_of(run, first);
    int64_t edge = range.is_outdated ? limit : range.edges[is_buy];
    return (uint32_t)(is_buy ? Py_MIN(limit, edge) : Py_MAX(limit, edge));
}

/* --- self-trade groups ------------------------------------------------------------------------ */

/* A key of SelfTradeGroups._sizes, as a new reference. */
static PyObject *key_of(bool is_buy, PyObject *group)
{
    return allocated(Py_BuildValue("iO", is_buy ? BUY : SELL, group));
}

PyObject *group_of(const Store *store, uint32_t slot)
{
    const Record *record = record_at(store, slot);
    if (record->flags & MATERIALIZED)
        return Py_NewRef(FIELD(materialized_order(store, record), SpecialOrder, self_trade_group));
    int number = special_at(store, slot)->terms.self_trade_group;
    if (number == 0)
        Py_RETURN_NONE;
    PyObject *account = account_of(mandate_at(store, slot));
    return allocated(Py_BuildValue("Oi", FIELD(account, Account, firm), number));
}

void count_known_group(const Run *run, uint32_t slot, int change)
{
    bool fits = true;
    const Store *store = run->store;
    const Record *record = record_at(store, slot);
    PyObject *group = group_of(store, slot);
    if (group != Py_None) {
        PyObject *key = key_of(NUMBER_OF_ORDER(record, record->side, side) == BUY, group);
        add_to_count(run->market.groups, key, change);
        Py_DECREF(key);
    }
    Py_DECREF(group);
}

/* Whether the other side has an order of this one's self-trade group, as far as that is known. */
static bool is_held_up(const Market *market, PyObject *order, bool is_buy)
{
    PyObject *group = FIELD(order, SpecialOrder, self_trade_group);
    if (market->groups == NULL || group == Py_None)
        return false;
    PyObject *key = key_of(!is_buy, group);
    bool has_orders = PyDict_GetItem(market->groups, key) != NULL;
    Py_DECREF(key);
    return has_orders;
}

/* --- the shares that an order could get ------------------------------------------------------- */

/* AvailableQuantity.within for an order of this side, once the pegged orders have moved. O(levels
 * within the limit, and pegged orders). */
static wide shares_within(const Run *run, const PegRound *round, bool is_buy, uint32_t limit)
{
    wide shares = 0;
    uint32_t worst_rank = rank_of(!is_buy, limit);
    for (int is_hidden = 0; is_hidden < 2; is_hidden++) {
        const Ladder *ladder = &run->market.book->pools[is_hidden].sides[!is_buy];
        shares += ladder_totals(ladder, &run->store->levels, worst_rank, UINT64_MAX).shares;
    }
    for (const Peg *peg = round->pegs; peg != round->end; peg++) {
        if (peg->is_buy == is_buy || peg->has_minimum)
            continue;
        int change = (peg->after && is_within(peg->after, is_buy, limit)) -
                     (peg->price && is_within((uint32_t)peg->price, is_buy, limit));
        shares += change * peg->leaves_qty;
    }
    return shares;
}

/* Whether InstrumentBooks.find_waiting passes an order by. */
static bool stays(const Run *run, const PegRound *round, PyObject *order, bool is_buy,
                  uint32_t price)
{
    const Pool *pools = run->market.book->pools;
    uint32_t hidden = round->pegs ? round->hidden[!is_buy] : best_price_of(&pools[true], !is_buy);
    uint32_t first = better_of(best_price_of(&pools[false], !is_buy), hidden, !is_buy);
    uint32_t reach = reach_of(run, is_buy, price, first);
    return shares_within(run, round, is_buy, reach) < least_qty_of(order) ||
           is_held_up(&run->market, order, is_buy);
}

bool minimums_stay(const Run *run, const PegRound *round)
{
    const Market *market = &run->market;
    uint32_t offered[2]; /* the best prices of the orders without a minimum, or better ones */
    for (int is_buy = 0; is_buy < 2; is_buy++) {
        offered[is_buy] = better_of(best_price_of(&market->book->pools[false], is_buy),
                                    best_price_of(&market->book->pools[true], is_buy), is_buy);
        offered[is_buy] = better_of(offered[is_buy], round->hidden[is_buy], is_buy);
    }
    for (int is_buy = 0; is_buy < 2; is_buy++) {
        uint32_t limit = market->with_minimum[is_buy], best = offered[!is_buy];
        if (limit == 0 || best == 0 || !is_within(best, is_buy, limit))
            continue;
        wide most = shares_within(run, round, is_buy, limit);
        Scan scan = scan_of(market->book, is_buy, best, round->pegs != round->end);
        while (scan_next(&scan))
            if (most >= least_qty_of(scan.order) &&
                !stays(run, round, scan.order, is_buy, scan.price))
                return false;
    }
    for (const Peg *peg = round->pegs; peg != round->end; peg++) {
        uint32_t best = offered[!peg->is_buy];
        if (!peg->has_minimum || !peg->after)
            continue;
        if (best && is_within(best, peg->is_buy, peg->after) &&
            !stays(run, round, peg->object, peg->is_buy, peg->after))
            return false;
    }
    return true;
}
