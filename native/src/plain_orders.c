/* Enter, replace and cancel of plain limit orders, from the bytes of the commands to the bytes of
 * the events. oms/handlers/ is the reference, and both make the same bytes and the same state.
 *
 * Each handler first finds out, without changing anything, whether the command is as plain as it
 * looks and passes all checks. If not, Python carries it out, over the same state. So no rule about
 * refusals or special orders exists here. */
#include "accounts.h"
#include "commands.h"
#include "listings.h"
#include "reports.h"

/* So many commands are read, and their memory is fetched, before the first one is carried out. */
enum { COMMANDS_AHEAD = 32 };

typedef enum { RAISED, DONE, LEFT_TO_PYTHON } Outcome;

/* One call of Store.apply. The counters are copies: `save` writes them back before Python runs. */
typedef struct {
    Store *store;
    Events *events;
    PyObject *state, *carry_out, *watch_limits;
    uint64_t first_event_seq; /* of the first one in `events` */
    size_t closed_kept;
    bool fits;
    int64_t now_ns;
    uint64_t days_before, last_reference, last_match;
    PyObject *touched;      /* the ledger's, borrowed; NULL without a ledger */
    PyObject *traded;       /* a list for `remember_traded` */
    size_t first_execution; /* of the command at hand, in `events` */
} Run;

static void load(Run *run)
{
    bool fits = true;
    PyObject *state = run->state, *ledger = FIELD(state, ExchangeState, ledger);
    run->now_ns = (int64_t)NUMBER(state, ExchangeState, last_time_ns);
    run->days_before = (uint64_t)NUMBER(state, ExchangeState, days_before);
    run->last_reference = (uint64_t)NUMBER(state, ExchangeState, last_order_reference_number);
    run->last_match =
        (uint64_t)NUMBER(FIELD(state, ExchangeState, match_numbers), MatchNumbers, last);
    run->touched = ledger == Py_None ? NULL : FIELD(ledger, Ledger, touched);
    run->fits = fits && run->last_reference < HIGHEST_REFERENCE - UINT32_MAX;
}

/* Trades.remember_all for the commands in `traded`, which is empty afterwards. */
static bool remember_traded(Run *run)
{
    bool fits = true;
    PyObject *trades = FIELD(run->state, ExchangeState, trades);
    PyObject *made = FIELD(trades, Trades, _made);
    wide count = NUMBER(trades, Trades, _count), most = NUMBER(trades, Trades, _events_kept);
    for (Py_ssize_t i = 0; i < PyList_GET_SIZE(run->traded); i++)
        count += number_of(PyTuple_GET_ITEM(PyList_GET_ITEM(run->traded, i), 1), &fits);
    PyObject *popleft = PyObject_GetAttrString(made, "popleft");
    bool ok = popleft && returned(PySequence_InPlaceConcat(made, run->traded));
    while (ok && count > most && PyObject_Length(made) > 1) {
        PyObject *oldest = PyObject_CallNoArgs(popleft);
        count -= oldest ? number_of(PyTuple_GET_ITEM(oldest, 1), &fits) : 0;
        ok = returned(oldest);
    }
    Py_XDECREF(popleft);
    SET_NUMBER(trades, Trades, _count, count);
    return ok && PyList_SetSlice(run->traded, 0, PY_SSIZE_T_MAX, NULL) == 0;
}

static bool save(Run *run)
{
    if (run->fits) {
        SET_NUMBER(run->state, ExchangeState, last_order_reference_number, run->last_reference);
        SET_NUMBER(FIELD(run->state, ExchangeState, match_numbers), MatchNumbers, last,
                   run->last_match);
    }
    return PyList_GET_SIZE(run->traded) == 0 || remember_traded(run);
}

/* --- sessions --------------------------------------------------------------------------------- */

static bool is_used(const SessionOrders *session, const Command *command)
{
    return names_find(&session->names, command->name, command->name_hash) != NO_ENTRY;
}

/* Whether the name of a request is new, and its number above the last one of its channel. */
static bool is_new(const Run *run, const SessionOrders *session, const Command *command)
{
    bool fits = true;
    if (command->is_numbered) {
        PyObject *channel = new_unsigned(command->channel);
        PyObject *last = PyDict_GetItem(FIELD(session->object, Session, last_numbers), channel);
        Py_DECREF(channel);
        if (command->days_before != run->days_before ||
            command->number <= (last ? number_of(last, &fits) : 0))
            return false;
    }
    return fits && !is_used(session, command);
}

