#include "store.h"

/* So many closed entries may stay in a list, and as many as it has open ones. */
enum { SPARE = 64 };

uint32_t new_slot(Store *store)
{
    uint32_t slot = store->free_slot;
    if (slot != NO_SLOT) {
        store->free_slot = record_at(store, slot)->after;
    } else {
        slot = FIRST_SLOT + store->slots_used++;
        if (slot >> CHUNK_BITS == store->chunk_count) {
            RESERVE(store->chunks, store->chunks_room, store->chunk_count + 1);
            store->chunks[store->chunk_count++] =
                allocated(aligned_alloc(sizeof(Record), sizeof(Chunk)));
        }
    }
    *record_at(store, slot) = (Record){0};
    return slot;
}

void release(Store *store, uint32_t slot, int flags)
{
    Record *record = record_at(store, slot);
    record->flags &= (uint16_t)~flags;
    if (record->flags & IN_USE)
        return;
    if (record->flags & MATERIALIZED)
        drop_materialized(store, slot);
    drop_echo(store, slot);
    record->after = store->free_slot;
    store->free_slot = slot;
}

void set_target(Store *store, uint32_t session, uint32_t entry, uint32_t target)
{
    uint32_t *place = target_of(&store->sessions[session]->names, entry), before = *place;
    if (target == before)
        return;
    *place = target;
    if (target >= FIRST_SLOT) {
        Record *record = record_at(store, target);
        record->session = session;
        record->name = entry;
        record->flags |= NAMED;
    }
    if (before >= FIRST_SLOT)
        release(store, before, NAMED);
}

void add_open(Store *store, uint32_t session, uint32_t slot, uint64_t order_id)
{
    SessionOrders *owner = store->sessions[session];
    Record *record = record_at(store, slot);
    RESERVE(owner->open, owner->open_room, owner->open_used + 1);
    record->session = session;
    record->open_place = (uint32_t)owner->open_used;
    record->flags |= OPEN;
    owner->open[owner->open_used++] = (OpenOrder){order_id, slot};
    owner->open_count++;
}

static void drop_closed_entries(Store *store, SessionOrders *session)
{
    uint32_t kept = 0;
    for (size_t i = 0; i < session->open_used; i++) {
        OpenOrder entry = session->open[i];
        if (entry.slot != NO_SLOT) {
            record_at(store, entry.slot)->open_place = kept;
            session->open[kept++] = entry;
        }
    }
    session->open_used = kept;
}

void set_expiry(Store *store, uint32_t slot, int64_t time_ns)
{
    Record *record = record_at(store, slot);
    int64_t *known_ns = &store->chunks[slot >> CHUNK_BITS]->expire_times_ns[slot & (CHUNK - 1)];
    if (time_ns == (record->flags & EXPIRES ? *known_ns : 0))
        return;
    uint64_t order_id = order_id_at(store, slot);
    if (record->flags & EXPIRES)
        expiries_remove(&store->expiries, (Expiry){*known_ns, order_id, slot});
    record->flags &= (uint16_t)~EXPIRES;
    if (time_ns) {
        expiries_add(&store->expiries, (Expiry){ *known_ns = time_ns, order_id, slot});
        record->flags |= EXPIRES;
    }
}

void remove_open(Store *store, uint32_t slot)
{
    Record *record = record_at(store, slot);
    SessionOrders *session = store->sessions[record->session];
    if (record->flags & EXPIRES)
        set_expiry(store, slot, 0);
    session->open[record->open_place].slot = NO_SLOT;
    session->open_count--;
    release(store, slot, OPEN | COUNTED);
    if (session->open_used > 2 * session->open_count + SPARE)
        drop_closed_entries(store, session);
}

