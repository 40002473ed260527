/* Events about compact orders, as msgpack: oms/trading/reports.py is the reference. */
#pragma once

#include "codecs/events.h"
#include "commands.h"

/* Start an event with ORDER_FIELDS, which `more` fields follow; their texts have `more_bytes`. */
static inline uint8_t *begin_order_event(Events *events, const Store *store, int kind,
                                         uint32_t slot, Text name, uint32_t leaves_qty, size_t more,
                                         size_t more_bytes)
{
    const Record *order = record_at(store, slot);
    const SessionOrders *session = store->sessions[order->session];
    Text symbol = store->books[order->book]->symbol;
    Text account = mandate_at(store, slot)->account;
    size_t texts = session->name.size + name.size + account.size + symbol.size + more_bytes;
    uint8_t *at = begin_event(events, (1 + ORDER_FIELDS + more) * LONGEST_HEAD + texts);
    at = write_array(at, ORDER_FIELDS + more);
    at = write_unsigned(at, (uint64_t)kind);
    at = write_str(at, session->name);
    at = write_str(at, name);
    at = write_unsigned(at, order_id_of(store, order));
    at = write_str(at, account);
    at = write_str(at, symbol);
    at = write_unsigned(at, order->side);
    at = write_unsigned(at, order->order_type);
    at = write_unsigned(at, order->time_in_force);
    at = write_unsigned(at, order->quantity);
    at = write_unsigned(at, order->price);
    at = write_unsigned(at, order->cum_qty);
    at = write_unsigned(at, leaves_qty);
    at = write_unsigned(at, cum_value_at(store, slot));
    at = write_unsigned(at, order->status);
    return write_unsigned(at, reference_of(store, order));
}

static inline Text name_of_order(const Store *store, const Record *order)
{
    return name_of(&store->sessions[order->session]->names, order->name);
}

/* reports.with_end. `memo` is NULL unless the request has one. */
enum { LONGEST_END = LONGEST_HEAD + LONGEST_TERMS };

static inline size_t fields_of_end(const Record *order, const Text *memo)
{
    return order->flags & WITH_TERMS ? 2 : memo != NULL;
}

static inline uint8_t *write_end(uint8_t *at, const Store *store, uint32_t slot, const Text *memo)
{
    if (record_at(store, slot)->flags & WITH_TERMS)
        return write_terms(write_bin(at, memo ? *memo : NO_TEXT), &special_at(store, slot)->terms);
    return memo ? write_bin(at, *memo) : at;
}

/* The optional fields of the later reports about an order. */
enum { LONGEST_TAIL = 8 * LONGEST_HEAD + LONGEST_TERMS };

/* reports.with_lasting_terms: the terms if each report repeats them, or else NULL. */
static inline const Terms *lasting_terms_of(const Store *store, uint32_t slot)
{
    const Terms *terms = &special_at(store, slot)->terms;
    return are_lasting(terms) ? terms : NULL;
}

static inline uint8_t *write_lasting(uint8_t *at, const Terms *lasting)
{
    return lasting ? write_terms(at, lasting) : write_array(at, 0);
}

/* A self-trade that was prevented. */
typedef struct {
    uint32_t quantity, price;
    int liquidity, action;
} Prevented;

static inline uint8_t *write_prevented(uint8_t *at, const Prevented *prevented)
{
    if (prevented == NULL)
        return write_array(at, 0);
    at = write_unsigned(write_unsigned(write_array(at, 4), prevented->quantity), prevented->price);
    at = write_unsigned(at, (uint64_t)prevented->liquidity);
    return write_unsigned(at, (uint64_t)prevented->action);
}

/* OrderCanceled and OrderReduced go on with `prevented` and `terms`, as far as they have them. */
static inline size_t fields_of_tail(const Prevented *prevented, const Terms *lasting)
{
    return lasting ? 2 : prevented != NULL;
}

static inline uint8_t *write_tail(uint8_t *at, const Prevented *prevented, const Terms *lasting)
{
    if (prevented || lasting)
        at = write_prevented(at, prevented);
    return lasting ? write_terms(at, lasting) : at;
}

static inline void report_accepted(Events *events, const Store *store, uint32_t slot, Text name,
                                   const Text *memo)
{
    const Record *order = record_at(store, slot);
    uint8_t *at =
        begin_order_event(events, store, ORDER_ACCEPTED, slot, name, order->quantity,
                          fields_of_end(order, memo), LONGEST_END + (memo ? memo->size : 0));
    end_event(events, write_end(at, store, slot, memo));
}

