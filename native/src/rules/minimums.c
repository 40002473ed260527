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
    PyDict_Clear(FIELD(pool, MinimumQuantityOrders, _offered));
    PyDict_Clear(FIELD(pool, MinimumQuantityOrders, _searched));
}

/* SpecialOrder.least_qty */
static wide least_qty_of(PyObject *order)
{
    bool fits = true;
    wide wanted = NUMBER(order, SpecialOrder, _wanted_qty);
    wide leaves_qty = NUMBER(order, Order, leaves_qty);
    return fits ? Py_MIN(wanted, leaves_qty) : 0;
}

/* The minimum-quantity orders of one side that would trade at a price. */
typedef struct {
    PyObject *orders;
    Py_ssize_t place;
    bool is_buy, skips_pegs;
    uint32_t at_price;
    PyObject *order; /* the one at hand */
    uint32_t price;
} Scan;

static Scan scan_of(const Book *book, bool is_buy, uint32_t at_price, bool skips_pegs)
{
    PyObject *orders = FIELD(minimums_of(book), OrderPool, _orders);
    return (Scan){orders, 0, is_buy, skips_pegs, at_price, NULL, 0};
}

static bool scan_next(Scan *scan)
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

bool passes_over_minimums(const Market *market, bool is_buy, uint32_t limit, wide quantity)
{
    uint32_t best = market->with_minimum[!is_buy];
    if (best == 0 || !is_within(best, is_buy, limit))
        return true;
    for (Scan scan = scan_of(market->book, !is_buy, limit, false); scan_next(&scan);)
        if (quantity >= least_qty_of(scan.order))
            return false;
    return true;
}

/* --- self-trade groups ------------------------------------------------------------------------ */

/* A key of SelfTradeGroups._sizes, as a new reference. */
static PyObject *key_of(bool is_buy, PyObject *group)
{
    return allocated(Py_BuildValue("iO", is_buy ? BUY : SELL, group));
}

void count_known_group(const Run *run, uint32_t slot, int change)
{
    bool fits = true;
    const Store *store = run->store;
    const Record *record = record_at(store, slot);
    PyObject *group;
    if (record->flags & MATERIALIZED) {
        group = Py_NewRef(FIELD(materialized_order(store, record), SpecialOrder, self_trade_group));
    } else if (special_at(store, slot)->terms.self_trade_group) {
        PyObject *account = FIELD(store->sessions[record->session]->object, Session, account);
        group = allocated(Py_BuildValue("Oi", FIELD(account, Account, firm),
                                        special_at(store, slot)->terms.self_trade_group));
    } else {
        return;
    }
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

typedef struct {
    wide shares;
    size_t orders;
} Offers;

/* AvailableQuantity.within for an order of this side, once the pegged orders have moved. O(levels
 * within the limit, and pegged orders). */
static Offers offers_within(const Run *run, const PegRound *round, bool is_buy, uint32_t limit)
{
    Offers offers = {0};
    uint32_t worst_rank = rank_of(!is_buy, limit);
    for (int is_hidden = 0; is_hidden < 2; is_hidden++) {
        const Ladder *ladder = &run->market.book->pools[is_hidden].sides[!is_buy];
        Totals totals = ladder_totals(ladder, &run->store->levels, worst_rank, UINT64_MAX);
        offers.shares += totals.shares;
        offers.orders += totals.orders;
    }
    for (const Peg *peg = round->pegs; peg != round->end; peg++) {
        if (peg->is_buy == is_buy || peg->has_minimum)
            continue;
        int change = (peg->after && is_within(peg->after, is_buy, limit)) -
                     (peg->price && is_within((uint32_t)peg->price, is_buy, limit));
        offers.shares += change * peg->leaves_qty;
        offers.orders += (size_t)change;
    }
    return offers;
}

/* Whether InstrumentBooks.find_waiting passes an order by. */
static bool stays(const Run *run, const PegRound *round, PyObject *order, bool is_buy,
                  uint32_t price)
{
    return offers_within(run, round, is_buy, price).shares < least_qty_of(order) ||
           is_held_up(&run->market, order, is_buy);
}

/* At least what InstrumentBooks.count_shares finds in the turn of a pegged order. In a turn, the
 * orders with a minimum count, too. */
static Offers offers_in_turn(const Run *run, const PegRound *round, const Peg *own)
{
    bool fits = true;
    Offers offers = offers_within(run, round, own->is_buy, own->after);
    for (const Peg *peg = round->pegs; peg != round->end; peg++) {
        if (peg->is_buy == own->is_buy || !peg->has_minimum || !peg->after ||
            !is_within(peg->after, own->is_buy, own->after))
            continue;
        offers.shares += own->leaves_qty >= least_qty_of(peg->object) ? peg->leaves_qty : 0;
        offers.orders++;
    }
    for (Scan scan = scan_of(run->market.book, !own->is_buy, own->after, true); scan_next(&scan);) {
        if (own->leaves_qty >= least_qty_of(scan.order))
            offers.shares += NUMBER(scan.order, Order, leaves_qty);
        offers.orders++;
    }
    return offers;
}

/* Whether the turn of a pegged order with a minimum only lets it rest, and costs no units. */
static bool moves_freely(const Run *run, PegRound *round, const Peg *peg)
{
    uint32_t best = round->best[!peg->is_buy];
    if (best == 0 || !is_within(best, peg->is_buy, peg->after))
        return true;
    Offers offers = offers_in_turn(run, round, peg);
    if (offers.shares == 0)
        return true;
    round->free_steps -= (wide)offers.orders;
    return run->counts_for_free && round->free_steps >= 0 &&
           offers.shares < least_qty_of(peg->object) &&
           is_within_away_prices(&run->market, peg->is_buy, peg->after) &&
           (peg->is_buy || peg_is_covered(run->store, peg, best));
}

bool minimums_stay(const Run *run, PegRound *round)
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
        wide most = offers_within(run, round, is_buy, limit).shares;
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
        if (peg->after != peg->price ? !moves_freely(run, round, peg)
                                     : best && is_within(best, peg->is_buy, peg->after) &&
                                           !stays(run, round, peg->object, peg->is_buy, peg->after))
            return false;
    }
    return true;
}
