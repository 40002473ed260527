/* Messages as MoldUDP64 and BinaryFILE frame them: each behind a length of two bytes. Python sees a
 * sequence of bytes objects, but a message becomes one only when it is read. */
#pragma once

#include "base/common.h"

enum { BLOCK_HEAD = 2 };

typedef struct {
    PyObject_HEAD
    uint8_t *bytes;
    size_t size, room;
    size_t *ends; /* where each block ends in `bytes` */
    size_t count, ends_room;
} Blocks;

extern PyTypeObject BlocksType;

/* Where to write the next message, of `most` bytes at most. */
static inline uint8_t *begin_block(Blocks *blocks, size_t most)
{
    RESERVE(blocks->bytes, blocks->room, blocks->size + BLOCK_HEAD + most);
    RESERVE(blocks->ends, blocks->ends_room, blocks->count + 1);
    return blocks->bytes + blocks->size + BLOCK_HEAD;
}

static inline void end_block(Blocks *blocks, const uint8_t *end)
{
    size_t size = (size_t)(end - blocks->bytes);
    store_big(blocks->bytes + blocks->size, size - blocks->size - BLOCK_HEAD, BLOCK_HEAD);
    blocks->ends[blocks->count++] = blocks->size = size;
}

/* Where a block starts; the end of the last one for `count`. */
static inline size_t start_of_block(const Blocks *blocks, size_t place)
{
    return place ? blocks->ends[place - 1] : 0;
}

static inline Text message_of(const Blocks *blocks, size_t place)
{
    size_t start = start_of_block(blocks, place) + BLOCK_HEAD;
    return (Text){blocks->bytes + start, blocks->ends[place] - start};
}

Blocks *new_blocks(void);
