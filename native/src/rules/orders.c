/* Enter, replace and cancel: oms/handlers/ is the reference, and both make the same bytes and the
 * same state. A handler returns LEFT_TO_PYTHON only before it has changed anything. */
#include "accounts.h"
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

uint32_t use_up(SessionOrders *session, const Command *command)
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

static bool is_unrestricted(const SessionOrders *session, const Mandate *mandate)
{
    return IS_TRUE(session->object, Session, takes_orders) &&
           PyTuple_GET_SIZE(FIELD(mandate->object, Mandate, statuses)) == 0;
}

/* Whether refusal_of_session has no objection to orders in this instrument. */
static bool takes_orders(const SessionOrders *session, const Mandate *mandate, const Book *book)
{
    PyObject *object = session->object, *statuses = FIELD(mandate->object, Mandate, statuses);
    if (is_unrestricted(session, mandate))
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

/* A new order is open from now on, and its position holds it. A replaced one may expire at another
 * time. */
static bool keep_open(Run *run, Party *party)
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
    if (order->flags & WITH_TERMS)
        set_expiry(run->store, party->slot,
                   special_at(run->store, party->slot)->terms.expire_time_ns);
    return true;
}

/* SpecialTrading._trade_and_rest, then `settle`. `replaced` is the reference number under which
 * the order was displayed, or 0. */
static Outcome take_turn(Run *run, Party *party, uint32_t limit, Meeting meeting, uint64_t replaced)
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
        if (meeting != WOULD_TAKE && order->order_type == LIMIT && may_rest(order->time_in_force)) {
            if (!keep_open(run, party))
                return RAISED;
            rest(run, party->slot, replaced);
            return settle(run);
        }
        int reason = meeting == WOULD_TAKE ? CANCELED_AS_POST_ONLY
                                           : residual_reason(run->market.book, order);
        if (!cancel_rest(run, party, reason, NULL))
            return RAISED;
    }
    close_order(run, party->slot);
    return settle(run);
}

/* SpecialTrading._place and `settle` for a stop order. `let_stop_wait` must follow. */
static Outcome place_stop(Run *run, Party *party)
{
    special_place(run->store, party->slot)->held_price = party->position ? party->held_price : 0;
    join_set(run->store, party->order->book, SPECIAL_SET, party->slot);
    return keep_open(run, party) ? settle(run) : RAISED;
}

static void set_terms(Store *store, uint32_t slot, const Terms *terms)
{
    Record *order = record_at(store, slot);
    order->flags |= WITH_TERMS;
    *special_place(store, slot) = (Special){.terms = *terms, .limit = order->price};
}

/* What a new or replaced order would meet. Python gets one that could pass a venue's price. */
static Meeting meeting_of(Run *run, uint64_t order_type, const Arrival *arrival)
{
    if (is_stop(order_type))
        return MEETS_NOTHING;
    return is_within_away_prices(&run->market, arrival->is_buy, arrival->limit)
               ? look_ahead(run, arrival)
               : MEETS_PYTHON;
}

static Refusal would_trade(const Command *command)
{
    return (Refusal){POST_ONLY_WOULD_TRADE, number_fact(command->price), text_fact(NO_TEXT)};
}

/* --- new orders ------------------------------------------------------------------------------- */

static uint32_t accept_order(Run *run, const Command *command, const Terms *terms)
{
    Store *store = run->store;
    uint32_t slot = new_slot(store);
    Record *order = record_at(store, slot);
    bool ends_with_the_day = command->is_numbered && command->time_in_force == GTD;
    order->id_offset = order->reference_offset = ++run->last_offset;
    order->book = (uint16_t)command->book;
    order->side = (uint8_t)command->side;
    order->order_type = (uint8_t)command->order_type;
    order->time_in_force = ends_with_the_day ? DAY : (uint8_t)command->time_in_force;
    order->quantity = (uint32_t)command->quantity;
    order->price = (uint32_t)command->price;
    order->group_id = (uint16_t)command->group_id;
    if (command->has_terms)
        set_terms(store, slot, terms);
    set_target(store, command->session, use_up(store->sessions[command->session], command), slot);
    set_mandate(store, slot, command->mandate);
    keep_echo(run, command, slot);
    report_accepted(run->events, store, slot, command->name, memo_of(command));
    return slot;
}

