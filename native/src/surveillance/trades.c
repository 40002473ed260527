/* The trades of continuous trading: monitor.py and counterparties.py are the reference. */
#include "surveillance.h"

/* One side of a trade. `activity` and `order` are references of its own, or NULL. */
typedef struct {
    const OrderEvent *event;
    int64_t quantity, price;
    uint64_t match_number, liquidity;
    PyObject *activity, *order;
    bool is_own;
} Execution;

static bool is_taker(const Execution *side)
{
    return removes_liquidity(side->liquidity);
}

/* monitor._AT_MIDPOINT */
static bool is_at_midpoint(const Execution *side)
{
    return side->liquidity == LIQUIDITY_REMOVED_AT_MIDPOINT ||
           side->liquidity == LIQUIDITY_ADDED_IN_MIDPOINT_BOOK ||
           side->liquidity == LIQUIDITY_REMOVED_IN_MIDPOINT_BOOK;
}

/* False in an auction. */
static bool read_execution(OrderEvent *event, Execution *side)
{
    *side = (Execution){.event = event};
    side->quantity = read_amount(&event->rest);
    side->price = read_amount(&event->rest);
    side->match_number = read_unsigned(&event->rest);
    uint64_t liquidity = side->liquidity = read_unsigned(&event->rest);
    bool is_maker = liquidity == LIQUIDITY_ADDED || adds_undisplayed(liquidity);
    return !event->rest.failed && side->quantity > 0 && (is_maker || is_taker(side));
}

static bool are_equal(PyObject *one, PyObject *other)
{
    return PyObject_RichCompareBool(one, other, Py_EQ) == 1;
}

/* The position of the account, and the purse of its party. */
static void book_execution(Watch *watch, const Execution *side)
{
    const OrderEvent *event = side->event;
    PyObject *positions = AT(event->instrument, Instrument, positions);
    PyObject *before = find(positions, event->account);
    PyObject *position = before ? Py_NewRef(before) : new_number(0);
    add_to(watch, &position, event->is_buy ? side->quantity : -side->quantity);
    changed(PyDict_SetItem(positions, event->account, position));
    Py_DECREF(position);
    PyObject *purse = find(MEMORY(purses), find_or_same(watch->parties, event->account));
    if (purse)
        ADD(purse, Purse, traded, (wide)side->quantity * side->price);
}

/* Find the party of an execution, and take its shares off the order. */
static void find_party(Watch *watch, Execution *side)
{
    const OrderEvent *event = side->event;
    PyObject *order = side->order = Py_XNewRef(find(MEMORY(orders), event->order_id));
    PyObject *incoming = MEMORY(incoming), *activity;
    if (order) {
        activity = AT(order, Placed, activity);
        side->is_own = FLAG(order, Placed, is_own);
        ADD_AMOUNT(order, Placed, executed, side->quantity);
        show_at_most(watch, order, event->leaves_qty);
        if (event->leaves_qty == 0)
            drop_placed(watch, order);
    } else if (are_equal(PyTuple_GET_ITEM(incoming, 0), event->order_id)) {
        activity = PyTuple_GET_ITEM(incoming, 1);
        side->is_own = is_true(PyTuple_GET_ITEM(incoming, 2));
    } else {
        activity = activity_of(watch, event, NULL);
    }
    side->activity = activity == Py_None ? NULL : Py_XNewRef(activity);
}

static PyObject *new_fill(Watch *watch, const Execution *side)
{
    const OrderEvent *event = side->event;
    PyObject *fill = untracked(learned.Fill->tp_alloc(learned.Fill, 0));
    PUT(fill, Fill, order_id, event->order_id);
    PUT(fill, Fill, account, event->account);
    PUT(fill, Fill, event_seq, MEMORY(event_seq));
    PUT(fill, Fill, time_ns, MEMORY(time_ns));
    PUT(fill, Fill, is_buy, flag_of(event->is_buy));
    AT(fill, Fill, quantity) = int_of_amount(side->quantity);
    AT(fill, Fill, value) = int_of_amount((wide)side->quantity * side->price);
    PUT(fill, Fill, is_taker, flag_of(is_taker(side)));
    PUT(fill, Fill, is_own, flag_of(side->is_own));
    PUT(fill, Fill, volume_before, AT(event->instrument, Instrument, continuous_volume));
    PUT(fill, Fill, price_before, AT(event->instrument, Instrument, last_price));
    PUT(fill, Fill, placed, side->order ? side->order : Py_None);
    return fill;
}

