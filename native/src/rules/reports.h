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

/* --- optional fields -------------------------------------------------------------------------- */

/* A self-trade that was prevented. */
typedef struct {
    uint32_t quantity, price;
    int liquidity, action;
} Prevented;

/* The optional fields at the end of an event. A compact order has no link and no reason. */
typedef enum { NO_MORE, THE_MEMO, THE_PREVENTED, THE_TERMS, THE_FEE, THE_LINK, THE_REASON, THE_ECHO } Optional;

/* Their values. Each is absent if it is NULL or 0. */
typedef struct {
    const Text *memo;
    const Prevented *prevented;
    const Terms *terms;
    int64_t fee;
    Text echo;
} Tail;

static inline bool has_field(const Tail *tail, Optional field)
{
    switch (field) {
    case THE_MEMO: return tail->memo != NULL;
    case THE_PREVENTED: return tail->prevented != NULL;
    case THE_TERMS: return tail->terms != NULL;
    case THE_FEE: return tail->fee != 0;
    case THE_ECHO: return tail->echo.size > 0;
    default: return false;
    }
}

/* An event ends with the last optional field that it has. */
[[gnu::always_inline]] static inline size_t fields_of(const Tail *tail, const Optional *layout)
{
    size_t count = 0;
#pragma GCC unroll 6
    for (size_t place = 0; layout[place] != NO_MORE; place++)
        count = has_field(tail, layout[place]) ? place + 1 : count;
    return count;
}

/* The bytes that the fields need beyond their heads. */
static inline size_t bytes_of(const Tail *tail)
{
    return 4 * LONGEST_HEAD + LONGEST_TERMS + (tail->memo ? tail->memo->size : 0) + tail->echo.size;
}

static inline uint8_t *write_prevented(uint8_t *at, const Prevented *prevented)
{
    at = write_unsigned(write_unsigned(write_array(at, 4), prevented->quantity), prevented->price);
    at = write_unsigned(at, (uint64_t)prevented->liquidity);
    return write_unsigned(at, (uint64_t)prevented->action);
}

static inline uint8_t *write_field(uint8_t *at, const Tail *tail, Optional field)
{
    switch (field) {
    case THE_MEMO: return write_bin(at, tail->memo ? *tail->memo : NO_TEXT);
    case THE_PREVENTED:
        return tail->prevented ? write_prevented(at, tail->prevented) : write_array(at, 0);
    case THE_TERMS: return tail->terms ? write_terms(at, tail->terms) : write_array(at, 0);
    case THE_FEE: return write_signed(at, tail->fee);
    case THE_REASON: return write_unsigned(at, 0);
    case THE_ECHO: return write_bin(at, tail->echo);
    default: return write_array(at, 0);
    }
}

/* Write the first `count` optional fields, and end the event. */
static inline void end_with(Events *events, uint8_t *at, const Tail *tail, const Optional *layout,
                            size_t count)
{
    for (size_t place = 0; place < count; place++)
        at = write_field(at, tail, layout[place]);
    end_event(events, at);
}

/* reports.with_end: an acceptance and a replace always state the terms. */
static inline const Terms *terms_at(const Store *store, uint32_t slot)
{
    return record_at(store, slot)->flags & WITH_TERMS ? &special_place(store, slot)->terms : NULL;
}

/* What every later report about an order repeats: reports.with_lasting_terms, and the echo. */
static inline Tail lasting_tail(const Store *store, uint32_t slot)
{
    const Terms *terms = &special_at(store, slot)->terms;
    return (Tail){.terms = are_lasting(terms) ? terms : NULL, .echo = echo_at(store, slot)};
}

/* --- events ----------------------------------------------------------------------------------- */

/* `memo` is NULL unless the request has one, here and below. */
static inline void report_accepted(Events *events, const Store *store, uint32_t slot, Text name,
                                   const Text *memo)
{
    static const Optional layout[] = {THE_MEMO, THE_TERMS, NO_MORE};
    Tail tail = {.memo = memo, .terms = terms_at(store, slot)};
    size_t count = fields_of(&tail, layout);
    uint8_t *at = begin_order_event(events, store, ORDER_ACCEPTED, slot, name,
                                    record_at(store, slot)->quantity, count, bytes_of(&tail));
    end_with(events, at, &tail, layout, count);
}

