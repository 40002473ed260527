/* The minimum-quantity orders of an instrument, which stay in Python's pool. The core only proves
 * that none of them can trade: matching/instrument_books.py is the reference. */
#include "run.h"

PyObject *minimums_of(const Book *book)
{
    return FIELD(FIELD(book->object, Listing, books), InstrumentBooks, minimum_quantity);
}

/* A minimum-quantity order of one side that would trade at a price. */
typedef struct {
    PyObject *orders;
    Py_ssize_t place;
    bool is_buy;
    uint32_t at_price;
    PyObject *order; /* the one at hand, with its price and SpecialOrder.least_qty */
    uint32_t price;
    wide least_qty;
} Scan;

static Scan scan_of(const Book *book, bool is_buy, uint32_t at_price)
{
    PyObject *orders = FIELD(minimums_of(book), OrderPool, _orders);
    return (Scan){.orders = orders, .is_buy = is_buy, .at_price = at_price};
}

static bool scan_next(Scan *scan)
{
    bool fits = true;
    for (PyObject *order; PyDict_Next(scan->orders, &scan->place, NULL, &order);) {
        scan->price = (uint32_t)NUMBER(order, Order, price);
        if ((NUMBER(order, Order, side) == BUY) != scan->is_buy ||
            !is_within(scan->at_price, scan->is_buy, scan->price))
            continue;
        wide wanted = NUMBER(order, SpecialOrder, _wanted_qty);
        wide leaves_qty = NUMBER(order, Order, leaves_qty);
        scan->order = order;
        scan->least_qty = fits ? Py_MIN(wanted, leaves_qty) : 0;
        return true;
    }
    return false;
}

bool passes_over_minimums(const Market *market, bool is_buy, uint32_t limit, wide quantity)
{
    uint32_t best = market->with_minimum[!is_buy];
    if (best == 0 || !is_within(best, is_buy, limit))
        return true;
    for (Scan scan = scan_of(market->book, !is_buy, limit); scan_next(&scan);)
        if (quantity >= scan.least_qty)
            return false;
    return true;
}

/* AvailableQuantity.within for an order of this side. O(levels within the limit). */
static wide offered(const Store *store, const Book *book, bool is_buy, uint32_t limit)
{
    wide shares = 0;
    uint32_t worst_rank = rank_of(!is_buy, limit);
    for (int is_hidden = 0; is_hidden < 2; is_hidden++) {
        const Ladder *ladder = &book->pools[is_hidden].sides[!is_buy];
        for (size_t place = ladder->count, left = 0; left == 0 && place-- > 0;) {
            const Block *block = ladder->blocks[place];
            for (left = block->count; left > 0 && block->ranks[left - 1] >= worst_rank; left--)
                shares += store->levels.all[block->levels[left - 1]].quantity;
        }
    }
    return shares;
}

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
        PyObject *key = key_of(NUMBER_OF_ORDER(record, side, side) == BUY, group);
        add_to_count(run->market.groups, key, change);
        Py_DECREF(key);
    }
    Py_DECREF(group);
}

/* Whether the other side has an order of this one's self-trade group, as far as that is known. */
static bool is_held_up(const Market *market, const Scan *scan)
{
    PyObject *group = FIELD(scan->order, SpecialOrder, self_trade_group);
    if (market->groups == NULL || group == Py_None)
        return false;
    PyObject *key = key_of(!scan->is_buy, group);
    bool has_orders = PyDict_GetItem(market->groups, key) != NULL;
    Py_DECREF(key);
    return has_orders;
}

bool minimums_stay(const Run *run, bool is_buy, uint32_t more_price, wide more_shares)
{
    const Book *book = run->market.book;
    uint32_t limit = run->market.with_minimum[is_buy];
    uint32_t best = better_of(best_price_of(&book->pools[false], !is_buy),
                              best_price_of(&book->pools[true], !is_buy), !is_buy);
    best = better_of(best, more_price, !is_buy);
    if (limit == 0 || best == 0 || !is_within(best, is_buy, limit))
        return true;
    wide most = offered(run->store, book, is_buy, limit) + more_shares;
    for (Scan scan = scan_of(book, is_buy, best); scan_next(&scan);)
        if (most >= scan.least_qty && !is_held_up(&run->market, &scan) &&
            offered(run->store, book, is_buy, scan.price) + more_shares >= scan.least_qty)
            return false;
    return true;
}

void forget_offers(const Book *book)
{
    PyObject *pool = minimums_of(book);
    PyDict_Clear(FIELD(pool, MinimumQuantityOrders, _offered));
    PyDict_Clear(FIELD(pool, MinimumQuantityOrders, _searched));
}