/* Use up the name and the number of a request. Returns the entry of the name. */
static uint32_t use_up(SessionOrders *session, const Command *command)
{
    bool fits = true;
    if (command->is_numbered) {
        PyObject *channel = new_unsigned(command->channel), *number = new_unsigned(command->number);
        if (PyDict_SetItem(FIELD(session->object, Session, last_numbers), channel, number) < 0)
            allocated(NULL);
        Py_DECREF(channel);
        Py_DECREF(number);
    } else if (command->number > NUMBER(session->object, Session, last_msg_seq_num) && fits) {
        SET_NUMBER(session->object, Session, last_msg_seq_num, command->number);
    }
    return names_add(&session->names, command->name, command->name_hash);
}

static PyObject *guard_of(const SessionOrders *session)
{
    PyObject *guard = FIELD(session->object, Session, guard);
    return guard == Py_None ? NULL : guard;
}

/* The position that holds an open order, or NULL. */
static PyObject *position_holding(const Store *store, const Record *order)
{
    if (!(order->flags & COUNTED))
        return NULL;
    return position_of(guard_of(store->sessions[order->session]),
                       FIELD(store->books[order->book]->object, Listing, symbol));
}

/* Let a position, if there is one, hold so many more shares at the order's price. */
static bool hold(PyObject *position, const Record *order, int64_t shares)
{
    return position == NULL ||
           position_hold(position, order->side == BUY, shares, shares * order->price);
}

/* Session.close, or remember_closed for an order that has never rested. */
static void close_order(Run *run, uint32_t slot)
{
    bool fits = true;
    Store *store = run->store;
    uint32_t number = record_at(store, slot)->session;
    SessionOrders *session = store->sessions[number];
    if (record_at(store, slot)->flags & OPEN)
        remove_open(store, slot);
    add_closed(store, number, slot);
    if (session->closed_used - session->closed_first <= run->closed_kept)
        return;
    slot = take_closed(session);
    const Record *oldest = record_at(store, slot);
    wide status = oldest->flags & THAWED ? NUMBER(thawed_order(store, oldest), Order, ord_status)
                                         : oldest->status;
    if (oldest->flags & NAMED)
        set_meaning(store, number, oldest->name, (uint8_t)status);
    release(store, slot, CLOSED);
    if (session->closed_used - session->closed_first > 4) { /* those that are forgotten next */
        prefetch(record_at(store, session->closed[session->closed_first + 4]));
        prefetch(meaning_of(&session->names,
                            record_at(store, session->closed[session->closed_first + 1])->name));
    }
}

/* --- matching --------------------------------------------------------------------------------- */

/* Whether an order with this limit would trade at once. */
static bool crosses(const Book *book, bool is_buy, uint32_t price)
{
    return ladder_is_within(&book->sides[!is_buy], !is_buy, price);
}

/* Whether all orders that this one would trade with, or move, are plain. They are compact
 * afterwards. */
static bool meets_plain_orders(Store *store, const Book *book, const Market *market, bool is_buy,
                               uint32_t price, int64_t shares)
{
    if (!disturbs_nobody(book, market, is_buy, price))
        return false;
    if (!crosses(book, is_buy, price))
        return true;
    if (market->service != SERVES_TRADING)
        return false;
    const Ladder *opposite = &book->sides[!is_buy];
    for (uint32_t level = opposite->best;
         level != NO_LEVEL &&
         rank_of(is_buy, price) >= rank_of(is_buy, store->levels.all[level].price);
         level = ladder_behind(opposite, !is_buy, store->levels.all[level].price)) {
        for (uint32_t slot = store->levels.all[level].first; slot != NO_SLOT;
             slot = record_at(store, slot)->after) {
            if (!is_compact(store, slot))
                return false;
            if ((shares -= leaves_of(record_at(store, slot))) <= 0)
                return true;
        }
    }
    return true;
}

/* Order.record_execution. `is_held`: the position holds what is left of the order. */
static bool execute(Store *store, uint32_t slot, PyObject *position, bool is_held,
                    uint32_t quantity, uint32_t price)
{
    Record *order = record_at(store, slot);
    *cum_value_place(store, slot) = cum_value_at(store, slot) + (uint64_t)quantity * price;
    order->cum_qty += quantity;
    order->status = leaves_of(order) ? PARTIALLY_FILLED : FILLED;
    return position == NULL || ((!is_held || hold(position, order, -(int64_t)quantity)) &&
                                position_trade(position, order->side == BUY, quantity, price));
}