/* The order is not pegged. */
static inline void report_replaced(Events *events, const Store *store, uint32_t slot, Text name,
                                   Text original, const Text *memo)
{
    static const Optional layout[] = {THE_MEMO, THE_TERMS, THE_LINK, THE_ECHO, NO_MORE};
    Tail tail = {.memo = memo, .terms = terms_at(store, slot), .echo = echo_at(store, slot)};
    size_t count = fields_of(&tail, layout);
    uint8_t *at = begin_order_event(events, store, ORDER_REPLACED, slot, name,
                                    leaves_of(record_at(store, slot)), 1 + count,
                                    original.size + bytes_of(&tail));
    end_with(events, write_str(at, original), &tail, layout, count);
}

/* `prevented` may be NULL, here and below. */
static inline void report_reduced(Events *events, const Store *store, uint32_t slot,
                                  uint32_t canceled_qty, const Prevented *prevented)
{
    static const Optional layout[] = {THE_PREVENTED, THE_TERMS, THE_LINK, THE_REASON, THE_ECHO, NO_MORE};
    const Record *order = record_at(store, slot);
    Tail tail = lasting_tail(store, slot);
    tail.prevented = prevented;
    size_t count = fields_of(&tail, layout);
    uint8_t *at = begin_order_event(events, store, ORDER_REDUCED, slot, name_of_order(store, order),
                                    leaves_of(order), 1 + count, bytes_of(&tail));
    end_with(events, write_unsigned(at, canceled_qty), &tail, layout, count);
}

/* `original` is empty unless a request with the name `name` has canceled the order. */
static inline void report_end(Events *events, const Store *store, uint32_t slot, Text name,
                              Text original, int reason, const Tail *tail)
{
    static const Optional layout[] = {THE_PREVENTED, THE_TERMS, THE_LINK, THE_MEMO, THE_ECHO, NO_MORE};
    size_t count = fields_of(tail, layout);
    uint8_t *at = begin_order_event(events, store, ORDER_CANCELED, slot, name, 0, 3 + count,
                                    original.size + bytes_of(tail));
    at = write_unsigned(write_str(at, original), leaves_of(record_at(store, slot)));
    end_with(events, write_unsigned(at, (uint64_t)reason), tail, layout, count);
}

static inline void report_canceled(Events *events, const Store *store, uint32_t slot, int reason,
                                   const Prevented *prevented)
{
    Tail tail = lasting_tail(store, slot);
    tail.prevented = prevented;
    Text name = name_of_order(store, record_at(store, slot));
    report_end(events, store, slot, name, NO_TEXT, reason, &tail);
}

/* OrderCanceled for a request with a name of its own. */
static inline void report_canceled_by_name(Events *events, const Store *store, uint32_t slot,
                                           Text name, Text memo)
{
    Tail tail = lasting_tail(store, slot);
    tail.memo = memo.size > 0 ? &memo : NULL;
    Text original = name_of_order(store, record_at(store, slot));
    report_end(events, store, slot, name, original, CANCELED_BY_USER, &tail);
}

static inline void report_restated(Events *events, const Store *store, uint32_t slot)
{
    static const Optional layout[] = {THE_TERMS, THE_LINK, THE_ECHO, NO_MORE};
    const Record *order = record_at(store, slot);
    Tail tail = lasting_tail(store, slot);
    size_t count = fields_of(&tail, layout);
    uint8_t *at = begin_order_event(events, store, ORDER_RESTATED, slot, name_of_order(store, order),
                                    leaves_of(order), 1 + count, bytes_of(&tail));
    end_with(events, write_unsigned(at, special_at(store, slot)->shown_qty), &tail, layout, count);
}

static inline void report_executed(Events *events, const Store *store, uint32_t slot,
                                   uint32_t quantity, uint32_t price, uint64_t match_number,
                                   int liquidity, int64_t fee)
{
    static const Optional layout[] = {THE_TERMS, THE_FEE, THE_LINK, THE_ECHO, NO_MORE};
    const Record *order = record_at(store, slot);
    Tail tail = lasting_tail(store, slot);
    tail.fee = fee;
    size_t count = fields_of(&tail, layout);
    uint8_t *at = begin_order_event(events, store, ORDER_EXECUTED, slot, name_of_order(store, order),
                                    leaves_of(order), 4 + count, bytes_of(&tail));
    at = write_unsigned(at, quantity);
    at = write_unsigned(at, price);
    at = write_unsigned(at, match_number);
    end_with(events, write_unsigned(at, (uint64_t)liquidity), &tail, layout, count);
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
