/* The price levels of one side of a book, sorted.
 *
 * A rank says how good a price is: the highest rank is the best price on either side. Ranks stand
 * in blocks, and a directory has the lowest possible rank of each block. A level that comes or goes
 * moves a part of one block, however many levels there are. */
#pragma once

#include "base/common.h"

enum { NO_LEVEL = 0, RANKS_PER_BLOCK = 31 };

typedef struct {
    uint64_t quantity;
    uint32_t price, count;
    uint32_t first, last; /* orders, for an owner that links them */
} Level;

/* The levels of all ladders of an owner, by number. Free ones are linked by `first`. */
typedef struct {
    Level *all;
    size_t used, room;
    uint32_t free;
} Levels;

typedef struct {
    uint32_t count;
    uint32_t ranks[RANKS_PER_BLOCK]; /* rising */
    uint32_t levels[RANKS_PER_BLOCK];
} Block;

/* All zeros is an empty ladder. No block is empty. */
typedef struct {
    uint32_t *floors;
    Block **blocks;
    size_t count, room;
    uint32_t best, best_rank; /* the last level and its rank: every new order asks for them */
} Ladder;

static inline uint32_t rank_of(bool is_buy, uint32_t price)
{
    return is_buy ? price : ~price;
}

/* Whether the best level is within the limit of an order of the other side. */
static inline bool ladder_is_within(const Ladder *ladder, bool is_buy, uint32_t limit)
{
    return ladder->best != NO_LEVEL && ladder->best_rank >= rank_of(is_buy, limit);
}

/* How many of the rising `values` are at most `value`. No branch depends on the data. */
static inline size_t count_up_to(const uint32_t *values, size_t count, uint32_t value)
{
    const uint32_t *from = values;
    for (; count > 1; count -= count / 2)
        from += from[count / 2] <= value ? count / 2 : 0;
    return (size_t)(from - values) + (count == 1 && *from <= value);
}

/* The place of the block in which a rank belongs. The ladder is not empty. */
static inline size_t block_place(const Ladder *ladder, uint32_t rank)
{
    return count_up_to(ladder->floors + 1, ladder->count - 1, rank);
}

/* The level with the highest rank that is at most `rank`, or NO_LEVEL. */
uint32_t ladder_at_most(const Ladder *ladder, uint32_t rank);

/* The next worse level behind a price, which need not have a level, or NO_LEVEL. */
static inline uint32_t ladder_behind(const Ladder *ladder, bool is_buy, uint32_t price)
{
    uint32_t rank = rank_of(is_buy, price);
    return rank ? ladder_at_most(ladder, rank - 1) : NO_LEVEL;
}

typedef struct {
    uint64_t shares;
    size_t orders, levels;
} Totals;

/* Add up the best levels down to a rank, until they have `enough` shares. */
Totals ladder_totals(const Ladder *ladder, const Levels *levels, uint32_t worst_rank,
                     uint64_t enough);

/* The best price up to which the first `depth` levels have so many shares, or 0. */
uint32_t ladder_price_for(const Ladder *ladder, const Levels *levels, uint64_t shares,
                          size_t depth);

/* The level of a price; an empty one is made if there is none. `levels->all` may move. */
uint32_t ladder_get(Ladder *ladder, Levels *levels, bool is_buy, uint32_t price);

void ladder_remove(Ladder *ladder, Levels *levels, bool is_buy, uint32_t level);

void ladder_free(Ladder *ladder);

/* (price, quantity, number of orders), or None for NO_LEVEL. */
PyObject *level_totals(const Levels *levels, uint32_t level);