/* Trade an order that stands in no book with all that is within its limit. */
static bool sweep(Run *run, const Market *market, uint32_t slot, PyObject *position, bool is_held)
{
    Store *store = run->store;
    const Record *order = record_at(store, slot);
    const Book *book = store->books[order->book];
    bool is_buy = order->side == BUY;
    Sweep done = {0};
    run->first_execution = run->events->count;
    while (leaves_of(order) && crosses(book, is_buy, order->price)) {
        uint32_t level = book->sides[!is_buy].best;
        uint32_t resting_slot = store->levels.all[level].first;
        const Record *resting = record_at(store, resting_slot);
        uint32_t price = resting->price, quantity = Py_MIN(leaves_of(order), leaves_of(resting));
        if (quantity == leaves_of(resting))
            remove_from_book(store, resting_slot, quantity);
        else
            store->levels.all[level].quantity -= quantity;
        if (!execute(store, resting_slot, position_holding(store, resting), true, quantity,
                     price) ||
            !execute(store, slot, position, is_held, quantity, price))
            return false;
        run->last_match++;
        report_executed(run->events, store, resting_slot, quantity, price, run->last_match,
                        LIQUIDITY_ADDED);
        report_executed(run->events, store, slot, quantity, price, run->last_match,
                        LIQUIDITY_REMOVED);
        if (leaves_of(resting) == 0)
            close_order(run, resting_slot);
        if (market->protection &&
            !returned(PyObject_CallMethod(market->protection, "record_trade", "LI",
                                          (long long)run->now_ns, price)))
            return false;
        done = (Sweep){done.count ? done.first_price : price, price, done.volume + quantity,
                       done.value + (uint64_t)quantity * price, done.count + 1};
    }
    return done.count == 0 || record_sweep(book, done);
}

static void rest(Run *run, const Market *market, uint32_t slot)
{
    const Record *order = record_at(run->store, slot);
    add_to_book(run->store, order->book, slot, order->side == BUY, order->price, leaves_of(order));
    REPORT_PUBLIC(run->events, BOOK_ADDED, market->stock_locate, order->reference,
                  order->side == BUY ? BUY : SELL, leaves_of(order), order->price);
}

/* The end of every command that has changed a book. */
static Outcome settled(const Run *run, const Book *book, const Market *market)
{
    return !market->protection || settle_protection(run->store, book, market, run->now_ns) ? DONE
                                                                                           : RAISED;
}

/* --- commands --------------------------------------------------------------------------------- */

static const Text *memo_of(const Command *command)
{
    return command->is_numbered ? &command->memo : NULL;
}

static Outcome enter(Run *run, const Command *command)
{
    Store *store = run->store;
    SessionOrders *session = store->sessions[command->session];
    const Book *book = store->books[command->book];
    const Market found = market_of(store, book), *market = &found;
    bool may_rest = command->time_in_force == DAY || command->time_in_force == GTC;
    if (market->service == SERVES_NOTHING || command->order_type != LIMIT ||
        command->group_id > UINT16_MAX || !(may_rest || command->time_in_force == IOC) ||
        !IS_TRUE(session->object, Session, takes_orders) ||
        !passes_checks(session, book, command->side, command->quantity, command->price) ||
        !is_new(run, session, command) ||
        !meets_plain_orders(store, book, market, command->side == BUY, (uint32_t)command->price,
                            (int64_t)command->quantity))
        return LEFT_TO_PYTHON;
    PyObject *guard = guard_of(session), *symbol = FIELD(book->object, Listing, symbol);
    PyObject *position = guard ? position_of(guard, symbol) : NULL;
    if (guard && !(position &&
                   entry_passes(guard, position, symbol, (int)command->side,
                                (int64_t)command->quantity, (int64_t)command->price, run->now_ns)))
        return LEFT_TO_PYTHON;

    uint32_t slot = new_slot(store);
    Record *order = record_at(store, slot);
    order->order_id = order->reference = ++run->last_reference;
    order->book = (uint16_t)command->book;
    order->side = (uint8_t)command->side;
    order->order_type = LIMIT;
    order->time_in_force = (uint8_t)command->time_in_force;
    order->quantity = (uint32_t)command->quantity;
    order->price = (uint32_t)command->price;
    order->group_id = (uint16_t)command->group_id;
    set_meaning(store, command->session, use_up(session, command), slot);
    report_accepted(run->events, store, slot, command->name, memo_of(command));

    /* SpecialTrading lets the position hold an order before it trades, match_new_order after. */
    bool is_held = !market->is_plain;
    if ((position && !count_order(position)) ||
        (is_held && !hold(position, order, order->quantity)) ||
        !sweep(run, market, slot, position, is_held))
        return RAISED;
    int64_t leaves_qty = leaves_of(order);
    if (leaves_qty > 0 && may_rest) {
        if (!is_held && !hold(position, order, leaves_qty))
            return RAISED;
        add_open(store, command->session, slot, order->order_id);
        order->flags |= position ? COUNTED : 0;
        rest(run, market, slot);
        return settled(run, book, market);
    }
    if (leaves_qty > 0) {
        if (is_held && !hold(position, order, -leaves_qty))
            return RAISED;
        order->status = CANCELED;
        report_canceled(run->events, store, slot, command->name, NO_TEXT, CANCELED_AS_IOC);
    }
    close_order(run, slot);
    return settled(run, book, market);
}

