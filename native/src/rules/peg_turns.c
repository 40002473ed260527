/* Whether the pegged orders of a round would trade with the hidden orders that they cross. All
 * that move leave the book, and return one after the other. InstrumentBooks.count_shares is the
 * reference for each of these turns. Nothing here changes the state. */
#include "run.h"

/* Python divides the work on more crossed orders. */
enum { OFFERS_MAX = 4096 };

/* A hidden order as the turns of the other side find it. */
typedef struct {
    uint64_t priority; /* the lowest trades first */
    uint32_t slot, price;
    int64_t shares, least_qty; /* `least_qty` is 0 without a minimum */
    const Peg *moving;         /* it rests after the turn of this order; NULL: all the time */
} Offer;

typedef struct {
    Offer *all;
    size_t count, room;
    bool is_buy;
} Offers;

/* The orders of one price and pool come in the order of their arrival. False: Python must judge. */
static bool add_offer(const Store *store, Offers *offers, uint32_t slot, uint32_t price,
                      const Peg *moving)
{
    bool fits = true;
    const Record *record = record_at(store, slot);
    PyObject *order = record->flags & MATERIALIZED ? materialized_order(store, record) : NULL;
    if (offers->count == OFFERS_MAX || (order && !Py_IS_TYPE(order, layout.SpecialOrder)))
        return false;
    bool has_minimum = order && IS_TRUE(order, SpecialOrder, has_minimum_qty);
    uint64_t priority = (uint64_t)~rank_of(offers->is_buy, price) << 32 |
                        (has_minimum * OFFERS_MAX + offers->count);
    RESERVE(offers->all, offers->room, offers->count + 1);
    offers->all[offers->count++] = (Offer){
        .priority = priority,
        .slot = slot,
        .price = price,
        .shares = (int64_t)NUMBER_OF_ORDER(record, leaves_of(record), leaves_qty),
        .least_qty = has_minimum ? (int64_t)least_qty_of(order) : 0,
        .moving = moving,
    };
    return fits;
}

static int by_priority(const void *one, const void *other)
{
    uint64_t left = ((const Offer *)one)->priority, right = ((const Offer *)other)->priority;
    return (left > right) - (left < right);
}

/* Find the orders of a side that a moving order of the other one crosses. It never reaches a
 * displayed order. */
static bool find_offers(const Run *run, const PegRound *round, Offers *offers)
{
    Store *store = run->store;
    const Book *book = run->market.book;
    bool is_buy = offers->is_buy, ok = true;
    uint32_t limit = round->moving[!is_buy];
    for (uint32_t slot = first_of_side(store, &book->pools[true], is_buy); ok && slot != NO_SLOT;
         slot = slot_behind(store, slot)) {
        uint32_t price = store->levels.all[record_at(store, slot)->level].price;
        if (!is_within(price, !is_buy, limit))
            break;
        ok = moves_in(store, round, slot) || add_offer(store, offers, slot, price, NULL);
    }
    for (Scan scan = scan_of(book, is_buy, limit, false); ok && scan_next(&scan);) {
        uint32_t slot = find_slot(store, scan.order);
        ok = moves_in(store, round, slot) || add_offer(store, offers, slot, scan.price, NULL);
    }
    for (const Peg *peg = round->pegs; ok && peg != round->end; peg++)
        if (peg->is_buy == is_buy && peg->after && peg->after != peg->price &&
            is_within(peg->after, !is_buy, limit))
            ok = add_offer(store, offers, peg->slot, peg->after, peg);
    if (ok && offers->count > 1)
        qsort(offers->all, offers->count, sizeof(Offer), by_priority);
    return ok;
}

static bool is_of_group(const Store *store, uint32_t slot, PyObject *group)
{
    if (group == Py_None)
        return false;
    PyObject *own = group_of(store, slot);
    bool is_equal = PyObject_RichCompareBool(own, group, Py_EQ) == 1;
    Py_DECREF(own);
    return is_equal;
}

static bool turn_is_idle(const Run *run, PegRound *round, const Peg *peg, const Offers *offers,
                         FreeRange range)
{
    bool fits = true;
    wide needed = peg->has_minimum ? least_qty_of(peg->object) : 1, shares = 0, steps = 0;
    uint32_t reach = peg->after, first = 0;
    for (size_t i = 0; i < offers->count; i++) {
        const Offer *offer = &offers->all[i];
        if (!is_within(offer->price, peg->is_buy, reach))
            break;
        if (offer->moving && offer->moving > peg)
            continue;
        steps++;
        if (peg->leaves_qty - shares < offer->least_qty)
            continue;
        if (first == 0 && !peg->is_buy && !peg_is_covered(run->store, peg, offer->price))
            return false;
        if (offer->least_qty &&
            (offer->price < range.edges[false] || offer->price > range.edges[true])) {
            if (range.is_outdated)
                return false;
            continue;
        }
        if (needed <= 1) /* such an order counts nothing before it meets others */
            return false;
        if (first == 0)
            reach = reach_of(run, peg->is_buy, reach, first = offer->price);
        PyObject *group = FIELD(peg->object, SpecialOrder, self_trade_group);
        if (!is_of_group(run->store, offer->slot, group))
            shares += offer->shares;
        else if (NUMBER(peg->object, SpecialOrder, self_trade_action) != CANCEL_OLDEST)
            break;
        if (shares >= needed)
            return false;
    }
    return first == 0 || (run->counts_for_free && (round->free_steps -= steps) >= 0);
}

bool turns_are_idle(const Run *run, PegRound *round)
{
    bool ok = true;
    Offers offers = {0};
    for (int is_buy = 0; ok && is_buy < 2; is_buy++) {
        uint32_t limit = round->moving[is_buy], best = round->best[!is_buy];
        if (limit == 0 || best == 0 || !is_within(best, is_buy, limit))
            continue;
        offers.count = 0;
        offers.is_buy = !is_buy;
        ok = find_offers(run, round, &offers);
        FreeRange range = free_range_of(run, 0);
        for (const Peg *peg = round->pegs; ok && peg != round->end; peg++)
            if (peg->is_buy == is_buy && peg->after && peg->after != peg->price)
                ok = turn_is_idle(run, round, peg, &offers, range);
    }
    free(offers.all);
    return ok;
}