/* Monitor._fill. The fill is borrowed from the party's list. */
static PyObject *add_fill(Watch *watch, const Execution *side)
{
    PyObject *activity = side->activity, *fills = AT(activity, Activity, fills);
    reach_second(watch, activity);
    ADD(activity, Activity, executions, 1);
    add_to(watch, is_taker(side) ? &AT(activity, Activity, taken) : &AT(activity, Activity, made),
           side->quantity);
    PyObject *fill = last_of(fills);
    if (fill && are_equal(AT(fill, Fill, order_id), side->event->order_id) &&
        GET(fill, Fill, time_ns) == watch->time_ns) {
        ADD_AMOUNT(fill, Fill, quantity, side->quantity);
        ADD(fill, Fill, value, (wide)side->quantity * side->price);
        return fill;
    }
    fill = new_fill(watch, side);
    keep_latest(fills, fill, FILLS_KEPT);
    Py_DECREF(fill);
    return fill;
}

/* Monitor._executed. `against` is NULL or the order that the execution has met. */
static void execute(Watch *watch, Execution *side, PyObject *against)
{
    PyObject *instrument = side->event->instrument;
    set_number(&MEMORY(event_seq), side->event->event_seq);
    book_execution(watch, side);
    if (side->liquidity == LIQUIDITY_ADDED)
        take_displayed(watch, side->event->reference, side->quantity);
    find_party(watch, side);
    if (side->activity == NULL)
        return;
    ADD(side->activity, Activity, traded, side->quantity);
    PyObject *fill = add_fill(watch, side);
    if (fill_may_matter(watch, instrument, side->activity, fill, side->quantity, against))
        ASK_JUDGE("take_fill", "OOOLO", instrument, side->activity, fill, (long long)side->quantity,
                  against ? against : Py_None);
    if (is_at_midpoint(side) &&
        VALUE(*of_side(AT(side->activity, Activity, shown), !side->event->is_buy)))
        ASK_JUDGE("note_bait", "OOOO", instrument, side->activity, fill, Py_None);
}

static void keep_usual(PyObject *list, wide value)
{
    PyObject *number = int_of_amount(value);
    keep_latest(list, number, USUAL_KEPT);
    Py_DECREF(number);
}

/* The price and the volumes in Monitor._traded, with Instrument.note_change. */
static void count_trade(Watch *watch, PyObject *instrument, int64_t quantity, int64_t price)
{
    note_trade(watch, AT(instrument, Instrument, book), price, quantity);
    wide last_price = GET(instrument, Instrument, last_price), change = price - last_price;
    if (change && last_price) {
        wide before = GET(instrument, Instrument, last_change);
        if (change * before < 0)
            keep_usual(AT(instrument, Instrument, bounces), Py_MIN(Py_ABS(change), Py_ABS(before)));
        set_number(&AT(instrument, Instrument, last_change), change);
    }
    if (change)
        Py_SETREF(AT(instrument, Instrument, last_price), int_of_amount(price));
    ADD(instrument, Instrument, volume, quantity);
    ADD(instrument, Instrument, continuous_volume, quantity);
    PUT(instrument, Instrument, traded_ns, MEMORY(time_ns));
    PUT(watch->memory, Memory, traded_ns, MEMORY(time_ns));
}

static PyObject *new_trade(Watch *watch, const Execution *buy, const Execution *sale,
                           bool first_buys)
{
    PyObject *quantity = int_of_amount(buy->quantity), *price = int_of_amount(buy->price);
    PyObject *fields =
        allocated(PyTuple_Pack(10, MEMORY(event_seq), MEMORY(time_ns), flag_of(first_buys),
                               quantity, price, buy->event->account, buy->event->order_id,
                               sale->event->account, sale->event->order_id, learned.no_clients));
    PyObject *args = allocated(PyTuple_Pack(1, fields));
    PyObject *trade = untracked(PyTuple_Type.tp_new(learned.Trade, args, NULL));
    Py_DECREF(args);
    Py_DECREF(fields);
    Py_DECREF(quantity);
    Py_DECREF(price);
    return trade;
}