/* Cancel a resting order; the names are those of OrderCanceled. */
static Outcome cancel(Run *run, const Market *market, uint32_t slot, Text name, Text original)
{
    Store *store = run->store;
    Record *order = record_at(store, slot);
    const Book *book = store->books[order->book];
    if (!hold(position_holding(store, order), order, -(int64_t)leaves_of(order)))
        return RAISED;
    remove_from_book(store, slot, leaves_of(order));
    order->status = CANCELED;
    report_canceled(run->events, store, slot, name, original, CANCELED_BY_USER);
    REPORT_PUBLIC(run->events, BOOK_DELETED, market->stock_locate, order->reference);
    close_order(run, slot);
    return settled(run, book, market);
}

/* Lower the total of a resting order in its place. Returns the shares taken off, 0 if Python has
 * raised. */
static uint32_t take_off(Store *store, Record *order, uint32_t quantity)
{
    uint32_t canceled_qty = order->quantity - quantity;
    order->quantity = quantity;
    store->levels.all[order->level].quantity -= canceled_qty;
    return hold(position_holding(store, order), order, -(int64_t)canceled_qty) ? canceled_qty : 0;
}

static Outcome reduce(Run *run, const Command *command, const Market *market, uint32_t slot)
{
    Record *order = record_at(run->store, slot);
    if (command->quantity >= order->quantity)
        return DONE;
    if (command->quantity <= order->cum_qty)
        return cancel(run, market, slot, command->original, NO_TEXT);
    uint32_t canceled_qty = take_off(run->store, order, (uint32_t)command->quantity);
    if (canceled_qty == 0)
        return RAISED;
    report_reduced(run->events, run->store, slot, command->original, canceled_qty);
    REPORT_PUBLIC(run->events, BOOK_REDUCED, market->stock_locate, order->reference, canceled_qty);
    return settled(run, run->store->books[order->book], market);
}

static void rename_order(Store *store, const Command *command, uint32_t slot)
{
    uint32_t entry = use_up(store->sessions[command->session], command);
    set_meaning(store, command->session, record_at(store, slot)->name, NAMES_NO_ORDER);
    set_meaning(store, command->session, entry, slot);
}

/* A replace that takes the order's place: it trades like a new order, and rests last. */
static Outcome move(Run *run, const Command *command, const Market *market, uint32_t slot)
{
    Store *store = run->store;
    Record *order = record_at(store, slot);
    const Book *book = store->books[order->book];
    PyObject *position = position_holding(store, order);
    bool is_buy = order->side == BUY;
    int64_t leaves_qty = (int64_t)command->quantity - order->cum_qty;
    int64_t more_value = leaves_qty * ((int64_t)command->price - order->price);
    if (!hold(position, order, leaves_qty - leaves_of(order)) ||
        (position && !position_hold(position, is_buy, 0, more_value)))
        return RAISED;
    uint64_t original_reference = order->reference;
    remove_from_book(store, slot, leaves_of(order));
    order->reference = ++run->last_reference;
    order->quantity = (uint32_t)command->quantity;
    order->price = (uint32_t)command->price;
    rename_order(store, command, slot);
    report_replaced(run->events, store, slot, command->name, command->original, memo_of(command));
    if (!crosses(book, is_buy, order->price)) {
        add_to_book(store, order->book, slot, is_buy, order->price, leaves_of(order));
        REPORT_PUBLIC(run->events, BOOK_REPLACED, market->stock_locate, original_reference,
                      order->reference, leaves_of(order), order->price);
        return settled(run, book, market);
    }
    REPORT_PUBLIC(run->events, BOOK_DELETED, market->stock_locate, original_reference);
    if (!sweep(run, market, slot, position, true))
        return RAISED;
    if (leaves_of(order))
        rest(run, market, slot);
    else
        close_order(run, slot);
    return settled(run, book, market);
}