/* The order is not pegged. */
static inline void report_replaced(Events *events, const Store *store, uint32_t slot, Text name,
                                   Text original, const Text *memo)
{
    const Record *order = record_at(store, slot);
    uint8_t *at = begin_order_event(events, store, ORDER_REPLACED, slot, name, leaves_of(order),
                                    1 + fields_of_end(order, memo),
                                    original.size + LONGEST_END + (memo ? memo->size : 0));
    end_event(events, write_end(write_str(at, original), store, slot, memo));
}

/* `prevented` may be NULL, here and below. */
static inline void report_reduced(Events *events, const Store *store, uint32_t slot,
                                  uint32_t canceled_qty, const Prevented *prevented)
{
    const Record *order = record_at(store, slot);
    const Terms *lasting = lasting_terms_of(store, slot);
    uint8_t *at =
        begin_order_event(events, store, ORDER_REDUCED, slot, name_of_order(store, order),
                          leaves_of(order), 1 + fields_of_tail(prevented, lasting), LONGEST_TAIL);
    end_event(events, write_tail(write_unsigned(at, canceled_qty), prevented, lasting));
}

static inline void report_canceled(Events *events, const Store *store, uint32_t slot, int reason,
                                   const Prevented *prevented)
{
    const Record *order = record_at(store, slot);
    const Terms *lasting = lasting_terms_of(store, slot);
    uint8_t *at =
        begin_order_event(events, store, ORDER_CANCELED, slot, name_of_order(store, order), 0,
                          3 + fields_of_tail(prevented, lasting), LONGEST_TAIL);
    at = write_unsigned(write_str(at, NO_TEXT), leaves_of(order));
    end_event(events, write_tail(write_unsigned(at, (uint64_t)reason), prevented, lasting));
}

/* OrderCanceled for a request with a name of its own. `prevented`, `terms` and `link` precede a
 * memo. */
static inline void report_canceled_by_name(Events *events, const Store *store, uint32_t slot,
                                           Text name, Text memo)
{
    const Record *order = record_at(store, slot);
    const Terms *lasting = lasting_terms_of(store, slot);
    Text original = name_of_order(store, order);
    uint8_t *at = begin_order_event(events, store, ORDER_CANCELED, slot, name, 0,
                                    memo.size ? 7 : 3 + fields_of_tail(NULL, lasting),
                                    original.size + memo.size + LONGEST_TAIL);
    at = write_unsigned(write_str(at, original), leaves_of(order));
    at = write_unsigned(at, CANCELED_BY_USER);
    if (memo.size > 0)
        at = write_bin(write_array(write_lasting(write_prevented(at, NULL), lasting), 0), memo);
    else
        at = write_tail(at, NULL, lasting);
    end_event(events, at);
}

static inline void report_restated(Events *events, const Store *store, uint32_t slot)
{
    const Record *order = record_at(store, slot);
    const Terms *lasting = lasting_terms_of(store, slot);
    uint8_t *at =
        begin_order_event(events, store, ORDER_RESTATED, slot, name_of_order(store, order),
                          leaves_of(order), 1 + (lasting != NULL), LONGEST_TAIL);
    at = write_unsigned(at, special_at(store, slot)->shown_qty);
    end_event(events, lasting ? write_terms(at, lasting) : at);
}

static inline void report_executed(Events *events, const Store *store, uint32_t slot,
                                   uint32_t quantity, uint32_t price, uint64_t match_number,
                                   int liquidity, int64_t fee)
{
    const Record *order = record_at(store, slot);
    const Terms *lasting = lasting_terms_of(store, slot);
    uint8_t *at =
        begin_order_event(events, store, ORDER_EXECUTED, slot, name_of_order(store, order),
                          leaves_of(order), fee ? 6 : 4 + (lasting != NULL), LONGEST_TAIL);
    at = write_unsigned(at, quantity);
    at = write_unsigned(at, price);
    at = write_unsigned(at, match_number);
    at = write_unsigned(at, (uint64_t)liquidity);
    if (lasting || fee)
        at = write_lasting(at, lasting);
    end_event(events, fee ? write_signed(at, fee) : at);
}

/* An event for everybody whose other fields are numbers. */
static inline void report_public(Events *events, int kind, size_t count, const uint64_t *numbers)
{
    uint8_t *at = write_array(begin_event(events, (3 + count) * LONGEST_HEAD), 2 + count);
    at = write_str(write_unsigned(at, (uint64_t)kind), NO_TEXT);
    for (size_t i = 0; i < count; i++)
        at = write_unsigned(at, numbers[i]);
    end_event(events, at);
}

#define REPORT_PUBLIC(events, kind, ...)                                                           \
    report_public(events, kind, sizeof((uint64_t[]){__VA_ARGS__}) / sizeof(uint64_t),              \
                  (uint64_t[]){__VA_ARGS__})
