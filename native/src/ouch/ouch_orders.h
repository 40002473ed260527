/* The tails of a session's live OUCH orders, by name: the dict of gateway.ouch.outbound.Outbound
 * without a Python object for each order. */
#pragma once

#include "base/names.h"

typedef struct {
    uint32_t name_size, tail_size;
    uint8_t bytes[]; /* the name, then the tail */
} LiveOrder;

typedef struct {
    uint64_t hash;
    LiveOrder *order; /* NULL: the place is free */
} LivePlace;

typedef struct {
    PyObject_HEAD
    LivePlace *places; /* a power of two, with linear probing */
    size_t mask, count;
} OuchOrders;

extern PyTypeObject OuchOrdersType;

static inline Text tail_of(const LiveOrder *order)
{
    return (Text){order->bytes + order->name_size, order->tail_size};
}

/* The place of a live order, valid until the next change; else NULL. */
LivePlace *find_live(const OuchOrders *orders, Text name);

/* Add an order, or replace its tail. */
void set_live(OuchOrders *orders, Text name, Text tail);

void remove_live(OuchOrders *orders, LivePlace *place);
