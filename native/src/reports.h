/* Events about compact orders, as msgpack: oms/trading/reports.py is the reference. */
#pragma once

#include "events.h"
#include "store.h"
#include "wire.h"

/* Start an event with ORDER_FIELDS, which `more` fields follow; their texts have `more_bytes`. */
static inline uint8_t *begin_order_event(Events *events, const Store *store, int kind,
                                         uint32_t slot, Text name, uint32_t leaves_qty, size_t more,
                                         size_t more_bytes)
{
    const Record *order = record_at(store, slot);
    const SessionOrders *session = store->sessions[order->session];
    Text symbol = store->books[order->book]->symbol;
    size_t texts =
        session->name.size + name.size + session->account.size + symbol.size + more_bytes;
    uint8_t *at = begin_event(events, (1 + ORDER_FIELDS + more) * LONGEST_HEAD + texts);
    at = write_array(at, ORDER_FIELDS + more);
    at = write_unsigned(at, (uint64_t)kind);
    at = write_str(at, session->name);
    at = write_str(at, name);
    at = write_unsigned(at, order->order_id);
    at = write_str(at, session->account);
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
    return write_unsigned(at, order->reference);
}

static inline Text name_of_order(const Store *store, const Record *order)
{
    return name_of(&store->sessions[order->session]->names, order->name);
}

static inline uint32_t leaves_of(const Record *order)
{
    return order->quantity - order->cum_qty;
}

/* `memo` is NULL unless the request was numbered. */
static inline void report_accepted(Events *events, const Store *store, uint32_t slot, Text name,
                                   const Text *memo)
{
    uint8_t *at =
        begin_order_event(events, store, ORDER_ACCEPTED, slot, name,
                          record_at(store, slot)->quantity, memo != NULL, memo ? memo->size : 0);
    end_event(events, memo ? write_bin(at, *memo) : at);
}

static inline void report_replaced(Events *events, const Store *store, uint32_t slot, Text name,
                                   Text original, const Text *memo)
{
    uint8_t *at = begin_order_event(events, store, ORDER_REPLACED, slot, name,
                                    leaves_of(record_at(store, slot)), 1 + (memo != NULL),
                                    original.size + (memo ? memo->size : 0));
    at = write_str(at, original);
    end_event(events, memo ? write_bin(at, *memo) : at);
}

static inline void report_reduced(Events *events, const Store *store, uint32_t slot, Text name,
                                  uint32_t canceled_qty)
{
    uint8_t *at = begin_order_event(events, store, ORDER_REDUCED, slot, name,
                                    leaves_of(record_at(store, slot)), 1, 0);
    end_event(events, write_unsigned(at, canceled_qty));
}

static inline void report_canceled(Events *events, const Store *store, uint32_t slot, Text name,
                                   Text original, int reason)
{
    uint8_t *at = begin_order_event(events, store, ORDER_CANCELED, slot, name, 0, 3, original.size);
    at = write_str(at, original);
    at = write_unsigned(at, leaves_of(record_at(store, slot)));
    end_event(events, write_unsigned(at, (uint64_t)reason));
}

static inline void report_executed(Events *events, const Store *store, uint32_t slot,
                                   uint32_t quantity, uint32_t price, uint64_t match_number,
                                   int liquidity)
{
    const Record *order = record_at(store, slot);
    uint8_t *at = begin_order_event(events, store, ORDER_EXECUTED, slot,
                                    name_of_order(store, order), leaves_of(order), 4, 0);
    at = write_unsigned(at, quantity);
    at = write_unsigned(at, price);
    at = write_unsigned(at, match_number);
    end_event(events, write_unsigned(at, (uint64_t)liquidity));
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

/* CancelRejected for an order that is closed; of a forgotten one `order_id` is 0. */
static inline void report_too_late(Events *events, const SessionOrders *session, Text name,
                                   Text original, uint64_t order_id, Text symbol, uint32_t status,
                                   int response_to)
{
    size_t texts =
        session->name.size + name.size + original.size + session->account.size + symbol.size;
    uint8_t *at = write_array(begin_event(events, 13 * LONGEST_HEAD + texts), 12);
    at = write_unsigned(at, CANCEL_REJECTED);
    at = write_str(at, session->name);
    at = write_str(at, name);
    at = write_str(at, original);
    at = write_unsigned(at, order_id);
    at = write_str(at, order_id ? session->account : NO_TEXT);
    at = write_str(at, symbol);
    at = write_unsigned(at, status);
    at = write_unsigned(at, (uint64_t)response_to);
    at = write_unsigned(at, TOO_LATE);
    at = write_unsigned(at, status);
    end_event(events, write_str(at, NO_TEXT));
}
