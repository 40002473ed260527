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

/* The last field of an event about a self-trade that was prevented. */
typedef struct {
    uint32_t quantity, price;
    int liquidity, action;
} Prevented;

enum { LONGEST_PREVENTED = 5 * LONGEST_HEAD };

static inline uint8_t *write_prevented(uint8_t *at, const Prevented *prevented)
{
    if (prevented == NULL)
        return at;
    at = write_unsigned(write_unsigned(write_array(at, 4), prevented->quantity), prevented->price);
    at = write_unsigned(at, (uint64_t)prevented->liquidity);
    return write_unsigned(at, (uint64_t)prevented->action);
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
static inline void report_reduced(Events *events, const Store *store, uint32_t slot, Text name,
                                  uint32_t canceled_qty, const Prevented *prevented)
{
    uint8_t *at = begin_order_event(events, store, ORDER_REDUCED, slot, name,
                                    leaves_of(record_at(store, slot)), 1 + (prevented != NULL),
                                    LONGEST_PREVENTED);
    end_event(events, write_prevented(write_unsigned(at, canceled_qty), prevented));
}

static inline void report_canceled(Events *events, const Store *store, uint32_t slot, Text name,
                                   int reason, const Prevented *prevented)
{
    uint8_t *at = begin_order_event(events, store, ORDER_CANCELED, slot, name, 0,
                                    3 + (prevented != NULL), LONGEST_PREVENTED);
    at = write_str(at, NO_TEXT);
    at = write_unsigned(at, leaves_of(record_at(store, slot)));
    end_event(events, write_prevented(write_unsigned(at, (uint64_t)reason), prevented));
}

/* OrderCanceled for a member's request. Empty `prevented`, `terms` and `link` precede a memo. */
static inline void report_canceled_by_user(Events *events, const Store *store, uint32_t slot,
                                           Text name, Text original, Text memo)
{
    uint8_t *at = begin_order_event(events, store, ORDER_CANCELED, slot, name, 0, memo.size ? 7 : 3,
                                    original.size + memo.size);
    at = write_unsigned(write_str(at, original), leaves_of(record_at(store, slot)));
    at = write_unsigned(at, CANCELED_BY_USER);
    if (memo.size > 0)
        at = write_bin(write_array(write_array(write_array(at, 0), 0), 0), memo);
    end_event(events, at);
}

static inline void report_restated(Events *events, const Store *store, uint32_t slot)
{
    const Record *order = record_at(store, slot);
    uint8_t *at = begin_order_event(events, store, ORDER_RESTATED, slot,
                                    name_of_order(store, order), leaves_of(order), 1, 0);
    end_event(events, write_unsigned(at, special_at(store, slot)->shown_qty));
}

static inline void report_executed(Events *events, const Store *store, uint32_t slot,
                                   uint32_t quantity, uint32_t price, uint64_t match_number,
                                   int liquidity, int64_t fee)
{
    const Record *order = record_at(store, slot);
    uint8_t *at = begin_order_event(events, store, ORDER_EXECUTED, slot,
                                    name_of_order(store, order), leaves_of(order), fee ? 6 : 4, 0);
    at = write_unsigned(at, quantity);
    at = write_unsigned(at, price);
    at = write_unsigned(at, match_number);
    at = write_unsigned(at, (uint64_t)liquidity);
    end_event(events, fee ? write_signed(write_array(at, 0), fee) : at); /* no terms, then the fee */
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

/* OrderRejected for a named order. The reason needs no limit. */
static inline void report_rejected(Events *events, const Store *store, const Command *command,
                                   int reason, uint64_t found)
{
    Text owner = store->sessions[command->session]->name;
    Text symbol = store->books[command->book]->symbol;
    size_t texts = owner.size + command->name.size + command->account.size + symbol.size;
    Text memo = command->memo;
    uint8_t *at = begin_event(events, (ORDER_FIELDS + 5) * LONGEST_HEAD + texts + memo.size);
    at = write_unsigned(write_array(at, ORDER_FIELDS + 3 + (memo.size > 0)), ORDER_REJECTED);
    at = write_unsigned(write_str(write_str(at, owner), command->name), 0);
    at = write_str(write_str(at, command->account), symbol);
    const uint64_t numbers[] = {command->side,
                                command->order_type,
                                command->time_in_force,
                                command->quantity,
                                command->price,
                                0,
                                0,
                                0,
                                REJECTED,
                                0,
                                (uint64_t)reason,
                                found};
    for (size_t i = 0; i < Py_ARRAY_LENGTH(numbers); i++)
        at = write_unsigned(at, numbers[i]);
    at = write_str(at, NO_TEXT);
    end_event(events, memo.size > 0 ? write_bin(at, memo) : at);
}

/* CancelRejected for a named request. `slot` is NO_SLOT if only its final `status` is remembered. */
static inline void report_change_refused(Events *events, const Store *store, const Command *command,
                                         uint32_t slot, uint32_t status, int reason, uint64_t found)
{
    const Record *order = slot == NO_SLOT ? NULL : record_at(store, slot);
    Text account = order ? mandate_at(store, slot)->account : NO_TEXT;
    const SessionOrders *session = store->sessions[command->session];
    Text symbol = store->books[order ? order->book : command->book]->symbol;
    size_t texts = session->name.size + command->name.size + command->original.size +
                   account.size + symbol.size;
    Text memo = command->memo;
    uint8_t *at = begin_event(events, 14 * LONGEST_HEAD + texts + memo.size);
    at = write_unsigned(write_array(at, 12 + (memo.size > 0)), CANCEL_REJECTED);
    at = write_str(at, session->name);
    at = write_str(at, command->name);
    at = write_str(at, command->original);
    at = write_unsigned(at, order ? order_id_of(store, order) : 0);
    at = write_str(at, account);
    at = write_str(at, symbol);
    at = write_unsigned(at, status);
    at = write_unsigned(at,
                        command->kind == CANCEL_ORDER ? RESPONSE_TO_CANCEL : RESPONSE_TO_REPLACE);
    at = write_unsigned(at, (uint64_t)reason);
    at = write_str(write_unsigned(at, found), NO_TEXT);
    end_event(events, memo.size > 0 ? write_bin(at, memo) : at);
}