static Outcome replace(Run *run, const Command *command, const Market *market, uint32_t slot)
{
    Store *store = run->store;
    SessionOrders *session = store->sessions[command->session];
    Record *order = record_at(store, slot);
    const Book *book = store->books[order->book];
    if (command->order_type != LIMIT || command->time_in_force != order->time_in_force ||
        command->quantity <= order->cum_qty || !IS_TRUE(session->object, Session, takes_orders) ||
        !passes_checks(session, book, order->side, command->quantity, command->price))
        return LEFT_TO_PYTHON;
    if (!command->is_numbered && command->price == order->price &&
        command->quantity < order->quantity) {
        uint32_t canceled_qty = take_off(store, order, (uint32_t)command->quantity);
        if (canceled_qty == 0)
            return RAISED;
        rename_order(store, command, slot);
        report_replaced(run->events, store, slot, command->name, command->original, NULL);
        REPORT_PUBLIC(run->events, BOOK_REDUCED, market->stock_locate, order->reference,
                      canceled_qty);
        return settled(run, book, market);
    }
    int64_t leaves_qty = (int64_t)command->quantity - order->cum_qty, held_qty = leaves_of(order);
    int64_t more_value = leaves_qty * (int64_t)command->price - held_qty * order->price;
    PyObject *guard = guard_of(session), *position = position_holding(store, order);
    if (!meets_plain_orders(store, book, market, order->side == BUY, (uint32_t)command->price,
                            leaves_qty) ||
        (guard && !(position && replace_passes(guard, position, order->side, leaves_qty - held_qty,
                                               more_value, run->now_ns))))
        return LEFT_TO_PYTHON;
    return move(run, command, market, slot);
}

/* A named request about an order that is closed; `meaning` is its slot or its final status. */
static Outcome refuse_as_too_late(Run *run, const Command *command, uint32_t meaning)
{
    Store *store = run->store;
    SessionOrders *session = store->sessions[command->session];
    const Record *order = meaning >= FIRST_SLOT ? record_at(store, meaning) : NULL;
    use_up(session, command);
    report_too_late(
        run->events, session, command->name, command->original, order ? order->order_id : 0,
        store->books[order ? order->book : command->book]->symbol, order ? order->status : meaning,
        command->kind == CANCEL_ORDER ? RESPONSE_TO_CANCEL : RESPONSE_TO_REPLACE);
    return DONE;
}

/* A command about an order that exists, or did. */
static Outcome change(Run *run, const Command *command)
{
    Store *store = run->store;
    SessionOrders *session = store->sessions[command->session];
    uint32_t entry = names_find(&session->names, command->original, command->original_hash);
    uint32_t slot = entry == NO_ENTRY ? NAMES_NO_ORDER : *meaning_of(&session->names, entry);
    if (command->kind == REDUCE_NUMBERED_ORDER ? command->days_before != run->days_before
                                               : !is_new(run, session, command))
        return LEFT_TO_PYTHON;
    if (slot >= FIRST_SLOT && !is_compact(store, slot))
        return LEFT_TO_PYTHON;
    if (slot < FIRST_SLOT || record_at(store, slot)->flags & CLOSED) {
        if (command->is_numbered)
            return DONE;
        return slot == NAMES_NO_ORDER ? LEFT_TO_PYTHON : refuse_as_too_late(run, command, slot);
    }
    const Record *order = record_at(store, slot);
    const Market found = market_of(store, store->books[order->book]), *market = &found;
    if (market->service == SERVES_NOTHING || !leaves_unnoticed(store, market, order) ||
        !agrees_with_order_id(command, order->order_id) ||
        (!command->is_numbered && (command->book != order->book || command->side != order->side)))
        return LEFT_TO_PYTHON;
    if (command->kind == REDUCE_NUMBERED_ORDER)
        return reduce(run, command, market, slot);
    if (command->kind != CANCEL_ORDER)
        return replace(run, command, market, slot);
    use_up(session, command);
    return cancel(run, market, slot, command->name, command->original);
}

/* --- a batch ---------------------------------------------------------------------------------- */

/* Note what Trades.remember keeps of a command that has made so many trades: its executions as
 * ((place, event), ...). */