size_t open_place_of(const SessionOrders *session, uint64_t order_id)
{
    size_t low = 0, high = session->open_used;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (session->open[middle].order_id < order_id)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

uint32_t open_slot_of(const SessionOrders *session, uint64_t order_id)
{
    size_t place = open_place_of(session, order_id);
    bool is_there = place < session->open_used && session->open[place].order_id == order_id;
    return is_there ? session->open[place].slot : NO_SLOT;
}

/* From the end, because a request that comes too late is about an order that has just closed. */
uint32_t closed_slot_of(const Store *store, const SessionOrders *session, uint64_t order_id)
{
    for (size_t i = session->closed_used; i-- > session->closed_first;)
        if (order_id_at(store, session->closed[i]) == order_id)
            return session->closed[i];
    return NO_SLOT;
}

void add_closed(Store *store, uint32_t session, uint32_t slot)
{
    SessionOrders *owner = store->sessions[session];
    size_t count = owner->closed_used - owner->closed_first;
    if (owner->closed_first > count + SPARE) {
        memmove(owner->closed, owner->closed + owner->closed_first, count * sizeof *owner->closed);
        owner->closed_first = 0;
        owner->closed_used = count;
    }
    RESERVE(owner->closed, owner->closed_room, owner->closed_used + 1);
    owner->closed[owner->closed_used++] = slot;
    record_at(store, slot)->session = session;
    record_at(store, slot)->flags |= CLOSED;
}

uint32_t take_closed(SessionOrders *session)
{
    return session->closed[session->closed_first++];
}

void close_in_session(Store *store, uint32_t slot, size_t kept)
{
    bool fits = true;
    uint32_t number = record_at(store, slot)->session;
    SessionOrders *session = store->sessions[number];
    if (record_at(store, slot)->flags & OPEN)
        remove_open(store, slot);
    add_closed(store, number, slot);
    if (session->closed_used - session->closed_first <= kept)
        return;
    slot = take_closed(session);
    const Record *oldest = record_at(store, slot);
    wide status = NUMBER_OF_ORDER(oldest, oldest->status, ord_status);
    if (oldest->flags & NAMED)
        set_target(store, number, oldest->name, (uint8_t)status);
    release(store, slot, CLOSED);
    if (session->closed_used - session->closed_first > 4) { /* those that are forgotten next */
        prefetch(record_at(store, session->closed[session->closed_first + 4]));
        prefetch(target_of(&session->names,
                           record_at(store, session->closed[session->closed_first + 1])->name));
    }
}

void add_to_book(Store *store, uint32_t book, bool is_hidden, uint32_t slot, bool is_buy,
                 uint32_t price, uint32_t leaves_qty)
{
    Pool *pool = &store->books[book]->pools[is_hidden];
    Record *record = record_at(store, slot);
    record->book = (uint16_t)book;
    record->level = ladder_get(&pool->sides[is_buy], &store->levels, is_buy, price);
    record->flags |= BOOKED | (is_buy ? BOOKED_AS_BID : 0) | (is_hidden ? BOOKED_HIDDEN : 0);
    Level *level = &store->levels.all[record->level];
    record->before = level->last;
    record->after = NO_SLOT;
    if (level->last != NO_SLOT)
        record_at(store, level->last)->after = slot;
    else
        level->first = slot;
    level->last = slot;
    level->count++;
    level->quantity += leaves_qty;
    record->arrival = store->arrivals++;
    pool->count++;
}

static Pool *pool_of(const Store *store, const Record *record)
{
    return &store->books[record->book]->pools[!!(record->flags & BOOKED_HIDDEN)];
}

void remove_from_book(Store *store, uint32_t slot, uint32_t leaves_qty)
{
    Record *record = record_at(store, slot);
    Pool *pool = pool_of(store, record);
    Level *level = &store->levels.all[record->level];
    if (record->before != NO_SLOT)
        record_at(store, record->before)->after = record->after;
    else
        level->first = record->after;
    if (record->after != NO_SLOT)
        record_at(store, record->after)->before = record->before;
    else
        level->last = record->before;
    level->quantity -= leaves_qty;
    if (--level->count == 0) {
        bool is_buy = record->flags & BOOKED_AS_BID;
        ladder_remove(&pool->sides[is_buy], &store->levels, is_buy, record->level);
    }
    pool->count--;
    release(store, slot, BOOKED | BOOKED_AS_BID | BOOKED_HIDDEN);
}

uint32_t slot_behind(const Store *store, uint32_t slot)
{
    const Record *record = record_at(store, slot);
    if (record->after != NO_SLOT)
        return record->after;
    bool is_buy = record->flags & BOOKED_AS_BID;
    uint32_t level = ladder_behind(&pool_of(store, record)->sides[is_buy], is_buy,
                                   store->levels.all[record->level].price);
    return level == NO_LEVEL ? NO_SLOT : store->levels.all[level].first;
}

/* A radix sort, by the bytes in which the keys differ. */
void sort_keyed(Keyed *items, size_t count)
{
    uint64_t differing = 0;
    for (size_t i = 1; i < count; i++)
        differing |= items[i].key ^ items[0].key;
    Keyed *spare = allocated(malloc((count + 1) * sizeof *spare)), *from = items, *to = spare;
    for (int shift = 0; shift < 64; shift += 8) {
        if ((uint8_t)(differing >> shift) == 0)
            continue;
        size_t starts[UINT8_MAX + 2] = {0};
        for (size_t i = 0; i < count; i++)
            starts[(uint8_t)(from[i].key >> shift) + 1]++;
        for (int byte = 0; byte < UINT8_MAX; byte++)
            starts[byte + 1] += starts[byte];
        for (size_t i = 0; i < count; i++)
            to[starts[(uint8_t)(from[i].key >> shift)]++] = from[i];
        Keyed *sorted = to;
        to = from;
        from = sorted;
    }
    if (from != items)
        memcpy(items, from, count * sizeof *items);
    free(spare);
}

/* The levels are read side by side, first order by first order, so that the processor can fetch
 * the records of many levels at once. */
uint32_t *slots_of_pool(const Store *store, const Pool *pool)
{
    Keyed *orders = allocated(malloc((pool->count + 1) * sizeof *orders));
    size_t count = 0;
    for (int is_buy = 0; is_buy < 2; is_buy++) {
        const Ladder *ladder = &pool->sides[is_buy];
        for (size_t block = 0; block < ladder->count; block++)
            for (uint32_t i = 0; i < ladder->blocks[block]->count; i++)
                orders[count++].slot = store->levels.all[ladder->blocks[block]->levels[i]].first;
    }
    for (size_t i = 0; i < count; i++) {
        const Record *record = record_at(store, orders[i].slot);
        orders[i].key = record->arrival;
        if (record->after != NO_SLOT) {
            prefetch(record_at(store, record->after));
            orders[count++].slot = record->after;
        }
    }
    sort_keyed(orders, count);
    uint32_t *slots = allocated(malloc((count + 1) * sizeof *slots));
    for (size_t i = 0; i < count; i++)
        slots[i] = orders[i].slot;
    free(orders);
    return slots;
}

void join_set(Store *store, uint32_t book, int set, uint32_t slot)
{
    Record *record = record_at(store, slot);
    if (record->flags & IN_SPECIAL << set)
        return;
    OrderSet *members = &store->books[book]->sets[set];
    record->book = (uint16_t)book;
    record->flags |= IN_SPECIAL << set;
    *links_at(store, slot, set) = (Links){members->last, NO_SLOT};
    *(members->count++ ? &links_at(store, members->last, set)->after : &members->first) = slot;
    members->last = slot;
}

void leave_set(Store *store, int set, uint32_t slot)
{
    const Record *record = record_at(store, slot);
    if (!(record->flags & IN_SPECIAL << set))
        return;
    OrderSet *members = &store->books[record->book]->sets[set];
    Links links = *links_at(store, slot, set);
    *(links.before ? &links_at(store, links.before, set)->after : &members->first) = links.after;
    *(links.after ? &links_at(store, links.after, set)->before : &members->last) = links.before;
    members->count--;
    release(store, slot, IN_SPECIAL << set);
}

/* Nothing can divide the loop of `begin_day`, and its time is that of cache misses. So fetch the
 * record, the name and the new bucket of later orders, each a few steps after the former. */
static void fetch_names_ahead(const Store *store, const SessionOrders *owner, const Names *before,
                              size_t place)
{
    enum { STEP = 8 };
    for (size_t stage = 1; stage <= 3 && place + stage * STEP < owner->open_used; stage++) {
        uint32_t slot = owner->open[place + stage * STEP].slot;
        if (slot == NO_SLOT)
            continue;
        const Record *record = record_at(store, slot);
        if (stage == 3)
            prefetch(record);
        else if (!(record->flags & NAMED))
            continue;
        else if (stage == 2)
            prefetch(target_of(before, record->name));
        else
            names_prefetch(&owner->names, name_hash(name_of(before, record->name)));
    }
}

void begin_day(Store *store, uint32_t session)
{
    SessionOrders *owner = store->sessions[session];
    while (owner->closed_first < owner->closed_used)
        release(store, take_closed(owner), CLOSED | NAMED);
    Names before = owner->names;
    owner->names = (Names){0};
    names_expect(&owner->names, owner->open_count);
    for (size_t i = 0; i < owner->open_used; i++) {
        fetch_names_ahead(store, owner, &before, i);
        uint32_t slot = owner->open[i].slot;
        if (slot != NO_SLOT && record_at(store, slot)->flags & NAMED) {
            Text name = name_of(&before, record_at(store, slot)->name);
            set_target(store, session, names_add(&owner->names, name, name_hash(name)), slot);
        }
    }
    if (before.count > 0) {
        RESERVE(store->retired, store->retired_room, store->retired_count + 1);
        store->retired[store->retired_count++] = before;
    }
}
