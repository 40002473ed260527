/* The end of a command in an instrument with special orders or price protection:
 * SpecialTrading.settle is the reference. */
#include "margin.h"
#include "run.h"

/* What the prices of pegged orders depend on. Arrays are by is_buy. */
typedef struct {
    uint32_t best[2]; /* displayed; 0 for none */
    int64_t edges[2]; /* of the limit-up-limit-down band; 0 without one */
    int64_t tick_size;
} PegPrices;

static int64_t less_eager(int64_t price, bool is_buy, int64_t bound)
{
    return is_buy ? Py_MIN(price, bound) : Py_MAX(price, bound);
}

/* oms.trading.turn_rules.price_of_peg */
static int64_t price_of_peg(const Special *special, bool is_buy, const PegPrices *prices)
{
    int64_t own = prices->best[is_buy], other = prices->best[!is_buy];
    int64_t followed = special->terms.peg == PRIMARY_PEG ? own : other;
    if (special->terms.peg == MIDPOINT_PEG)
        followed = own && other ? (own + other + !is_buy) / 2 : 0;
    if (followed == 0)
        return 0;
    int64_t price = followed + special->terms.peg_offset;
    if (special->limit)
        price = less_eager(price, is_buy, special->limit);
    if (prices->edges[true])
        price = less_eager(price, is_buy, prices->edges[is_buy]);
    if (other)
        price = less_eager(price, is_buy, other + (is_buy ? -1 : 1) * prices->tick_size);
    return Py_MAX(price, 0);
}

/* The more eager of two prices of a side; 0 is no price. */
static uint32_t better_of(uint32_t one, uint32_t other, bool is_buy)
{
    return !one || (other && rank_of(is_buy, other) > rank_of(is_buy, one)) ? other : one;
}

/* The best price of the hidden orders that are not pegged, or 0. */
static uint32_t best_unpegged(const Store *store, const Book *book, bool is_buy)
{
    uint32_t slot = first_of_side(store, &book->pools[true], is_buy);
    while (slot != NO_SLOT && record_at(store, slot)->flags & IN_PEGS)
        slot = slot_behind(store, slot);
    return slot == NO_SLOT ? 0 : store->levels.all[record_at(store, slot)->level].price;
}

/* Whether oms.trading.holds.hold_for_turn has nothing to do for a pegged order at a new price. */
static bool is_covered(const Store *store, uint32_t slot, int64_t price)
{
    bool fits = true;
    const Record *order = record_at(store, slot);
    if (order->flags & COUNTED) {
        if (price > held_price_of(store, slot))
            return false;
        if (order->side == BUY || special_at(store, slot)->limit || price == 0)
            return true;
        /* _loss_is_covered; all open sales are at least those without a limit. */
        PyObject *position = party_of(store, slot).position;
        int64_t shares = (int64_t)NUMBER(position, Position, open_sell);
        return fits && margin_passes(position, false, held_at(false, shares, 0, 0),
                                     held_at(false, shares, 0, price));
    }
    PyObject *account = FIELD(store->sessions[order->session]->object, Session, account);
    wide value = cum_value_at(store, slot) + (wide)leaves_of(order) * price;
    return value <= NUMBER(account, Account, max_order_value) && fits;
}

/* Whether all pegged orders are compact and covered, few of them move, and none reaches another
 * order at its new price. */
static bool pegs_move_freely(Run *run, const PegPrices *prices)
{
    Store *store = run->store;
    const Market *market = &run->market;
    uint32_t hidden[2];
    size_t moving = 0;
    for (int is_buy = 0; is_buy < 2; is_buy++)
        hidden[is_buy] = best_unpegged(store, market->book, is_buy);
    for (uint32_t slot = market->book->sets[PEG_SET].first; slot != NO_SLOT;
         slot = links_at(store, slot, PEG_SET)->after) {
        if (!is_compact(store, slot))
            return false;
        bool is_buy = record_at(store, slot)->side == BUY;
        int64_t price = price_of_peg(special_at(store, slot), is_buy, prices);
        if (price >= UINT32_MAX ||
            (price != record_at(store, slot)->price &&
             (++moving > run->few_pegs || !is_covered(store, slot, price))))
            return false;
        hidden[is_buy] = better_of(hidden[is_buy], (uint32_t)price, is_buy);
    }
    return !are_crossed(hidden[true], hidden[false]) &&
           !are_crossed(hidden[true], market->with_minimum[false]) &&
           !are_crossed(market->with_minimum[true], hidden[false]);
}

static void move_pegs(Run *run, const PegPrices *prices)
{
    Store *store = run->store;
    for (uint32_t slot = run->market.book->sets[PEG_SET].first; slot != NO_SLOT;
         slot = links_at(store, slot, PEG_SET)->after) {
        Record *order = record_at(store, slot);
        bool is_buy = order->side == BUY;
        uint32_t price = (uint32_t)price_of_peg(special_at(store, slot), is_buy, prices);
        if (price == order->price)
            continue;
        if (order->flags & BOOKED)
            remove_from_book(store, slot, leaves_of(order));
        order->price = price;
        if (price)
            add_to_book(store, order->book, true, slot, is_buy, price, leaves_of(order));
    }
}