/* Pair._returned_by: the earlier trade, which the caller releases, or NULL. */
static PyObject *returned_by(Watch *watch, PyObject *pair, PyObject *trade)
{
    PyObject *waiting = AT(pair, Pair, unreturned);
    wide quantity = GET(trade, Trade, quantity), price = GET(trade, Trade, price);
    wide bps = RULE(wash_trades, WashTrades, return_bps);
    wide since_ns = watch->time_ns - RULE(wash_trades, WashTrades, return_s) * SECOND_NS;
    for (Py_ssize_t i = 0; i < PyList_GET_SIZE(waiting); i++) {
        PyObject *earlier = PyList_GET_ITEM(waiting, i);
        if (FLAG(earlier, Trade, first_buys) == FLAG(trade, Trade, first_buys) ||
            GET(earlier, Trade, quantity) != quantity)
            continue;
        wide before = GET(earlier, Trade, price);
        if (BASIS_POINTS * Py_ABS(before - price) <= bps * before &&
            GET(earlier, Trade, time_ns) >= since_ns) {
            Py_INCREF(earlier);
            changed(PyList_SetSlice(waiting, i, i + 1, NULL));
            return earlier;
        }
    }
    keep_latest(waiting, trade, TRADES_KEPT);
    return NULL;
}

/* Pair.take */
static bool add_trade(Watch *watch, PyObject *pair, PyObject *trade, bool is_one_owner)
{
    PyObject *today = AT(pair, Pair, today), *last = last_of(AT(pair, Pair, trades));
    bool first_buys = FLAG(trade, Trade, first_buys);
    wide quantity = GET(trade, Trade, quantity), value = quantity * GET(trade, Trade, price);
    add_to(watch, of_side(AT(pair, Pair, shares), first_buys), quantity);
    add_to(watch, of_side(AT(pair, Pair, values), first_buys), value);
    ADD(today, Washes, shares, quantity);
    ADD(today, Washes, trades, 1);
    ADD(today, Washes, bought, first_buys ? quantity : -quantity);
    if (last && FLAG(last, Trade, first_buys) != first_buys)
        ADD(pair, Pair, turns, 1);
    keep_latest(AT(pair, Pair, trades), trade, TRADES_KEPT);
    PyObject *earlier = is_one_owner ? NULL : returned_by(watch, pair, trade);
    if (!is_one_owner && earlier == NULL)
        return false;
    int count = earlier ? 2 : 1;
    ADD(today, Washes, count, 1);
    ADD(today, Washes, washed_shares, count * quantity);
    ADD(today, Washes, washed_value, count * value);
    if (earlier)
        give_to_list(AT(today, Washes, washed), earlier);
    keep_latest(AT(today, Washes, washed), trade, TRADES_KEPT);
    return true;
}

/* Whether counterparties.take_trade would keep the pair and its day. */
static bool continues(Watch *watch, PyObject *instrument, PyObject *pair, PyObject *one,
                      PyObject *other)
{
    wide longest_ns = RULE(one_sided_losses, OneSidedLosses, days) * DAY_NS;
    wide since_seq = GET(pair, Pair, since_seq);
    return watch->time_ns - GET(pair, Pair, since_ns) <= longest_ns &&
           GET(one, Activity, since_seq) <= since_seq &&
           GET(other, Activity, since_seq) <= since_seq &&
           GET(AT(pair, Pair, today), Washes, day_start_ns) ==
               GET(instrument, Instrument, day_start_ns);
}

static PyObject *new_before(Watch *watch, PyObject *total, int64_t quantity)
{
    PyObject *before = Py_NewRef(total);
    add_to(watch, &before, -quantity);
    return before;
}

/* The pair of two parties' first trade. It is borrowed from the table. */
static PyObject *start_pair(Watch *watch, PyObject *instrument, PyObject *key, PyObject *one,
                            PyObject *other, int64_t quantity)
{
    PyObject *pair = new_like(learned.blank_pair), *today = new_like(AT(pair, Pair, today));
    PyObject *before = untracked(PyTuple_New(2));
    PyTuple_SET_ITEM(before, 0, new_before(watch, AT(one, Activity, traded), quantity));
    PyTuple_SET_ITEM(before, 1, new_before(watch, AT(other, Activity, traded), quantity));
    PUT(today, Washes, day_start_ns, AT(instrument, Instrument, day_start_ns));
    PUT(pair, Pair, since_seq, MEMORY(event_seq));
    PUT(pair, Pair, since_ns, MEMORY(time_ns));
    Py_SETREF(AT(pair, Pair, traded_before), before);
    Py_SETREF(AT(pair, Pair, today), today);
    Py_SETREF(AT(pair, Pair, volume_before),
              new_before(watch, AT(instrument, Instrument, continuous_volume), quantity));
    changed(PyDict_SetItem(MEMORY(pairs), key, pair));
    Py_DECREF(pair);
    return pair;
}

