/* Enter, replace and cancel: oms/handlers/ is the reference, and both make the same bytes and the
 * same state. A handler returns LEFT_TO_PYTHON only before it has changed anything. */
#include "accounts.h"
#include "margin.h"
#include "run.h"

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

/* Whether the name is kept from an ended day, so that oms.trading.repeats must judge the order. */
static bool may_be_repeated(const Run *run, const SessionOrders *session, const Command *command)
{
    PyObject *sessions = FIELD(FIELD(run->state, ExchangeState, repeats), Repeats, sessions);
    if (PyDict_GET_SIZE(sessions) == 0)
        return false;
    PyObject *kept = PyDict_GetItem(sessions, FIELD(session->object, Session, name));
    if (kept == NULL)
        return false;
    PyObject *name = allocated(new_str(command->name));
    bool is_kept = PyDict_GetItem(kept, name) != NULL;
    Py_DECREF(name);
    return is_kept;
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

/* Whether refusal_of_session has no objection to orders in this instrument. */
static bool takes_orders(const SessionOrders *session, const Mandate *mandate, const Book *book)
{
    PyObject *object = session->object, *statuses = FIELD(mandate->object, Mandate, statuses);
    if (IS_TRUE(object, Session, takes_orders) && PyTuple_GET_SIZE(statuses) == 0)
        return true;
    if (!IS_TRUE(object, Session, order_entry_enabled) ||
        IS_TRUE(object, Session, is_short_of_disk) ||
        (FIELD(object, Session, cancel_on_disconnect) != Py_False &&
         !IS_TRUE(object, Session, is_open)))
        return false;
    PyObject *all = allocated(new_str(NO_TEXT));
    bool applies = false;
    for (Py_ssize_t i = 0; i < PyTuple_GET_SIZE(statuses); i++) {
        PyObject *by_symbol = PyTuple_GET_ITEM(statuses, i);
        assert(PyDict_Check(by_symbol));
        applies |= PyDict_GetItem(by_symbol, all) ||
                   PyDict_GetItem(by_symbol, FIELD(book->object, Listing, symbol));
    }
    Py_DECREF(all);
    return !applies;
}

static const Text *memo_of(const Command *command)
{
    return command->is_numbered || command->memo.size > 0 ? &command->memo : NULL;
}

/* --- the turn of a new or a replaced order ---------------------------------------------------- */

/* oms.trading.turn_rules.residual_reason */
static int residual_reason(const Book *book, const Record *order)
{
    bool fits = true, is_buy = order->side == BUY;
    if (order->order_type == LIMIT)
        return order->time_in_force == FOK ? CANCELED_AS_FOK : CANCELED_AS_IOC;
    uint32_t price = best_price_of(&book->pools[false], !is_buy);
    bool is_beyond = price && (is_buy ? price > NUMBER(book->object, Listing, band_high)
                                      : price < NUMBER(book->object, Listing, band_low));
    return is_beyond ? CANCELED_AT_THE_BAND : CANCELED_WITHOUT_SHARES;
}

/* Whether hold_for_turn would let a sale meet a hidden bid above its held price. `shares` and
 * `value` are the change that its entry or replace makes first; a decrease is left out. */
static bool hidden_bid_passes(PyObject *position, int side, const Checked *checked,
                              int64_t leaves_qty, int64_t shares, int64_t value)
{
    int64_t more_value = leaves_qty * (checked->highest_price - checked->held_price);
    return more_value == 0 ||
           (more_passes(position, side, Py_MAX(shares, 0), (wide)Py_MAX(value, 0) + more_value) &&
            margin_passes(position, false, (Held){0},
                          held_at(false, leaves_qty, checked->highest_price, checked->limit)));
}

/* Let the remainder of an order rest. A new one is open from now on. */
static bool rest_open(Run *run, Party *party, uint64_t replaced)
{
    Record *order = party->order;
    if (!party->is_held) {
        party->is_held = true;
        if (!hold_more(party, leaves_of(order)))
            return false;
    }
    if (!(order->flags & OPEN))
        add_open(run->store, order->session, party->slot, order_id_of(run->store, order));
    order->flags |= party->position ? COUNTED : 0;
    rest(run, party->slot, replaced);
    return true;
}

/* SpecialTrading._trade_and_rest, then `settle`. `replaced` is the reference number under which
 * the order was displayed, or 0. */
static Outcome take_turn(Run *run, Party *party, Text name, uint32_t limit, Meeting meeting,
                         uint64_t replaced)
{
    const Record *order = party->order;
    if (replaced &&
        (meeting != MEETS_NOTHING || is_hidden(&special_at(run->store, party->slot)->terms))) {
        REPORT_PUBLIC(run->events, BOOK_DELETED, run->market.stock_locate, replaced);
        replaced = 0;
    }
    bool sweeps = order->time_in_force == FOK ? meeting == MEETS_ENOUGH
                                              : meeting != MEETS_NOTHING && meeting != WOULD_TAKE;
    if (sweeps && !sweep(run, party, limit))
        return RAISED;
    if (order->status != CANCELED && leaves_of(order) > 0) {
        if (meeting != WOULD_TAKE && order->order_type == LIMIT && may_rest(order->time_in_force))
            return rest_open(run, party, replaced) ? settle(run) : RAISED;
        int reason = meeting == WOULD_TAKE ? CANCELED_AS_POST_ONLY
                                           : residual_reason(run->market.book, order);
        if (!cancel_rest(run, party, name, reason, NULL))
            return RAISED;
    }
    close_order(run, party->slot);
    return settle(run);
}

static void set_terms(Store *store, uint32_t slot, const Terms *terms)
{
    Record *order = record_at(store, slot);
    order->flags |= WITH_TERMS;
    *special_place(store, slot) = (Special){.terms = *terms, .limit = order->price};
}

/* --- new orders ------------------------------------------------------------------------------- */

static uint32_t accept_order(Run *run, const Command *command)
{
    Store *store = run->store;
    uint32_t slot = new_slot(store);
    Record *order = record_at(store, slot);
    order->id_offset = order->reference_offset = ++run->last_offset;
    order->book = (uint16_t)command->book;
    order->side = (uint8_t)command->side;
    order->order_type = (uint8_t)command->order_type;
    order->time_in_force = (uint8_t)command->time_in_force;
    order->quantity = (uint32_t)command->quantity;
    order->price = (uint32_t)command->price;
    order->group_id = (uint16_t)command->group_id;
    if (command->has_terms)
        set_terms(store, slot, &command->terms.values);
    set_target(store, command->session, use_up(store->sessions[command->session], command), slot);
    set_mandate(store, slot, command->mandate);
    report_accepted(run->events, store, slot, command->name, memo_of(command));
    return slot;
}

static Outcome enter(Run *run, const Command *command)
{
    static const Terms no_terms;
    Store *store = run->store;
    SessionOrders *session = store->sessions[command->session];
    const Book *book = store->books[command->book];
    const Terms *terms = command->has_terms ? &command->terms.values : &no_terms;
    uint64_t time_in_force = command->time_in_force;
    Checked checked;
    if (!read_market(book, &run->market) || command->group_id > UINT16_MAX ||
        !(may_rest(time_in_force) || time_in_force == IOC || time_in_force == FOK) ||
        !takes_orders(session, command->mandate, book) ||
        !passes_checks(command->mandate, book, command->side, command->order_type,
                       command->quantity, command->price, &checked) ||
        !is_within_away_prices(&run->market, command->side == BUY, checked.limit) ||
        (command->has_terms && !terms_pass(terms, command->price && may_rest(time_in_force),
                                           command->quantity, checked.lot_size)) ||
        !is_new(run, session, command) || may_be_repeated(run, session, command))
        return LEFT_TO_PYTHON;
    Meeting meeting =
        look_ahead(run, &(Arrival){command->session, checked.limit, (uint32_t)command->quantity,
                                   command->side == BUY, terms, time_in_force == FOK});
    if (meeting == MEETS_PYTHON || (meeting == MEETS_OWN_GROUP && time_in_force == FOK))
        return LEFT_TO_PYTHON;
    /* oms.trading.band_pauses.insists */
    if (!command->price && meeting == MEETS_NOTHING && may_rest(time_in_force) &&
        best_price_of(&book->pools[false], command->side != BUY))
        return LEFT_TO_PYTHON;
    if (meeting == WOULD_TAKE && !command->is_numbered) {
        use_up(session, command);
        report_rejected(run->events, store, command, POST_ONLY_WOULD_TRADE, command->price);
        return DONE;
    }
    /* A numbered order that would take is accepted and canceled, and its account never sees it. */
    PyObject *guard = meeting == WOULD_TAKE ? NULL : guard_of(command->mandate);
    PyObject *symbol = FIELD(book->object, Listing, symbol);
    PyObject *position = guard ? position_of(guard, symbol) : NULL;
    int side = (int)command->side;
    int64_t quantity = (int64_t)command->quantity, value = quantity * checked.held_price;
    Held held = held_at(side == BUY, quantity, checked.held_price, checked.limit);
    if (guard && !(position && margin_passes(position, side == BUY, (Held){0}, held) &&
                   hidden_bid_passes(position, side, &checked, quantity, quantity, value) &&
                   entry_passes(guard, position, symbol, side, quantity, (int64_t)command->price,
                                checked.held_price, run->now_ns)))
        return LEFT_TO_PYTHON;

    uint32_t slot = accept_order(run, command);
    /* SpecialTrading lets the position hold an order before it trades, match_new_order after.
     * A sale that holds a higher bid returns to its limit before it rests, so that is left out. */
    uint32_t held_price = command->price ? (uint32_t)command->price : checked.held_price;
    bool is_special = command->has_terms || !run->market.is_plain || run->met > run->few_orders;
    Party party = {slot,       record_at(store, slot), position,
                   held_price, is_special,             (uint32_t)command->price};
    if ((position && !count_order(position)) || !hold_more(&party, party.order->quantity))
        return RAISED;
    return take_turn(run, &party, command->name, checked.limit, meeting, 0);
}

/* --- cancels and reductions ------------------------------------------------------------------- */

/* Take an open order out of its book. Returns the reference number under which it was displayed,
 * or 0. */
static uint64_t take_out(Run *run, uint32_t slot)
{
    Store *store = run->store;
    const Record *order = record_at(store, slot);
    int place = order->flags & (BOOKED | BOOKED_HIDDEN);
    if (place) {
        count_group(run, slot, -1);
        remove_from_book(store, slot, leaves_of(order));
    }
    return place == BOOKED ? reference_of(store, order) : 0;
}

/* The names are those of OrderCanceled. */
static Outcome cancel(Run *run, uint32_t slot, Text name, Text original, Text memo)
{
    Party party = party_of(run->store, slot);
    uint64_t displayed = take_out(run, slot);
    party.order->status = CANCELED;
    report_canceled_by_user(run->events, run->store, slot, name, original, memo);
    if (!hold_more(&party, -(int64_t)leaves_of(party.order)))
        return RAISED;
    if (displayed)
        REPORT_PUBLIC(run->events, BOOK_DELETED, run->market.stock_locate, displayed);
    close_order(run, slot);
    return settle(run);
}

static void rename_order(Store *store, const Command *command, uint32_t slot)
{
    uint32_t entry = use_up(store->sessions[command->session], command);
    set_target(store, command->session, record_at(store, slot)->name, NAMES_NO_ORDER);
    set_target(store, command->session, entry, slot);
}

/* SpecialTrading.reduce: the order keeps its place, and an iceberg loses its reserve first. The
 * command is a numbered reduction or a named replace. */
static Outcome reduce(Run *run, const Command *command, uint32_t slot)
{
    Store *store = run->store;
    Party party = party_of(store, slot);
    Record *order = party.order;
    uint32_t canceled_qty = order->quantity - (uint32_t)command->quantity;
    uint32_t shown_before = shown_of(store, slot);
    order->quantity -= canceled_qty;
    if (order->flags & BOOKED)
        store->levels.all[order->level].quantity -= canceled_qty;
    if (special_at(store, slot)->shown_qty > leaves_of(order))
        special_place(store, slot)->shown_qty = leaves_of(order);
    if (!hold_more(&party, -(int64_t)canceled_qty))
        return RAISED;
    if (command->is_numbered) {
        report_reduced(run->events, store, slot, command->original, canceled_qty, NULL);
    } else {
        rename_order(store, command, slot);
        report_replaced(run->events, store, slot, command->name, command->original,
                        memo_of(command));
    }
    uint32_t unshown_qty = shown_before - shown_of(store, slot);
    if (unshown_qty && (order->flags & (BOOKED | BOOKED_HIDDEN)) == BOOKED)
        REPORT_PUBLIC(run->events, BOOK_REDUCED, run->market.stock_locate,
                      reference_of(store, order), unshown_qty);
    return settle(run);
}

/* --- replaces --------------------------------------------------------------------------------- */

/* The terms of an order after a replace. A numbered one that states none displays the order. */
static Terms terms_after(const Command *command, const Terms *terms)
{
    static const TermsChange displayed = {.said = 1 << TERM_INSTRUCTIONS,
                                          .kept = POST_ONLY | ALL_OR_NONE};
    if (command->has_terms)
        return changed_terms(terms, &command->terms);
    return command->is_numbered ? changed_terms(terms, &displayed) : *terms;
}

/* A replace that costs the order its place: it arrives like a new one. `terms` is NULL for an
 * order that has none and gets none. */
static Outcome move(Run *run, const Command *command, Party *party, const Terms *terms,
                    Meeting meeting)
{
    Store *store = run->store;
    Record *order = party->order;
    int64_t leaves_qty = (int64_t)command->quantity - order->cum_qty;
    int64_t more_value = leaves_qty * ((int64_t)command->price - order->price);
    bool is_buy = order->side == BUY;
    Held before = held_at(is_buy, -leaves_qty, party->held_price, party->limit);
    Held after = held_at(is_buy, leaves_qty, (int64_t)command->price, (int64_t)command->price);
    if (!hold_more(party, leaves_qty - leaves_of(order)) ||
        (party->position &&
         !(count_price(party->position, before) && count_price(party->position, after) &&
           position_hold(party->position, is_buy, 0, more_value) && update_need(party->position))))
        return RAISED;
    party->limit = (uint32_t)command->price;
    uint64_t displayed = take_out(run, party->slot);
    order->reference_offset = ++run->last_offset;
    order->quantity = (uint32_t)command->quantity;
    order->price = party->held_price = (uint32_t)command->price;
    if (terms) {
        leave_set(store, SPECIAL_SET, party->slot);
        set_terms(store, party->slot, terms);
    }
    rename_order(store, command, party->slot);
    report_replaced(run->events, store, party->slot, command->name, command->original,
                    memo_of(command));
    return take_turn(run, party, command->name, order->price, meeting, displayed);
}

static Outcome replace(Run *run, const Command *command, uint32_t slot)
{
    Store *store = run->store;
    SessionOrders *session = store->sessions[command->session];
    const Record *order = record_at(store, slot);
    const Mandate *mandate = mandate_at(store, slot);
    const Book *book = run->market.book;
    bool keeps_time = command->time_in_force == order->time_in_force ||
                      (command->time_in_force == SAME_TIME_IN_FORCE && !command->is_numbered);
    if (command->order_type != LIMIT || order->order_type != LIMIT || !keeps_time ||
        command->quantity <= order->cum_qty ||
        (command->has_terms && command->terms.side && command->terms.side != order->side) ||
        !takes_orders(session, mandate, book))
        return LEFT_TO_PYTHON;
    const Terms terms = terms_after(command, &special_at(store, slot)->terms);
    bool keeps_terms = terms_equal(&terms, &special_at(store, slot)->terms);
    if (!command->is_numbered && keeps_terms && command->price == order->price &&
        command->quantity < order->quantity)
        return passes_reduce_checks(book, (uint32_t)command->quantity) ? reduce(run, command, slot)
                                                                       : LEFT_TO_PYTHON;
    bool has_terms = order->flags & WITH_TERMS || !keeps_terms;
    uint32_t leaves_qty = (uint32_t)command->quantity - order->cum_qty;
    Checked checked;
    if (!passes_checks(mandate, book, order->side, LIMIT, command->quantity, command->price,
                       &checked) ||
        !is_within_away_prices(&run->market, order->side == BUY, checked.limit) ||
        cum_value_at(store, slot) + (wide)leaves_qty * checked.highest_price > checked.most_value ||
        (has_terms && !terms_pass(&terms, true, leaves_qty, checked.lot_size)))
        return LEFT_TO_PYTHON;
    Meeting meeting = look_ahead(run, &(Arrival){command->session, checked.limit, leaves_qty,
                                                 order->side == BUY, &terms, false});
    if (meeting == MEETS_PYTHON)
        return LEFT_TO_PYTHON;
    if (meeting == WOULD_TAKE && !command->is_numbered) {
        use_up(session, command);
        report_change_refused(run->events, store, command, slot, order->status,
                              POST_ONLY_WOULD_TRADE, command->price);
        return DONE;
    }
    Party party = party_of(store, slot);
    PyObject *guard = meeting == WOULD_TAKE ? NULL : guard_of(mandate);
    int64_t held_qty = leaves_of(order);
    int64_t more_shares = leaves_qty - held_qty;
    int64_t more_value = leaves_qty * (int64_t)checked.held_price - held_qty * order->price;
    bool is_buy = order->side == BUY;
    if (guard && party.position &&
        !margin_passes(party.position, is_buy,
                       held_at(is_buy, held_qty, party.held_price, party.limit),
                       held_at(is_buy, leaves_qty, checked.held_price, checked.limit)))
        return LEFT_TO_PYTHON;
    if (guard && !(party.position &&
                   hidden_bid_passes(party.position, order->side, &checked, leaves_qty, more_shares,
                                     more_value) &&
                   replace_passes(guard, party.position, order->side, more_shares, more_value,
                                  run->now_ns)))
        return LEFT_TO_PYTHON;
    return move(run, command, &party, has_terms ? &terms : NULL, meeting);
}

/* A named request about an order that is closed; `target` is its slot or its final status. */
static Outcome refuse_as_too_late(Run *run, const Command *command, uint32_t target)
{
    const Record *order = target >= FIRST_SLOT ? record_at(run->store, target) : NULL;
    uint32_t status = order ? order->status : target;
    use_up(run->store->sessions[command->session], command);
    report_change_refused(run->events, run->store, command, order ? target : NO_SLOT, status,
                          TOO_LATE, status);
    return DONE;
}

/* A command about an order that exists, or did. */
static Outcome change(Run *run, const Command *command)
{
    Store *store = run->store;
    SessionOrders *session = store->sessions[command->session];
    uint32_t entry = names_find(&session->names, command->original, command->original_hash);
    uint32_t slot = entry == NO_ENTRY ? NAMES_NO_ORDER : *target_of(&session->names, entry);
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
    if (!read_market(store->books[order->book], &run->market) ||
        !agrees_with_order_id(command, order_id_of(store, order)) ||
        (command->account.size > 0 && command->mandate != mandate_at(store, slot)) ||
        (!command->is_numbered && (command->book != order->book || command->side != order->side)))
        return LEFT_TO_PYTHON;
    if (command->kind == CANCEL_ORDER) {
        use_up(session, command);
        return cancel(run, slot, command->name, command->original, command->memo);
    }
    if (command->kind != REDUCE_NUMBERED_ORDER)
        return replace(run, command, slot);
    if (command->quantity <= order->cum_qty)
        return cancel(run, slot, command->original, NO_TEXT, NO_TEXT);
    return command->quantity < order->quantity ? reduce(run, command, slot) : DONE;
}

Outcome handle(Run *run, const Command *command)
{
    return has_original(command) ? change(run, command) : enter(run, command);
}
