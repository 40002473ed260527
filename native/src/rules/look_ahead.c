/* Which orders an incoming order would meet. The walk follows InstrumentBooks.sweep, but changes
 * nothing, so Python can still carry out the command. */
#include "run.h"

/* matching.instrument_books._FEW_ORDERS */
enum { OWN_ORDERS_PASSED = 500 };

/* The orders of the other side within a limit, in the order in which they trade. */
typedef struct {
    uint32_t slots[2]; /* the next ones by is_hidden */
    bool is_hidden;
    uint32_t slot, price; /* of the order at hand; NO_SLOT after the last */
} Queue;

static void choose(const Store *store, const Arrival *arrival, Queue *queue)
{
    queue->is_hidden = hidden_is_first(store, queue->slots[false], queue->slots[true]);
    queue->slot = queue->slots[queue->is_hidden];
    if (queue->slot == NO_SLOT)
        return;
    queue->price = store->levels.all[record_at(store, queue->slot)->level].price;
    if (!is_within(queue->price, arrival->is_buy, arrival->limit))
        queue->slot = NO_SLOT;
}

static Queue queue_for(const Run *run, const Arrival *arrival)
{
    const Pool *pools = run->market.book->pools;
    Queue queue = {.slots = {first_of_side(run->store, &pools[false], !arrival->is_buy),
                             first_of_side(run->store, &pools[true], !arrival->is_buy)}};
    choose(run->store, arrival, &queue);
    return queue;
}

static void advance(const Store *store, const Arrival *arrival, Queue *queue)
{
    queue->slots[queue->is_hidden] = slot_behind(store, queue->slot);
    choose(store, arrival, queue);
}

/* All accounts of a session whose orders can trade belong to the firm of its own. */
static PyObject *firm_of(const Store *store, uint32_t session)
{
    return FIELD(account_of(&store->sessions[session]->own), Account, firm);
}

bool is_of_own_group(const Store *store, uint32_t session, const Terms *terms, uint32_t resting)
{
    if (terms->self_trade_group == 0 ||
        terms->self_trade_group != special_at(store, resting)->terms.self_trade_group)
        return false;
    uint32_t other = record_at(store, resting)->session;
    return other == session ||
           PyUnicode_Compare(firm_of(store, session), firm_of(store, other)) == 0;
}

/* InstrumentBooks.would_take. Returns WOULD_TAKE, MEETS_NOTHING or MEETS_PYTHON. */
static Meeting would_take(Run *run, const Arrival *arrival)
{
    Store *store = run->store;
    int64_t left = arrival->quantity;
    size_t met = 0;
    for (Queue queue = queue_for(run, arrival); queue.slot; advance(store, arrival, &queue)) {
        if (!is_compact(store, queue.slot))
            return MEETS_PYTHON;
        if (++met > OWN_ORDERS_PASSED ||
            !is_of_own_group(store, arrival->session, arrival->terms, queue.slot))
            return WOULD_TAKE;
        int action = arrival->terms->self_trade_action;
        if (action == DECREMENT)
            left -= leaves_of(record_at(store, queue.slot));
        if (left <= 0 || action == CANCEL_NEWEST || action == CANCEL_BOTH)
            break;
    }
    return MEETS_NOTHING;
}

/* Whether the order is too small for all minimum-quantity orders within its limit. A fill-or-kill
 * order that finds any shares counts each of them, which adds to `units`. */
static bool passes_over(const Run *run, const Arrival *arrival, size_t *units)
{
    Scan scan = scan_of(run->market.book, !arrival->is_buy, arrival->limit, false);
    while (scan_next(&scan)) {
        if (arrival->quantity >= least_qty_of(scan.order))
            return false;
        if (units && arrival->is_fill_or_kill)
            *units += ORDER_UNITS / 2;
    }
    return !units || *units <= run->few_orders * ORDER_UNITS;
}

/* `with_minimum` is the best price of the minimum-quantity orders within the limit, or 0. */
static Meeting walk(Run *run, const Arrival *arrival, uint32_t with_minimum)
{
    Store *store = run->store;
    QuietPrices quiet = quiet_prices_of(&run->market);
    int action = arrival->terms->self_trade_action;
    int64_t left = arrival->quantity, reserves = 0;
    uint32_t last_price = 0;
    bool prevents = false;
    bool may_be_plain =
        run->sweeps_plain_orders && !arrival->is_fill_or_kill && !are_lasting(arrival->terms);
    size_t units = 0; /* at least what SpecialTrading would take off the command's room */
    for (Queue queue = queue_for(run, arrival); queue.slot; advance(store, arrival, &queue)) {
        /* Reserves trade after the displayed shares of their price, and before all else. */
        if (reserves && (queue.is_hidden || queue.price != last_price)) {
            left -= reserves;
            reserves = 0;
            if (left <= 0)
                break;
        }
        last_price = queue.price;
        if (with_minimum && !is_within(queue.price, arrival->is_buy, with_minimum)) {
            if (!passes_over(run, arrival, &units))
                return MEETS_PYTHON;
            with_minimum = 0;
            may_be_plain = false;
        }
        if (!is_compact(store, queue.slot))
            return MEETS_PYTHON;
        bool is_own = is_of_own_group(store, arrival->session, arrival->terms, queue.slot);
        bool is_plain = may_be_plain && !is_own && trades_plainly(store, queue.slot) &&
                        is_plain_at_rest(&special_at(store, queue.slot)->terms);
        run->met++;
        if ((units += is_plain ? PLAIN_UNITS : ORDER_UNITS) > run->few_orders * ORDER_UNITS)
            return MEETS_PYTHON;
        if (is_own) {
            prevents = true;
            if (action == CANCEL_OLDEST)
                continue;
            if (action != DECREMENT)
                return MEETS_OWN_GROUP;
        } else if (!note_quiet_trade(&quiet, queue.price)) {
            return MEETS_PYTHON;
        }
        uint32_t shown_qty = shown_of(store, queue.slot);
        reserves += leaves_of(record_at(store, queue.slot)) - shown_qty;
        if ((left -= shown_qty) <= 0)
            break;
    }
    left -= reserves;
    if (left > 0 && with_minimum && !passes_over(run, arrival, &units))
        return MEETS_PYTHON;
    return prevents ? MEETS_OWN_GROUP : left > 0 ? MEETS_TOO_FEW : MEETS_ENOUGH;
}

Meeting look_ahead(Run *run, const Arrival *arrival)
{
    bool is_buy = arrival->is_buy;
    run->met = 0;
    const Pool *pools = run->market.book->pools;
    uint32_t with_minimum = run->market.with_minimum[!is_buy];
    if (with_minimum && !is_within(with_minimum, is_buy, arrival->limit))
        with_minimum = 0;
    if (!ladder_is_within(&pools[false].sides[!is_buy], !is_buy, arrival->limit) &&
        !ladder_is_within(&pools[true].sides[!is_buy], !is_buy, arrival->limit))
        return with_minimum && !passes_over(run, arrival, NULL) ? MEETS_PYTHON : MEETS_NOTHING;
    if (arrival->terms->instructions & POST_ONLY) {
        Meeting meeting = with_minimum && !passes_over(run, arrival, NULL)
                              ? MEETS_PYTHON
                              : would_take(run, arrival);
        if (meeting != MEETS_NOTHING)
            return meeting;
    }
    return walk(run, arrival, with_minimum);
}