/* counterparties.take_trade. Python renews pairs, and reads the client codes of one party. */
static void take_trade(Watch *watch, const Execution *maker, const Execution *taker)
{
    const Execution *buy = taker->event->is_buy ? taker : maker,
                    *sale = buy == taker ? maker : taker;
    PyObject *instrument = taker->event->instrument, *buyer = buy->activity,
             *seller = sale->activity;
    PyObject *order = checked(watch, PyObject_RichCompare(AT(buyer, Activity, party),
                                                          AT(seller, Activity, party), Py_LE));
    bool first_buys = order == Py_True, first_takes = taker->event->is_buy == first_buys;
    Py_XDECREF(order);
    PyObject *one = first_buys ? buyer : seller, *other = first_buys ? seller : buyer;
    PyObject *trade = new_trade(watch, buy, sale, first_buys);
    PyObject *key = allocated(PyTuple_Pack(3, AT(instrument, Instrument, symbol),
                                           AT(one, Activity, party), AT(other, Activity, party)));
    PyObject *pair = find(MEMORY(pairs), key);
    if (pair)
        fetch_pair(pair);
    bool has_clients = one == other && (find(MEMORY(clients), buy->event->order_id) ||
                                        find(MEMORY(clients), sale->event->order_id));
    if (has_clients || (pair && !continues(watch, instrument, pair, one, other))) {
        returned(CALL(learned.take_trade, "OOOOOO", watch->judge, instrument, trade, one, other,
                      flag_of(first_takes)));
    } else {
        if (pair == NULL)
            pair = start_pair(watch, instrument, key, one, other, buy->quantity);
        set_number(&AT(pair, Pair, takers), GET(pair, Pair, takers) | (first_takes ? 1 : 2));
        bool is_washed = add_trade(watch, pair, trade, one == other);
        if (pair_may_matter(watch, instrument, pair, one, other, is_washed))
            returned(CALL(learned.judge_pair, "OOO(OO)O", watch->judge, instrument, key,
                          AT(one, Activity, traded), AT(other, Activity, traded),
                          flag_of(is_washed)));
    }
    Py_DECREF(key);
    Py_DECREF(trade);
}

/* Memory.forget_order if the order is filled. */
static void finish(Watch *watch, Execution *side)
{
    if (side->event->leaves_qty == 0) {
        discard(MEMORY(clients), side->event->order_id);
        discard(MEMORY(called), side->event->order_id);
    }
    Py_XDECREF(side->activity);
    Py_XDECREF(side->order);
}

/* Whether Monitor._co_owner may find a party for an execution. The usual self-trade group has the
 * orders of one party. */
static bool may_have_co_owner(Watch *watch, const Execution *side)
{
    if (MEMORY(evicted) == Py_None || !is_taker(side))
        return false;
    PyObject *evicted = AT(MEMORY(evicted), Placed, activity), *incoming = MEMORY(incoming);
    PyObject *order = find(MEMORY(orders), side->event->order_id);
    return !are_equal(PyTuple_GET_ITEM(incoming, 0), side->event->order_id) ||
           PyTuple_GET_ITEM(incoming, 1) != evicted ||
           (order && AT(order, Placed, activity) != evicted);
}

/* Monitor._executed for both sides, and Monitor._traded. */
bool take_executions(Watch *watch, OrderEvent *first, OrderEvent *second)
{
    Execution maker, taker;
    PyObject *instrument = second->instrument;
    if (MEMORY(first_side) != Py_None || !read_execution(first, &maker) ||
        !read_execution(second, &taker) || maker.match_number != taker.match_number ||
        first->instrument != instrument || may_have_co_owner(watch, &maker) ||
        may_have_co_owner(watch, &taker))
        return false;
    execute(watch, &maker, NULL);
    execute(watch, &taker, maker.order);
    count_trade(watch, instrument, taker.quantity, taker.price);
    if (maker.activity && taker.activity) {
        take_trade(watch, &maker, &taker);
        int64_t largest = Py_MAX(first->quantity, second->quantity);
        if (maker.order && FLAG(maker.order, Placed, improves) &&
            maker.activity != taker.activity &&
            match_may_matter(watch, instrument, taker.quantity, largest))
            returned(CALL(learned.take_match, "OOOLL", watch->judge, maker.order, taker.activity,
                          (long long)taker.quantity, (long long)largest));
    }
    keep_usual(AT(instrument, Instrument, sizes), taker.quantity);
    finish(watch, &maker);
    finish(watch, &taker);
    return true;
}
