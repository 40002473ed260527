#include "ladder.h"

#define MOVE(array, to, from, count)                                                               \
    memmove((array) + (to), (array) + (from), (count) * sizeof *(array))

static Block *insert_block(Ladder *ladder, size_t place, uint32_t floor)
{
    size_t room = ladder->room;
    RESERVE(ladder->floors, room, ladder->count + 1);
    RESERVE(ladder->blocks, ladder->room, ladder->count + 1);
    MOVE(ladder->floors, place + 1, place, ladder->count - place);
    MOVE(ladder->blocks, place + 1, place, ladder->count - place);
    ladder->count++;
    ladder->floors[place] = floor;
    return ladder->blocks[place] = allocated(calloc(1, sizeof(Block)));
}

static void remove_block(Ladder *ladder, size_t place)
{
    free(ladder->blocks[place]);
    ladder->count--;
    MOVE(ladder->floors, place, place + 1, ladder->count - place);
    MOVE(ladder->blocks, place, place + 1, ladder->count - place);
}

static void split(Ladder *ladder, size_t place)
{
    enum { KEPT = RANKS_PER_BLOCK / 2, MOVED = RANKS_PER_BLOCK - KEPT };
    Block *lower = ladder->blocks[place];
    Block *upper = insert_block(ladder, place + 1, lower->ranks[KEPT]);
    memcpy(upper->ranks, lower->ranks + KEPT, MOVED * sizeof(uint32_t));
    memcpy(upper->levels, lower->levels + KEPT, MOVED * sizeof(uint32_t));
    upper->count = MOVED;
    lower->count = KEPT;
}

static uint32_t new_level(Levels *levels, uint32_t price)
{
    uint32_t level = levels->free;
    if (level != NO_LEVEL) {
        levels->free = levels->all[level].first;
    } else {
        level = (uint32_t)++levels->used;
        RESERVE(levels->all, levels->room, levels->used + 1);
    }
    levels->all[level] = (Level){.price = price};
    return level;
}

/* The level of this rank has come or gone. */
static void note_best(Ladder *ladder, uint32_t rank)
{
    if (rank < ladder->best_rank)
        return;
    const Block *block = ladder->count ? ladder->blocks[ladder->count - 1] : NULL;
    ladder->best = block ? block->levels[block->count - 1] : NO_LEVEL;
    ladder->best_rank = block ? block->ranks[block->count - 1] : 0;
}

uint32_t ladder_at_most(const Ladder *ladder, uint32_t rank)
{
    if (ladder->count == 0)
        return NO_LEVEL;
    size_t place = block_place(ladder, rank);
    const Block *block = ladder->blocks[place];
    size_t count = count_up_to(block->ranks, block->count, rank);
    if (count > 0)
        return block->levels[count - 1];
    if (place == 0)
        return NO_LEVEL;
    block = ladder->blocks[place - 1];
    return block->levels[block->count - 1];
}

uint32_t ladder_get(Ladder *ladder, Levels *levels, bool is_buy, uint32_t price)
{
    uint32_t rank = rank_of(is_buy, price);
    if (ladder->count == 0)
        insert_block(ladder, 0, 0);
    size_t place = block_place(ladder, rank);
    Block *block = ladder->blocks[place];
    size_t at = count_up_to(block->ranks, block->count, rank);
    if (at > 0 && block->ranks[at - 1] == rank)
        return block->levels[at - 1];
    if (block->count == RANKS_PER_BLOCK) {
        split(ladder, place);
        return ladder_get(ladder, levels, is_buy, price);
    }
    MOVE(block->ranks, at + 1, at, block->count - at);
    MOVE(block->levels, at + 1, at, block->count - at);
    block->count++;
    block->ranks[at] = rank;
    block->levels[at] = new_level(levels, price);
    note_best(ladder, rank);
    return block->levels[at];
}

void ladder_remove(Ladder *ladder, Levels *levels, bool is_buy, uint32_t level)
{
    uint32_t rank = rank_of(is_buy, levels->all[level].price);
    levels->all[level].first = levels->free;
    levels->free = level;
    size_t place = block_place(ladder, rank);
    Block *block = ladder->blocks[place];
    size_t behind = count_up_to(block->ranks, block->count, rank);
    MOVE(block->ranks, behind - 1, behind, block->count - behind);
    MOVE(block->levels, behind - 1, behind, block->count - behind);
    if (--block->count == 0)
        remove_block(ladder, place);
    note_best(ladder, rank);
}

void ladder_free(Ladder *ladder)
{
    for (size_t i = 0; i < ladder->count; i++)
        free(ladder->blocks[i]);
    free(ladder->blocks);
    free(ladder->floors);
    *ladder = (Ladder){0};
}

PyObject *level_totals(const Levels *levels, uint32_t level)
{
    if (level == NO_LEVEL)
        Py_RETURN_NONE;
    const Level *found = &levels->all[level];
    return Py_BuildValue("IKI", found->price, (unsigned long long)found->quantity, found->count);
}

Totals ladder_totals(const Ladder *ladder, const Levels *levels, uint32_t worst_rank,
                     uint64_t enough)
{
    Totals totals = {0};
    for (size_t place = ladder->count; place-- > 0;) {
        const Block *block = ladder->blocks[place];
        for (size_t at = block->count; at-- > 0; totals.levels++) {
            if (block->ranks[at] < worst_rank || totals.shares >= enough)
                return totals;
            totals.shares += levels->all[block->levels[at]].quantity;
            totals.orders += levels->all[block->levels[at]].count;
        }
    }
    return totals;
}

uint32_t ladder_price_for(const Ladder *ladder, const Levels *levels, uint64_t shares, size_t depth)
{
    if (depth > 0 && ladder->best != NO_LEVEL && levels->all[ladder->best].quantity >= shares)
        return levels->all[ladder->best].price;
    for (size_t place = ladder->count; depth > 0 && place-- > 0;) {
        const Block *block = ladder->blocks[place];
        for (size_t at = block->count; depth > 0 && at-- > 0; depth--) {
            const Level *level = &levels->all[block->levels[at]];
            if (level->quantity >= shares)
                return level->price;
            shares -= level->quantity;
        }
    }
    return 0;
}
