#include "expiries.h"

static bool is_before(const Expiry *one, const Expiry *other)
{
    return one->time_ns != other->time_ns ? one->time_ns < other->time_ns
                                          : one->order_id < other->order_id;
}

/* The last block that does not start behind an expiry, or else the first. There is a block. */
static size_t block_for(const Expiries *expiries, const Expiry *expiry)
{
    size_t low = 1, high = expiries->block_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (is_before(expiry, expiries->blocks[middle]->items))
            high = middle;
        else
            low = middle + 1;
    }
    return low - 1;
}

/* The number of a block's entries that are not behind an expiry. */
static size_t count_through(const ExpiryBlock *block, const Expiry *expiry)
{
    size_t low = 0, high = block->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (is_before(expiry, &block->items[middle]))
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

static ExpiryBlock *insert_block(Expiries *expiries, size_t place)
{
    RESERVE(expiries->blocks, expiries->blocks_room, expiries->block_count + 1);
    ExpiryBlock **at = expiries->blocks + place;
    memmove(at + 1, at, (expiries->block_count++ - place) * sizeof *at);
    *at = allocated(malloc(sizeof **at));
    (*at)->count = 0;
    return *at;
}

static void remove_block(Expiries *expiries, size_t place)
{
    ExpiryBlock **at = expiries->blocks + place;
    free(*at);
    memmove(at, at + 1, (--expiries->block_count - place) * sizeof *at);
}

/* Move the last entries of one block to the end of another. */
static void move_last(ExpiryBlock *from, ExpiryBlock *to, size_t count)
{
    from->count -= count;
    memcpy(to->items + to->count, from->items + from->count, count * sizeof(Expiry));
    to->count += count;
}

void expiries_add(Expiries *expiries, Expiry expiry)
{
    if (expiries->block_count == 0)
        insert_block(expiries, 0);
    size_t place = block_for(expiries, &expiry);
    ExpiryBlock *block = expiries->blocks[place];
    size_t at = count_through(block, &expiry);
    memmove(block->items + at + 1, block->items + at, (block->count++ - at) * sizeof expiry);
    block->items[at] = expiry;
    expiries->count++;
    if (block->count == EXPIRIES_PER_BLOCK)
        move_last(block, insert_block(expiries, place + 1), EXPIRIES_PER_BLOCK / 2);
}

void expiries_remove(Expiries *expiries, Expiry expiry)
{
    size_t place = block_for(expiries, &expiry);
    ExpiryBlock *block = expiries->blocks[place];
    size_t behind = count_through(block, &expiry);
    assert(behind > 0 && block->items[behind - 1].order_id == expiry.order_id);
    memmove(block->items + behind - 1, block->items + behind,
            (block->count-- - behind) * sizeof expiry);
    expiries->count--;
    /* Most orders end before they expire, which would leave many blocks with a few entries. */
    if (place > 0 && expiries->blocks[place - 1]->count + block->count <= EXPIRIES_PER_BLOCK / 2)
        move_last(block, expiries->blocks[place - 1], block->count);
    if (block->count == 0)
        remove_block(expiries, place);
}

const Expiry *expiry_behind(const Expiries *expiries, Expiry expiry)
{
    if (expiries->block_count == 0)
        return NULL;
    size_t place = block_for(expiries, &expiry);
    const ExpiryBlock *block = expiries->blocks[place];
    size_t at = count_through(block, &expiry);
    if (at < block->count)
        return &block->items[at];
    return place + 1 < expiries->block_count ? expiries->blocks[place + 1]->items : NULL;
}

void expiries_free(Expiries *expiries)
{
    for (size_t i = 0; i < expiries->block_count; i++)
        free(expiries->blocks[i]);
    free(expiries->blocks);
}
