/* The open orders that have an expire time, in the order in which they expire:
 * oms/state/expiries.py is the reference.
 *
 * They stand in sorted blocks, so an order that comes or goes moves a part of one block. */
#pragma once

#include "base/common.h"

typedef struct {
    int64_t time_ns;
    uint64_t order_id;
    uint32_t slot;
} Expiry;

enum { EXPIRIES_PER_BLOCK = 64 };

typedef struct {
    size_t count;
    Expiry items[EXPIRIES_PER_BLOCK];
} ExpiryBlock;

/* All zeros is an empty index. No block is empty. */
typedef struct {
    ExpiryBlock **blocks;
    size_t block_count, blocks_room;
    size_t count;
} Expiries;

void expiries_add(Expiries *expiries, Expiry expiry);

/* The index has an entry with this time and order_id. */
void expiries_remove(Expiries *expiries, Expiry expiry);

/* The first entry behind a time and an order_id, or NULL. */
const Expiry *expiry_behind(const Expiries *expiries, Expiry expiry);

void expiries_free(Expiries *expiries);
