/* The names and orders of a snapshot, written from records and loaded into records.
 * oms/state/snapshots/order_parts.py and oms/state/name_parts.py describe the bytes and are the
 * reference.
 *
 * A function that returns NULL or false has set an exception. After a failed load, the store is
 * only fit to be freed. */
#pragma once

#include "store.h"

/* The target of a name in a snapshot if it stands for an order. */
enum { AN_ORDER = 1 };

static inline uint8_t target_byte(uint32_t target)
{
    return (uint8_t)(target < FIRST_SLOT ? target : AN_ORDER);
}

/* (names, targets, the entry behind them) of at most `most` names from an entry on. */
PyObject *pack_names(const Names *names, size_t entry, size_t most);
bool load_names(Names *names, Text packed, Text targets);

/* A list of bytes with `per_part` rows each. `pack_order` packs an order that is an object. */
PyObject *pack_orders(Store *store, const uint32_t *slots, size_t count, size_t per_part,
                      PyObject *pack_order);

/* Where the orders of a part go: to a pool, or to the closed orders of a session. */
typedef struct {
    bool is_closed, is_hidden;
    uint32_t number; /* of the session or the book */
    uint64_t last_reference;
    PyObject *load_order; /* gets each row that is wrong, or that a record cannot hold */
} Destination;

/* Returns the number of rows. The orders are not open before `open_loaded`. */
PyObject *load_orders(Store *store, Text packed, const Destination *to);

/* Open all orders that are not closed, and sort the lists that the rows do not give in order. */
bool open_loaded(Store *store);