/* The terms of a new order, if they pass. A numbered one states how long it lasts:
 * numbered_orders.with_end_of_life. */
static bool read_terms(const Run *run, const Command *command, const Checked *checked, Terms *terms)
{
    if (!command->has_terms)
        return command->time_in_force != GTD && !is_stop(command->order_type);
    *terms = command->terms.values;
    if (command->is_numbered && terms->expire_time_ns &&
        __builtin_add_overflow(terms->expire_time_ns, run->now_ns, &terms->expire_time_ns))
        return false;
    return terms_pass(terms, &(Circumstances){command->order_type, command->time_in_force,
                                              command->quantity, checked->lot_size,
                                              checked->tick_size, run->now_ns});
}

/* Let the account hold an order that has passed all other checks, and give it its turn. */
static Outcome admit(Run *run, const Command *command, const Terms *terms, const Checked *checked,
                     Meeting meeting)
{
    /* A numbered order that would take is accepted and canceled, and its account never sees it. */
    PyObject *guard = meeting == WOULD_TAKE ? NULL : guard_of(command->mandate);
    PyObject *position = NULL;
    if (guard) {
        int side = (int)command->side;
        int64_t quantity = (int64_t)command->quantity, value = quantity * checked->held_price;
        Held held = held_at(side == BUY, quantity, checked->held_price, checked->limit);
        if (!(position = position_in(guard, FIELD(run->market.book->object, Listing, symbol))))
            return RAISED;
        if (!(margin_passes(position, side == BUY, (Held){0}, held) &&
              hidden_bid_passes(position, side, checked, quantity, quantity, value) &&
              entry_passes(guard, position, command, checked->held_price, run->now_ns)))
            return reject_by_account(run, command, position, held);
    }
    uint32_t slot = accept_order(run, command, terms);
    /* SpecialTrading lets the position hold an order before it trades, match_new_order after.
     * A sale that holds a higher bid returns to its limit before it rests, so that is left out. */
    Party party = {
        .slot = slot,
        .order = record_at(run->store, slot),
        .position = position,
        .held_price = command->order_type == LIMIT ? (uint32_t)command->price : checked->held_price,
        .is_held = command->has_terms || !run->market.is_plain || run->met > run->few_orders,
        .limit = (uint32_t)command->price};
    if ((position && !count_order(position)) || !hold_more(&party, party.order->quantity))
        return RAISED;
    if (!is_stop(command->order_type))
        return take_turn(run, &party, checked->limit, meeting, 0);
    Outcome outcome = place_stop(run, &party);
    return outcome != RAISED && let_stop_wait(run->store, slot) ? outcome : RAISED;
}

