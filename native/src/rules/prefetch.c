/* Fetch the memory that the next commands will need. Nothing here changes a result. */
#include "accounts.h"
#include "commands.h"
#include "margin.h"

/* Each step reads what the one before it has fetched, for all commands. */
enum { STEPS = 4, SUBJECT_STEPS = 5 };

/* Index of names, entry of the name, record, then its level and neighbours. `found` is the entry,
 * then the slot. */
static void prefetch_original(const Store *store, const Command *command, int step, uint32_t *found)
{
    const SessionOrders *session = store->sessions[command->session];
    if (step == 0 && is_by_id(command)) {
        *found = open_slot_of(session, command->id);
        return;
    }
    if (step == 0) {
        *found = names_guess(&session->names, command->original_hash);
        if (*found != NO_ENTRY)
            prefetch(target_of(&session->names, *found));
        return;
    }
    if (step == 1 && *found != NO_ENTRY && !is_by_id(command))
        *found = *target_of(&session->names, *found);
    if (*found < FIRST_SLOT)
        return;
    const Record *record = record_at(store, *found);
    if (step == 1) {
        prefetch(record);
    } else if (step == 2 && (record->flags & (OPEN | BOOKED)) == (OPEN | BOOKED)) {
        prefetch(&store->levels.all[record->level]);
        prefetch(&session->open[record->open_place]);
        prefetch(record_at(store, record->before));
        prefetch(record_at(store, record->after));
    }
}

/* Block of the ladder, level, then the last order of the level. */
static void prefetch_price(const Store *store, const Command *command, int step, uint32_t *found)
{
    if (command->book == NO_BOOK)
        return;
    bool is_buy = command->side == BUY;
    const Ladder *ladder = &store->books[command->book]->pools[false].sides[is_buy];
    uint32_t rank = rank_of(is_buy, (uint32_t)command->price);
    if (ladder->count == 0)
        return;
    if (step == 0) {
        *found = (uint32_t)block_place(ladder, rank);
        prefetch(&ladder->blocks[*found]);
    } else if (step == 1) {
        for (size_t at = 0; at < sizeof(Block); at += 64)
            prefetch((const char *)ladder->blocks[*found] + at);
    } else if (step == 2) {
        const Block *block = ladder->blocks[*found];
        size_t count = count_up_to(block->ranks, block->count, rank);
        *found = block->levels[count ? count - 1 : 0];
        prefetch(&store->levels.all[*found]);
    } else {
        prefetch(record_at(store, store->levels.all[*found].last));
    }
}

/* The instrument and the position of a command, as far as they are known. */
typedef struct {
    const Book *book;
    bool is_buy;
    const Mandate *mandate;
    PyObject *position;
} Subject;

/* `slot` is that of the order which the command names, if it names one. */
static Subject subject_of(const Store *store, const Command *command, uint32_t slot)
{
    if (command->kind == FOR_PYTHON || (!has_original(command) && command->book == NO_BOOK))
        return (Subject){0};
    if (!has_original(command))
        return (Subject){store->books[command->book], command->side == BUY, command->mandate,
                         NULL};
    const Record *order = slot >= FIRST_SLOT ? record_at(store, slot) : NULL;
    if (order == NULL || !(order->flags & BOOKED))
        return (Subject){0};
    return (Subject){store->books[order->book], order->flags & BOOKED_AS_BID,
                     mandate_at(store, slot), NULL};
}

/* What `read_market` and `settle_special` read in an instrument that is not plain. */
static void prefetch_special(PyObject *listing, int step)
{
    PyObject *protection = FIELD(listing, Listing, protection);
    PyObject *books = FIELD(listing, Listing, books),
             *pegged_to = FIELD(listing, Listing, pegged_to);
    PyObject **with_minimum = &FIELD(FIELD(listing, Listing, minimum_quantity), OrderSet, _orders);
    PyObject **collected = &FIELD(FIELD(listing, Listing, collected), OrderPool, _orders);
    if (step == 1) {
        prefetch(&FIELD(books, InstrumentBooks, groups));
        prefetch(with_minimum);
        prefetch(collected);
        prefetch(pegged_to);
        prefetch(FIELD(listing, Listing, band_high));
        prefetch(FIELD(listing, Listing, band_low));
        if (protection != Py_None) {
            prefetch(&FIELD(protection, PriceProtection, luld_bps));
            prefetch(&FIELD(protection, PriceProtection, _first_row_leaves_ns));
        }
        return;
    }
    prefetch(&FIELD(FIELD(books, InstrumentBooks, groups), SelfTradeGroups, is_known));
    prefetch(&((PyDictObject *)*with_minimum)->ma_used);
    prefetch(&((PyDictObject *)*collected)->ma_used);
    for (int i = 0; pegged_to != Py_None && i < 2; i++)
        prefetch(PyTuple_GET_ITEM(pegged_to, i));
    if (protection != Py_None) {
        prefetch(FIELD(protection, PriceProtection, luld_bps));
        prefetch(FIELD(protection, PriceProtection, _first_row_leaves_ns));
    }
}

/* The listing, then its numbers and the position, then the numbers of that. Each Python integer is
 * an object in a cache line of its own. */
static void prefetch_subject(int step, Subject *subject)
{
    PyObject *listing = subject->book->object, *position = subject->position;
    if ((step == 1 || step == 2) && !IS_TRUE(listing, Listing, is_plain))
        prefetch_special(listing, step);
    if (step == 0) {
        for (Py_ssize_t at = 0; at < layout.Listing->tp_basicsize + 56; at += 64)
            prefetch((const char *)listing + at);
        for (size_t at = 64; at < sizeof(Book) + 56; at += 64)
            prefetch((const char *)subject->book + at);
    } else if (step == 1) {
        prefetch(subject->is_buy ? FIELD(listing, Listing, band_high)
                                 : FIELD(listing, Listing, band_low));
        prefetch(FIELD(listing, Listing, max_quantity));
        prefetch(FIELD(listing, Listing, symbol));
    } else if (step == 2) {
        PyObject *guard = guard_of(subject->mandate);
        position = guard ? position_of(guard, FIELD(listing, Listing, symbol)) : NULL;
        if ((subject->position = position) != NULL) {
            for (Py_ssize_t at = 0; at < layout.Position->tp_basicsize + 56; at += 64)
                prefetch((const char *)position + at);
        }
    } else if (position && step == 3) {
        prefetch(FIELD(position, Position, quantity));
        prefetch(subject->is_buy ? FIELD(position, Position, open_buy)
                                 : FIELD(position, Position, open_sell));
        prefetch(subject->is_buy ? FIELD(position, Position, open_buy_value)
                                 : FIELD(position, Position, open_sell_value));
        prefetch_margin(position);
    } else if (position) {
        prefetch_margin_further(position);
    }
}

void prefetch_for(const Store *store, const Command *commands, size_t count)
{
    uint32_t found[count];
    Subject subjects[count];
    for (int step = 0; step < STEPS; step++) {
        for (size_t i = 0; i < count; i++) {
            if (commands[i].kind != FOR_PYTHON)
                (has_original(&commands[i]) ? prefetch_original
                                            : prefetch_price)(store, &commands[i], step, &found[i]);
        }
    }
    for (int step = 0; step < SUBJECT_STEPS; step++) {
        for (size_t i = 0; i < count; i++) {
            if (step == 0)
                subjects[i] = subject_of(store, &commands[i], found[i]);
            if (subjects[i].book)
                prefetch_subject(step, &subjects[i]);
        }
    }
}