static void remember_trades(Run *run, size_t first_event, size_t trades)
{
    const Events *events = run->events;
    size_t start = run->first_execution, stop = start + 2 * trades;
    size_t most =
        events_between(events, start, stop).size + (2 + stop - start) * (1 + LONGEST_HEAD);
    uint8_t *packed = allocated(PyMem_Malloc(most)), *at = write_array(packed, stop - start);
    for (size_t i = start; i < stop; i++) {
        Text event = events_between(events, i, i + 1);
        at = store_bytes(write_unsigned(write_array(at, 2), i - first_event), event.at, event.size);
    }
    PyObject *made = allocated(PyTuple_New(4));
    PyTuple_SET_ITEM(made, 0, new_unsigned(run->first_event_seq + first_event));
    PyTuple_SET_ITEM(made, 1, new_unsigned(events->count - first_event));
    PyTuple_SET_ITEM(made, 2, new_unsigned(run->last_match));
    PyTuple_SET_ITEM(made, 3, new_bytes(packed, at));
    PyObject_GC_UnTrack(made);
    give_to_list(run->traded, made);
    PyMem_Free(packed);
}

static bool carry_out(Run *run, const Command *command)
{
    size_t first_event = run->events->count;
    uint64_t last_match = run->last_match;
    Outcome outcome = LEFT_TO_PYTHON;
    if (command->kind != NOT_PLAIN && run->fits) {
        bool enters = command->kind == ENTER_ORDER || command->kind == ENTER_NUMBERED_ORDER;
        outcome = enters ? enter(run, command) : change(run, command);
    }
    if (outcome == RAISED)
        return false;
    bool is_touched = run->touched && PyList_GET_SIZE(run->touched) > 0;
    if (outcome == DONE && (!is_touched || accounts_are_quiet(run->touched))) {
        if (run->last_match != last_match)
            remember_trades(run, first_event, run->last_match - last_match);
        return !is_touched || PyList_SetSlice(run->touched, 0, PY_SSIZE_T_MAX, NULL) == 0;
    }
    if (!save(run))
        return false;
    unsigned long long event_seq = run->first_event_seq + first_event;
    PyObject *result =
        outcome == DONE
            ? PyObject_CallFunction(run->watch_limits, "OKnK", run->events, event_seq,
                                    (Py_ssize_t)first_event, (unsigned long long)last_match)
            : PyObject_CallFunction(run->carry_out, "OKy#", run->events, event_seq,
                                    command->bytes.at, (Py_ssize_t)command->bytes.size);
    load(run);
    return returned(result);
}

static bool carry_out_all(Run *run, Reader *reader)
{
    Command commands[COMMANDS_AHEAD];
    for (size_t left = read_array(reader), count; left > 0 && !reader->failed; left -= count) {
        count = Py_MIN(left, (size_t)COMMANDS_AHEAD);
        for (size_t i = 0; i < count; i++)
            read_command(run->store, reader, &commands[i]);
        if (reader->failed)
            break;
        if (count > 1)
            prefetch_for(run->store, commands, count);
        for (size_t i = 0; i < count; i++)
            if (!carry_out(run, &commands[i]))
                return false;
    }
    if (!save(run))
        return false;
    if (reader->failed || reader->at != reader->end)
        PyErr_SetString(PyExc_ValueError, "the commands are not one msgpack array");
    return !PyErr_Occurred();
}

PyObject *store_apply(Store *store, PyObject *args)
{
    Run run = {.store = store};
    PyObject *commands;
    unsigned long long first_event_seq;
    Py_ssize_t closed_kept;
    if (!PyArg_ParseTuple(args, "O!SO!KnOO", layout.state_class, &run.state, &commands, &EventsType,
                          &run.events, &first_event_seq, &closed_kept, &run.carry_out,
                          &run.watch_limits))
        return NULL;
    if (run.events->numbers || closed_kept < 0)
        return PyErr_Format(PyExc_ValueError, "the events have numbers, or closed_kept is below 0");
    run.first_event_seq = first_event_seq - run.events->count;
    run.closed_kept = (size_t)closed_kept;
    run.traded = allocated(PyList_New(0));
    load(&run);
    RESERVE(run.events->bytes, run.events->room,
            run.events->size + 2 * (size_t)PyBytes_GET_SIZE(commands));
    Reader reader = reader_of(text_of_bytes(commands));
    bool ok = carry_out_all(&run, &reader);
    Py_DECREF(run.traded);
    return ok ? Py_NewRef(Py_None) : NULL;
}