static Outcome enter(Run *run, const Command *command)
{
    const SessionOrders *session = run->store->sessions[command->session];
    uint64_t time_in_force = command->time_in_force;
    if (command->group_id > UINT16_MAX || !is_new(run, session, command) ||
        may_be_repeated(run, session, command))
        return LEFT_TO_PYTHON;
    if (command->book == NO_BOOK) {
        Refusal unknown = {UNKNOWN_SYMBOL, text_fact(command->symbol), text_fact(NO_TEXT)};
        return is_unrestricted(session, command->mandate) ? reject(run, command, unknown)
                                                          : LEFT_TO_PYTHON;
    }
    const Book *book = run->store->books[command->book];
    if (!read_market(book, &run->market) || !takes_orders(session, command->mandate, book) ||
        !(may_rest(time_in_force) || time_in_force == IOC || time_in_force == FOK))
        return LEFT_TO_PYTHON;
    Asked asked = {command->side, command->order_type, command->quantity, command->price,
                   command->has_terms ? command->terms.values.stop_price : 0};
    Checked checked;
    Terms terms = {0};
    if (!passes_checks(command->mandate, book, asked, &checked))
        return reject_by_checks(run, command);
    if (!read_terms(run, command, &checked, &terms))
        return LEFT_TO_PYTHON;
    Meeting meeting =
        meeting_of(run, command->order_type,
                   &(Arrival){command->session, checked.limit, (uint32_t)command->quantity,
                              command->side == BUY, &terms, time_in_force == FOK});
    if (meeting == MEETS_PYTHON || (meeting == MEETS_OWN_GROUP && time_in_force == FOK))
        return LEFT_TO_PYTHON;
    /* oms.trading.band_old_rules.limit_of_market_order */
    if (command->order_type == MARKET && meeting == MEETS_NOTHING && !run->has_one_band &&
        may_rest(time_in_force) && best_price_of(&book->pools[false], command->side != BUY))
        return LEFT_TO_PYTHON;
    if (meeting == WOULD_TAKE && !command->is_numbered)
        return reject(run, command, would_trade(command));
    return admit(run, command, &terms, &checked, meeting);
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

/* The command is a cancel, or a numbered reduction, which has no name. */
static Outcome cancel(Run *run, const Command *command, uint32_t slot)
{
    Party party = party_of(run->store, slot);
    uint64_t displayed = take_out(run, slot);
    party.order->status = CANCELED;
    if (command->is_numbered) {
        report_canceled(run->events, run->store, slot, CANCELED_BY_USER, NULL);
    } else {
        use_up(run->store->sessions[command->session], command);
        report_canceled_by_name(run->events, run->store, slot, command->name, command->memo);
    }
    if (!hold_more(&party, -(int64_t)leaves_of(party.order)))
        return RAISED;
    if (displayed)
        REPORT_PUBLIC(run->events, BOOK_DELETED, run->market.stock_locate, displayed);
    close_order(run, slot);
    return settle(run);
}

/* Use up the name of a replace, give it to the order unless that keeps its own, and report. */
static void confirm_replace(Run *run, const Command *command, uint32_t slot)
{
    Store *store = run->store;
    const Record *order = record_at(store, slot);
    uint32_t entry = use_up(store->sessions[command->session], command);
    Text original = name_of_order(store, order);
    if (command->renames) {
        set_target(store, command->session, order->name, NAMES_NO_ORDER);
        set_target(store, command->session, entry, slot);
    }
    keep_echo(run, command, slot);
    report_replaced(run->events, store, slot, name_of_order(store, order), original,
                    memo_of(command));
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
    if (command->is_numbered)
        report_reduced(run->events, store, slot, canceled_qty, NULL);
    else
        confirm_replace(run, command, slot);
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
    if (!command->has_terms)
        return command->is_numbered ? changed_terms(terms, &displayed) : *terms;
    Terms after = changed_terms(terms, &command->terms);
    if (command->time_in_force == SAME_TIME_IN_FORCE && !after.expire_time_ns)
        after.expire_time_ns = terms->expire_time_ns;
    return after;
}

/* A replace that costs the order its place: it arrives like a new one. `terms` is NULL for an
 * order that has none and gets none. */
static Outcome move(Run *run, const Command *command, Party *party, const Terms *terms,
                    uint32_t held_price, Meeting meeting)
{
    Store *store = run->store;
    Record *order = party->order;
    int64_t leaves_qty = (int64_t)command->quantity - order->cum_qty;
    int64_t more_value = leaves_qty * ((int64_t)held_price - party->held_price);
    bool is_buy = order->side == BUY;
    Held before = held_at(is_buy, -leaves_qty, party->held_price, party->limit);
    Held after = held_at(is_buy, leaves_qty, held_price, (int64_t)command->price);
    if (!hold_more(party, leaves_qty - leaves_of(order)) ||
        (party->position &&
         !(count_price(party->position, before) && count_price(party->position, after) &&
           position_hold(party->position, is_buy, 0, more_value) && update_need(party->position))))
        return RAISED;
    uint64_t displayed = take_out(run, party->slot);
    order->reference_offset = ++run->last_offset;
    order->quantity = (uint32_t)command->quantity;
    order->price = party->limit = (uint32_t)command->price;
    party->held_price = held_price;
    if (terms) {
        leave_set(store, SPECIAL_SET, party->slot);
        set_terms(store, party->slot, terms);
    }
    confirm_replace(run, command, party->slot);
    return is_stop(order->order_type) ? place_stop(run, party)
                                      : take_turn(run, party, order->price, meeting, displayed);
}

/* Whether a replace leaves an order of a kind that the core can replace, and of the same kind. */
static bool keeps_kind(const Store *store, const Command *command, uint32_t slot,
                       const Terms *terms)
{
    const Record *order = record_at(store, slot);
    const Terms *before = &special_at(store, slot)->terms;
    bool keeps_time =
        command->time_in_force == order->time_in_force ||
        (command->time_in_force == SAME_TIME_IN_FORCE && command->kind == REPLACE_ORDER);
    /* A numbered replace has rules of its own for lasting terms. */
    bool may_last =
        !command->is_numbered && (order->time_in_force == GTD || !before->expire_time_ns);
    return keeps_time && command->order_type == order->order_type &&
           (order->order_type == LIMIT || is_waiting_stop(store, slot)) &&
           (may_last || !(are_lasting(before) || are_lasting(terms))) &&
           !(command->has_terms && command->terms.side && command->terms.side != order->side);
}

/* refusal_of_replace_by_account finds nothing. */
static bool account_covers(const Run *run, PyObject *guard, const Party *party,
                           const Checked *checked, int64_t leaves_qty)
{
    int side = party->order->side;
    int64_t held_qty = leaves_of(party->order), more_shares = leaves_qty - held_qty;
    int64_t more_value = leaves_qty * checked->held_price - held_qty * party->held_price;
    return party->position &&
           margin_passes(party->position, side == BUY,
                         held_at(side == BUY, held_qty, party->held_price, party->limit),
                         held_at(side == BUY, leaves_qty, checked->held_price, checked->limit)) &&
           hidden_bid_passes(party->position, side, checked, leaves_qty, more_shares, more_value) &&
           replace_passes(guard, party->position, side, more_shares, more_value, run->now_ns);
}

static Outcome replace(Run *run, const Command *command, uint32_t slot)
{
    Store *store = run->store;
    const Mandate *mandate = mandate_at(store, slot);
    const Record *order = record_at(store, slot);
    const Book *book = run->market.book;
    const Terms terms = terms_after(command, &special_at(store, slot)->terms);
    if (!keeps_kind(store, command, slot, &terms) || command->quantity <= order->cum_qty ||
        !takes_orders(store->sessions[command->session], mandate, book))
        return LEFT_TO_PYTHON;
    bool keeps_terms = terms_equal(&terms, &special_at(store, slot)->terms);
    if (!command->is_numbered && keeps_terms && command->price == order->price) {
        if (command->quantity < order->quantity)
            return passes_reduce_checks(book, (uint32_t)command->quantity)
                       ? reduce(run, command, slot)
                       : LEFT_TO_PYTHON;
        if (command->quantity == order->quantity && command->kind == CHANGE_ORDER) {
            confirm_replace(run, command, slot);
            return DONE;
        }
    }
    bool has_terms = order->flags & WITH_TERMS || !keeps_terms;
    uint32_t leaves_qty = (uint32_t)command->quantity - order->cum_qty;
    Asked asked = {order->side, order->order_type, command->quantity, command->price,
                   terms.stop_price};
    Checked checked;
    if (!passes_checks(mandate, book, asked, &checked) ||
        cum_value_at(store, slot) + (wide)leaves_qty * checked.highest_price > checked.most_value ||
        (has_terms &&
         !terms_pass(&terms, &(Circumstances){order->order_type, order->time_in_force, leaves_qty,
                                              checked.lot_size, checked.tick_size, run->now_ns})))
        return LEFT_TO_PYTHON;
    Meeting meeting = meeting_of(
        run, order->order_type,
        &(Arrival){command->session, checked.limit, leaves_qty, order->side == BUY, &terms, false});
    if (meeting == MEETS_PYTHON)
        return LEFT_TO_PYTHON;
    if (meeting == WOULD_TAKE && !command->is_numbered)
        return refuse_change(run, command, slot, would_trade(command));
    Party party = party_of(store, slot);
    PyObject *guard = meeting == WOULD_TAKE ? NULL : guard_of(mandate);
    if (guard && !account_covers(run, guard, &party, &checked, leaves_qty))
        return LEFT_TO_PYTHON;
    uint32_t held_price = order->order_type == LIMIT ? (uint32_t)asked.price : checked.held_price;
    return move(run, command, &party, has_terms ? &terms : NULL, held_price, meeting);
}

/* A ChangeOrder is a replace in which the order supplies all that is left out. */
static Outcome replace_by_id(Run *run, const Command *command, uint32_t slot)
{
    const Record *order = record_at(run->store, slot);
    Command whole = *command;
    whole.order_type = order->order_type;
    if (whole.quantity == UNCHANGED)
        whole.quantity = order->quantity;
    if (whole.price == UNCHANGED)
        whole.price = order->price;
    if (whole.time_in_force == UNCHANGED)
        whole.time_in_force = order->time_in_force;
    return replace(run, &whole, slot);
}

/* A command about an order that is open and compact. */
static Outcome change_open(Run *run, const Command *command, uint32_t slot)
{
    const Record *order = record_at(run->store, slot);
    bool states_order = !command->is_numbered && !is_by_id(command);
    bool omits_side =
        command->kind == CANCEL_ORDER && command->side == SAME_SIDE && run->cancel_may_omit_side;
    bool has_its_side = omits_side || command->side == order->side;
    if (!read_market(run->store->books[order->book], &run->market) ||
        !agrees_with_order_id(command, order_id_of(run->store, order)) ||
        (command->account.size > 0 && command->mandate != mandate_at(run->store, slot)) ||
        (states_order && (command->book != order->book || !has_its_side)))
        return LEFT_TO_PYTHON;
    if (is_cancel(command))
        return cancel(run, command, slot);
    if (command->kind == CHANGE_ORDER)
        return replace_by_id(run, command, slot);
    if (command->kind != REDUCE_NUMBERED_ORDER)
        return replace(run, command, slot);
    if (command->quantity <= order->cum_qty)
        return cancel(run, command, slot);
    return command->quantity < order->quantity ? reduce(run, command, slot) : DONE;
}

/* No result shows that a stop order has left Listing.stops and returned, so Python can still carry
 * out the command afterwards. */
static Outcome change_stop(Run *run, const Command *command, uint32_t slot)
{
    Store *store = run->store;
    if (!take_stop(store, slot))
        return RAISED;
    Outcome outcome = is_compact(store, slot) ? change_open(run, command, slot) : LEFT_TO_PYTHON;
    if (outcome == RAISED || !(record_at(store, slot)->flags & OPEN))
        return outcome;
    return let_stop_wait(store, slot) ? outcome : RAISED;
}

/* A command about an order that exists, or did. */
static Outcome change(Run *run, const Command *command)
{
    Store *store = run->store;
    if (command->kind == REDUCE_NUMBERED_ORDER
            ? command->days_before != run->days_before
            : !is_new(run, store->sessions[command->session], command))
        return LEFT_TO_PYTHON;
    uint32_t slot = original_of(store, command);
    if (slot >= FIRST_SLOT && !is_compact(store, slot))
        return is_fixed_stop(store, slot) ? change_stop(run, command, slot) : LEFT_TO_PYTHON;
    if (slot < FIRST_SLOT || record_at(store, slot)->flags & CLOSED)
        return command->is_numbered ? DONE : refuse_as_gone(run, command, slot);
    return change_open(run, command, slot);
}

Outcome handle(Run *run, const Command *command)
{
    return has_original(command) ? change(run, command) : enter(run, command);
}
