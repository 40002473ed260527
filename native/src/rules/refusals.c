/* The usual rejections of new orders, cancels and replaces, and their events. oms/trading/risk.py
 * and oms/handlers/ are the reference. Each function uses up the request's name. */
#include "accounts.h"
#include "run.h"

static uint8_t *write_fact(uint8_t *at, Fact fact)
{
    return fact.text.at ? write_str(at, fact.text) : write_unsigned(at, fact.number);
}

/* reports.reason_fields */
static uint8_t *write_refusal(uint8_t *at, const Refusal *refusal)
{
    at = write_fact(write_unsigned(at, refusal->reason), refusal->found);
    return write_fact(at, refusal->limit);
}

static size_t texts_of(const Refusal *refusal)
{
    return refusal->found.text.size + refusal->limit.text.size;
}

/* --- new orders ------------------------------------------------------------------------------- */

Outcome reject(Run *run, const Command *command, Refusal refusal)
{
    SessionOrders *session = run->store->sessions[command->session];
    const Terms *terms = &command->terms.values;
    bool repeats_terms = command->has_terms && are_lasting(terms) && !command->is_numbered;
    bool has_memo = repeats_terms || memo_of(command);
    Text account = command->is_numbered ? command->mandate->account : command->account;
    size_t texts = session->name.size + command->name.size + account.size + command->symbol.size +
                   command->memo.size + texts_of(&refusal);
    use_up(session, command);
    uint8_t *at =
        begin_event(run->events, (ORDER_FIELDS + 5) * LONGEST_HEAD + LONGEST_TERMS + texts);
    at = write_array(at, ORDER_FIELDS + 3 + has_memo + repeats_terms);
    at = write_str(write_str(write_unsigned(at, ORDER_REJECTED), session->name), command->name);
    at = write_str(write_str(write_unsigned(at, 0), account), command->symbol);
    const uint64_t asked[] = {command->side, command->order_type, command->time_in_force,
                              command->quantity, command->price};
    for (size_t i = 0; i < Py_ARRAY_LENGTH(asked); i++)
        at = write_unsigned(at, asked[i]);
    at = write_unsigned(write_unsigned(write_unsigned(at, 0), 0), 0); /* nothing has traded */
    at = write_refusal(write_unsigned(write_unsigned(at, REJECTED), 0), &refusal);
    if (has_memo)
        at = write_bin(at, command->memo);
    end_event(run->events, repeats_terms ? write_terms(at, terms) : at);
    return DONE;
}

static Outcome reject_number(Run *run, const Command *command, int reason, wide found, wide limit)
{
    Refusal refusal = {reason, number_fact((uint64_t)found), number_fact((uint64_t)limit)};
    return reject(run, command, refusal);
}

/* Whether oms.trading.check_exemptions.checks_for may let an odd lot pass. */
static bool may_close_odd_lot(const Run *run, const Command *command)
{
    bool fits = true;
    PyObject *guard = guard_of(command->mandate);
    PyObject *symbol = FIELD(run->market.book->object, Listing, symbol);
    PyObject *position = guard ? position_of(guard, symbol) : NULL;
    wide held = position ? NUMBER(position, Position, quantity) : 0;
    return !fits || (command->side == BUY ? -held : held) >= command->quantity;
}

/* Whether oms.trading.band_pauses.reconsider changes nothing: the other side has an order within
 * the band, and no run of rejections is noted for this edge. */
static bool band_is_live(const Run *run, bool is_buy, uint32_t edge)
{
    const Book *book = run->market.book;
    if (!ladder_is_within(&book->pools[false].sides[!is_buy], !is_buy, edge))
        return false;
    PyObject *interest = FIELD(run->state, ExchangeState, band_interest);
    PyObject *symbol = FIELD(book->object, Listing, symbol);
    PyObject *key = allocated(PyTuple_Pack(2, symbol, is_buy ? Py_True : Py_False));
    bool is_noted = PyDict_GetItem(FIELD(interest, BandInterest, rejections), key) != NULL;
    Py_DECREF(key);
    return !is_noted;
}

static Outcome reject_beyond_band(Run *run, const Command *command, uint32_t low, uint32_t high)
{
    bool is_buy = command->side == BUY;
    if (!band_is_live(run, is_buy, is_buy ? high : low))
        return LEFT_TO_PYTHON;
    char band[sizeof "4294967295-4294967295"];
    Text text = {(const uint8_t *)band, (size_t)snprintf(band, sizeof band, "%u-%u", low, high)};
    Refusal refusal = {PRICE_OUT_OF_BAND, number_fact(command->price), text_fact(text)};
    return reject(run, command, refusal);
}