static PyObject *price_or_none(uint32_t price)
{
    return price ? new_unsigned(price) : Py_NewRef(Py_None);
}

static PegPrices peg_prices_of(PyObject *listing, uint32_t bid, uint32_t ask, bool *all_fit)
{
    bool fits = true;
    PegPrices prices = {{ask, bid}, {0, 0}, (int64_t)NUMBER(listing, Listing, tick_size)};
    if (has_luld(listing, &fits)) {
        prices.edges[false] = (int64_t)NUMBER(listing, Listing, band_low);
        prices.edges[true] = (int64_t)NUMBER(listing, Listing, band_high);
        fits &= prices.edges[true] > 0;
    }
    *all_fit &= fits;
    return prices;
}

PyObject *pegs_that_may_move(Store *store, const Book *book, uint64_t after, uint32_t bid,
                             uint32_t ask)
{
    enum { TOGETHER = 64 };
    bool fits = true, knows_prices = true;
    PegPrices prices = peg_prices_of(book->object, bid, ask, &knows_prices);
    PyObject *orders = allocated(PyList_New(0));
    for (uint32_t slot = book->sets[PEG_SET].first;
         slot != NO_SLOT && PyList_GET_SIZE(orders) < TOGETHER;
         slot = links_at(store, slot, PEG_SET)->after) {
        const Record *record = record_at(store, slot);
        bool is_object = record->flags & MATERIALIZED;
        wide reference =
            is_object ? NUMBER(materialized_order(store, record), Order, order_reference_number)
                      : record->reference;
        if (reference <= after ||
            (!is_object && knows_prices &&
             record->price == price_of_peg(special_at(store, slot), record->side == BUY, &prices)))
            continue;
        PyObject *order = materialize(store, slot);
        if (order == NULL) {
            Py_DECREF(orders);
            return NULL;
        }
        give_to_list(orders, order);
    }
    return orders;
}

/* A round of SpecialTrading._continue_pegs. False: nothing has changed, and Python must do it. */
static bool reprice_pegs(Run *run)
{
    bool fits = true;
    const Book *book = run->market.book;
    PyObject *listing = book->object, *pegged_to = FIELD(listing, Listing, pegged_to);
    uint32_t bid = best_price_of(&book->pools[false], true);
    uint32_t ask = best_price_of(&book->pools[false], false);
    if (pegged_to != Py_None && price_or_zero(PyTuple_GET_ITEM(pegged_to, 0), &fits) == bid &&
        price_or_zero(PyTuple_GET_ITEM(pegged_to, 1), &fits) == ask)
        return fits;
    PegPrices prices = peg_prices_of(listing, bid, ask, &fits);
    if (!fits || !pegs_move_freely(run, &prices))
        return false;
    move_pegs(run, &prices);
    pegged_to = allocated(PyTuple_New(2));
    PyTuple_SET_ITEM(pegged_to, 0, price_or_none(bid));
    PyTuple_SET_ITEM(pegged_to, 1, price_or_none(ask));
    Py_SETREF(FIELD(listing, Listing, pegged_to), pegged_to);
    return true;
}

/* Listing.note_limit_state, and the trades that `find_waiting` drops from the window when it asks
 * for the range of free prices. It asks if any order rests. */
static bool settle_protection(const Run *run)
{
    bool fits = true;
    const Pool *pools = run->market.book->pools;
    PyObject *listing = run->market.book->object, *protection = run->market.protection;
    uint32_t bid = best_price_of(&pools[false], true), ask = best_price_of(&pools[false], false);
    bool is_at_an_edge =
        has_luld(listing, &fits) && ((bid && bid == NUMBER(listing, Listing, band_high)) ||
                                     (ask && ask == NUMBER(listing, Listing, band_low)));
    if (is_at_an_edge != (NUMBER(protection, PriceProtection, limit_since_ns) != 0))
        SET_NUMBER(protection, PriceProtection, limit_since_ns, is_at_an_edge ? run->now_ns : 0);
    if (run->now_ns < NUMBER(protection, PriceProtection, _first_row_leaves_ns) ||
        NUMBER(protection, PriceProtection, volatility_bps) == 0 ||
        pools[false].count + pools[true].count == 0)
        return true;
    return returned(PyObject_CallMethod(protection, "forget_old", "L", (long long)run->now_ns));
}

Outcome settle_special(Run *run)
{
    bool fits = true;
    const Book *book = run->market.book;
    if (book->sets[PEG_SET].count > 0 && !reprice_pegs(run))
        return UNSETTLED;
    if (run->market.protection)
        return settle_protection(run) ? DONE : RAISED;
    bool is_plain =
        book->sets[SPECIAL_SET].count == 0 && NUMBER(book->object, Listing, short_sale_days) == 0 &&
        NUMBER(book->object, Listing, away_bid) == 0 &&
        NUMBER(book->object, Listing, away_ask) == 0 && !HAS_ITEMS(book->object, Listing, routed);
    SET_OBJECT(book->object, Listing, is_plain, is_plain ? Py_True : Py_False);
    return DONE;
}