Outcome reject_by_checks(Run *run, const Command *command)
{
    bool fits = true, has_limit = command->order_type == LIMIT || command->order_type == STOP_LIMIT;
    PyObject *listing = run->market.book->object;
    PyObject *account = account_of(command->mandate);
    wide quantity = command->quantity, price = command->price;
    wide lot_size = NUMBER(listing, Listing, lot_size);
    wide tick_size = NUMBER(listing, Listing, tick_size);
    wide low = NUMBER(listing, Listing, band_low), high = NUMBER(listing, Listing, band_high);
    wide most = Py_MIN(NUMBER(listing, Listing, max_quantity),
                       NUMBER(account, Account, max_order_quantity));
    wide most_value = NUMBER(account, Account, max_order_value);
    if (NUMBER(listing, Listing, trading_state) != TRADING || !fits || !is_side(command->side) ||
        !(has_limit || command->order_type == MARKET || command->order_type == STOP) ||
        quantity == 0)
        return LEFT_TO_PYTHON;
    if (quantity % lot_size)
        return may_close_odd_lot(run, command)
                   ? LEFT_TO_PYTHON
                   : reject_number(run, command, QUANTITY_NOT_ROUND_LOT, quantity, lot_size);
    if (quantity > most)
        return reject_number(run, command, QUANTITY_TOO_LARGE, quantity, most);
    if (!has_limit || price == 0 || price > HIGHEST_PRICE)
        return LEFT_TO_PYTHON;
    if (price % tick_size)
        return reject_number(run, command, PRICE_OFF_GRID, price, tick_size);
    if (command->order_type == LIMIT && (command->side == BUY ? price > high : price < low))
        return reject_beyond_band(run, command, (uint32_t)low, (uint32_t)high);
    if (price * quantity > most_value && price * quantity <= INT64_MAX)
        return reject_number(run, command, ORDER_VALUE_TOO_LARGE, price * quantity, most_value);
    return LEFT_TO_PYTHON;
}

Outcome reject_by_account(Run *run, const Command *command, PyObject *position, Held held)
{
    if (command->order_type == MARKET) /* it may pass at the best price instead */
        return LEFT_TO_PYTHON;
    PyObject *answer = PyObject_CallFunction(
        run->refusal_of_hold, "OOiLLL", run->state, position, (int)command->side,
        (long long)held.shares, (long long)held.held_price, (long long)held.worst_price);
    if (answer == NULL)
        return RAISED;
    Outcome outcome = LEFT_TO_PYTHON;
    int reason;
    const char *found, *limit;
    Py_ssize_t found_size, limit_size;
    if (answer != Py_None) {
        if (PyArg_ParseTuple(answer, "is#s#", &reason, &found, &found_size, &limit, &limit_size))
            outcome = reject(
                run, command,
                (Refusal){reason, text_fact((Text){(const uint8_t *)found, (size_t)found_size}),
                          text_fact((Text){(const uint8_t *)limit, (size_t)limit_size})});
        else
            outcome = RAISED;
    }
    Py_DECREF(answer);
    return outcome;
}

/* --- cancels and replaces --------------------------------------------------------------------- */

Outcome refuse_change(Run *run, const Command *command, uint32_t target, Refusal refusal)
{
    static const Text no_name = {(const uint8_t *)"NONE", 4};
    Store *store = run->store;
    SessionOrders *session = store->sessions[command->session];
    use_up(session, command);
    const Record *order = target >= FIRST_SLOT ? record_at(store, target) : NULL;
    uint32_t status = order ? order->status : target == NAMES_NO_ORDER ? REJECTED : target;
    Text original = order               ? name_of_order(store, order)
                    : is_by_id(command) ? no_name
                                        : command->original;
    Text symbol = order ? store->books[order->book]->symbol : command->symbol;
    Text account = order ? mandate_at(store, target)->account : NO_TEXT;
    const Text *memo = memo_of(command);
    size_t texts = session->name.size + command->name.size + original.size + account.size +
                   symbol.size + command->memo.size + texts_of(&refusal);
    uint8_t *at = begin_event(run->events, 14 * LONGEST_HEAD + texts);
    at = write_unsigned(write_array(at, 12 + (memo != NULL)), CANCEL_REJECTED);
    at = write_str(write_str(write_str(at, session->name), command->name), original);
    at = write_unsigned(at, order ? order_id_of(store, order) : 0);
    at = write_unsigned(write_str(write_str(at, account), symbol), status);
    at = write_unsigned(at, is_cancel(command) ? RESPONSE_TO_CANCEL : RESPONSE_TO_REPLACE);
    at = write_refusal(at, &refusal);
    end_event(run->events, memo ? write_bin(at, *memo) : at);
    return DONE;
}

Outcome refuse_as_gone(Run *run, const Command *command, uint32_t target)
{
    Refusal refusal = {.reason = UNKNOWN_ORDER, .limit = text_fact(NO_TEXT)};
    if (target == NAMES_NO_ORDER) {
        refusal.found = is_by_id(command) ? number_fact(command->id) : text_fact(command->original);
    } else {
        refusal.reason = TOO_LATE;
        refusal.found =
            number_fact(target >= FIRST_SLOT ? record_at(run->store, target)->status : target);
    }
    return refuse_change(run, command, target, refusal);
}
