/* All orders of an exchange, as records in arrays, and the places where they stand: names, open and
 * closed orders of each session, and the displayed and the hidden orders of each instrument.
 *
 * An order is compact or materialized. A compact order is its record. When Python asks for an
 * order, the record is materialized: it becomes an oms.state.order_state.Order, which has the
 * order's fields from then on, and the record keeps only the links. An order that Python has let go
 * of becomes compact again, when a command needs it or when many have gathered. An order with terms
 * that a record cannot hold (rules/terms.h) stays materialized, and so does a stop order while
 * it waits (rules/stops.c). No result depends on which orders are compact. */
#pragma once

#include "base/names.h"
#include "base/objects.h"
#include "expiries.h"
#include "ladder.h"
#include "rules/terms.h"

/* A slot is the number of a record. A name's target is a slot, or a number below FIRST_SLOT: the
 * final status of a forgotten order, or NAMES_NO_ORDER. */
enum {
    NO_SLOT = 0,
    NAMES_NO_ORDER = 0,
    FIRST_SLOT = 256,
    CHUNK_BITS = 12,
    CHUNK = 1 << CHUNK_BITS
};

enum {
    NAMED = 1,
    OPEN = 2,
    CLOSED = 4,
    BOOKED = 8,
    IN_SPECIAL = 16,
    IN_PEGS = 32,
    IN_USE = NAMED | OPEN | CLOSED | BOOKED | IN_SPECIAL | IN_PEGS, /* with none, it is freed */
    MATERIALIZED = 64,
    BOOKED_AS_BID = 128,
    BOOKED_HIDDEN = 256,
    COUNTED = 512,              /* a compact open order whose position holds what is left of it */
    WITH_TERMS = 1024,          /* a compact SpecialOrder, whose `Special` is valid */
    EXPIRES = 2048,             /* an open order that is in Store.expiries */
    WITH_ECHO = 4096,           /* a compact order that has an echo: see `echo_at` */
    OF_FURTHER_ACCOUNT = 32768, /* not of its session's own account: see `mandate_at` */
};

/* Listing.special and Listing.pegs. The flag of a member is IN_SPECIAL << set. */
enum { SPECIAL_SET, PEG_SET, SETS };

/* A record holds order ids and reference numbers as offsets from Store.base. These and arrivals
 * have 48 bits: nine years of a million orders a second. */
#define HIGHEST_OFFSET (((uint64_t)1 << 48) - 1)

/* One line of the processor's cache. `arrival` rises with each order that comes to rest. */
typedef struct {
    uint64_t id_offset : 48, book : 16;
    uint64_t reference_offset : 48, group_id : 16;
    uint64_t arrival : 48, order_type : 8, time_in_force : 8;
    uint32_t price, quantity;
    union {
        uint32_t cum_qty;
        uint32_t materialized_place; /* in Store.materialized */
    };
    uint32_t session, name, open_place;
    uint32_t level, before, after; /* `after` also links free records */
    uint8_t side, status;
    uint16_t flags;
} Record;

static_assert(sizeof(Record) == 64, "a record is a cache line");

/* The further fields of a SpecialOrder. A limit order is held at its price. */
typedef struct {
    Terms terms;
    uint32_t limit, shown_qty, held_price;
    bool is_triggered;
} Special;

typedef struct {
    uint32_t before, after;
} Links;

/* An account, as one session trades for it. */
typedef struct {
    PyObject *object; /* the Mandate, which is the Session for its own account */
    PyObject *keeper;
    Text account;
} Mandate;

/* A plain order that has not traded touches only its record, so the rest takes no memory. */
typedef struct {
    Record records[CHUNK];
    uint64_t cum_values[CHUNK]; /* valid if cum_qty is not 0 */
    Special specials[CHUNK];
    Links links[CHUNK][SETS];
    int64_t expire_times_ns[CHUNK]; /* valid with EXPIRES, also for a materialized order */
    const Mandate *mandates[CHUNK]; /* valid with OF_FURTHER_ACCOUNT */
    PyObject *echoes[CHUNK];        /* bytes, valid with WITH_ECHO */
} Chunk;

typedef struct __attribute__((packed)) {
    uint64_t order_id;
    uint32_t slot; /* NO_SLOT once the order is closed */
} OpenOrder;

typedef struct {
    PyObject *object; /* the Session; NULL after `remove_session` */
    PyObject *keeper;
    Text name;
    Mandate own;
    Mandate **further;
    size_t further_room;
    Names accounts; /* their targets are places in `further` */
    Names names;
    OpenOrder *open; /* by rising order_id */
    size_t open_used, open_room, open_count;
    uint32_t *closed; /* from closed_first to closed_used, the oldest first */
    size_t closed_first, closed_used, closed_room;
} SessionOrders;

typedef struct {
    Ladder sides[2]; /* by is_buy */
    size_t count;
} Pool;

typedef struct {
    uint32_t first, last, count;
} OrderSet;

typedef struct {
    PyObject *object; /* the Listing */
    PyObject *keeper;
    Text symbol;
    uint32_t number; /* its place in Store.books */
    OrderSet sets[SETS];
    Pool pools[2]; /* by is_hidden */
} Book;

typedef struct {
    PyObject *order;
    uint32_t slot;
} Materialized;

typedef struct {
    PyObject_HEAD
    Chunk **chunks;
    size_t chunk_count, chunks_room;
    uint32_t slots_used, free_slot;
    Levels levels;
    Expiries expiries;
    uint64_t arrivals;
    uint64_t base; /* ExchangeState.number_base */
    SessionOrders **sessions;
    size_t sessions_room;
    Book **books;
    size_t books_room;
    Names session_names, symbols; /* their targets are places in `sessions` and `books` */
    Materialized *materialized;
    size_t materialized_count, materialized_room, compact_at;
    Names *retired; /* of days that are over, to be freed bit by bit */
    size_t retired_count, retired_room;
} Store;

extern PyTypeObject StoreType;

static inline Record *record_at(const Store *store, uint32_t slot)
{
    return &store->chunks[slot >> CHUNK_BITS]->records[slot & (CHUNK - 1)];
}

static inline uint64_t *cum_value_place(const Store *store, uint32_t slot)
{
    return &store->chunks[slot >> CHUNK_BITS]->cum_values[slot & (CHUNK - 1)];
}

static inline uint64_t cum_value_at(const Store *store, uint32_t slot)
{
    return record_at(store, slot)->cum_qty ? *cum_value_place(store, slot) : 0;
}

static inline Special *special_place(const Store *store, uint32_t slot)
{
    return &store->chunks[slot >> CHUNK_BITS]->specials[slot & (CHUNK - 1)];
}

/* All zeros for a plain order. The order is compact. */
static inline const Special *special_at(const Store *store, uint32_t slot)
{
    static const Special plain;
    return record_at(store, slot)->flags & WITH_TERMS ? special_place(store, slot) : &plain;
}

static inline Links *links_at(const Store *store, uint32_t slot, int set)
{
    return &store->chunks[slot >> CHUNK_BITS]->links[slot & (CHUNK - 1)][set];
}

static inline PyObject **echo_place(const Store *store, uint32_t slot)
{
    return &store->chunks[slot >> CHUNK_BITS]->echoes[slot & (CHUNK - 1)];
}

/* Order.echo, for a compact order. */
static inline Text echo_at(const Store *store, uint32_t slot)
{
    bool has_echo = record_at(store, slot)->flags & WITH_ECHO;
    return has_echo ? text_of_bytes(*echo_place(store, slot)) : NO_TEXT;
}

static inline void drop_echo(Store *store, uint32_t slot)
{
    Record *order = record_at(store, slot);
    if (order->flags & WITH_ECHO)
        Py_DECREF(*echo_place(store, slot));
    order->flags &= (uint16_t)~WITH_ECHO;
}

/* It takes the reference to `echo`, which is bytes and not empty. */
static inline void set_echo(Store *store, uint32_t slot, PyObject *echo)
{
    drop_echo(store, slot);
    *echo_place(store, slot) = echo;
    record_at(store, slot)->flags |= WITH_ECHO;
}

/* The mandate of a compact order. */
static inline const Mandate *mandate_at(const Store *store, uint32_t slot)
{
    const Record *order = record_at(store, slot);
    return order->flags & OF_FURTHER_ACCOUNT
               ? store->chunks[slot >> CHUNK_BITS]->mandates[slot & (CHUNK - 1)]
               : &store->sessions[order->session]->own;
}

/* The record has its session already. */
static inline void set_mandate(Store *store, uint32_t slot, const Mandate *mandate)
{
    Record *order = record_at(store, slot);
    if (mandate != &store->sessions[order->session]->own) {
        order->flags |= OF_FURTHER_ACCOUNT;
        store->chunks[slot >> CHUNK_BITS]->mandates[slot & (CHUNK - 1)] = mandate;
    }
}

/* The mandate of a session for an account ("": its own); NULL if it never had one. */
static inline const Mandate *mandate_named(const SessionOrders *session, Text account)
{
    if (account.size == 0 || texts_equal(account, session->own.account))
        return &session->own;
    uint32_t entry = names_find(&session->accounts, account, name_hash(account));
    return entry == NO_ENTRY ? NULL : session->further[*target_of(&session->accounts, entry)];
}

/* The Account of a mandate, and its SessionGuard or NULL. Both are borrowed. */
static inline PyObject *account_of(const Mandate *mandate)
{
    return FIELD(mandate->object, Mandate, account);
}

static inline PyObject *guard_of(const Mandate *mandate)
{
    PyObject *guard = FIELD(mandate->object, Mandate, guard);
    return guard == Py_None ? NULL : guard;
}

/* The two numbers of a compact order. */
static inline uint64_t order_id_of(const Store *store, const Record *order)
{
    return store->base + order->id_offset;
}

static inline uint64_t reference_of(const Store *store, const Record *order)
{
    return store->base + order->reference_offset;
}

static inline uint32_t leaves_of(const Record *order)
{
    return order->quantity - order->cum_qty;
}

/* limit_of */
static inline uint32_t limit_at(const Store *store, uint32_t slot)
{
    const Record *order = record_at(store, slot);
    return order->order_type == PEGGED ? special_place(store, slot)->limit : order->price;
}

/* The price at which the position of a compact open order holds it. */
static inline uint32_t held_price_of(const Store *store, uint32_t slot)
{
    const Record *order = record_at(store, slot);
    return order->order_type == LIMIT ? order->price : special_place(store, slot)->held_price;
}

/* SpecialOrder.is_waiting_stop, for a compact order. */
static inline bool is_waiting_stop(const Store *store, uint32_t slot)
{
    return is_stop(record_at(store, slot)->order_type) && !special_at(store, slot)->is_triggered;
}

/* oms.compiled.trades_plainly, for a compact order. */
static inline bool trades_plainly(const Store *store, uint32_t slot)
{
    return !are_lasting(&special_at(store, slot)->terms);
}

/* The price of the best level of a side, 0 if it is empty. */
static inline uint32_t best_price_of(const Pool *pool, bool is_buy)
{
    const Ladder *ladder = &pool->sides[is_buy];
    return ladder->best == NO_LEVEL ? 0 : rank_of(is_buy, ladder->best_rank);
}

/* Borrowed. */
static inline PyObject *materialized_order(const Store *store, const Record *record)
{
    return store->materialized[record->materialized_place].order;
}

/* A field of an order, compact or not. `compact` is its value in a record. */
#define NUMBER_OF_ORDER(record, compact, name)                                                     \
    ((record)->flags & MATERIALIZED ? NUMBER(materialized_order(store, record), Order, name)       \
                                    : (compact))

static inline uint64_t order_id_at(const Store *store, uint32_t slot)
{
    bool fits = true;
    const Record *record = record_at(store, slot);
    return (uint64_t)NUMBER_OF_ORDER(record, order_id_of(store, record), order_id);
}

/* --- store.c: records and their places -------------------------------------------------------- */

/* A record of zeros. Records never move. */
uint32_t new_slot(Store *store);

/* Clear flags of a record, and free it if it stands nowhere any more. */
void release(Store *store, uint32_t slot, int flags);

/* Give a name another target. An order that gets a name has none. */
void set_target(Store *store, uint32_t session, uint32_t entry, uint32_t target);

/* `order_id` is above those of all orders that the session has opened. */
void add_open(Store *store, uint32_t session, uint32_t slot, uint64_t order_id);
void remove_open(Store *store, uint32_t slot);

/* Expiries.remember for an open order, and Expiries.discard with the time 0. */
void set_expiry(Store *store, uint32_t slot, int64_t time_ns);

/* The open order of a session that has this order_id, and the closed one; or NO_SLOT. */
uint32_t open_slot_of(const SessionOrders *session, uint64_t order_id);
uint32_t closed_slot_of(const Store *store, const SessionOrders *session, uint64_t order_id);

/* The place of the first entry of `open` with this order_id or a higher one. */
size_t open_place_of(const SessionOrders *session, uint64_t order_id);

void add_closed(Store *store, uint32_t session, uint32_t slot);

/* Take the oldest closed order off the list. The caller releases CLOSED. */
uint32_t take_closed(SessionOrders *session);

/* Session.close, also for a named order that was never open. It remembers `kept` closed orders. */
void close_in_session(Store *store, uint32_t slot, size_t kept);

/* Put an order last in the level of its price. */
void add_to_book(Store *store, uint32_t book, bool is_hidden, uint32_t slot, bool is_buy,
                 uint32_t price, uint32_t leaves_qty);
void remove_from_book(Store *store, uint32_t slot, uint32_t leaves_qty);

/* The first order of a side of a pool, and the one that trades after another; or NO_SLOT. */
static inline uint32_t first_of_side(const Store *store, const Pool *pool, bool is_buy)
{
    uint32_t level = pool->sides[is_buy].best;
    return level == NO_LEVEL ? NO_SLOT : store->levels.all[level].first;
}
uint32_t slot_behind(const Store *store, uint32_t slot);

/* The slots of a pool in the order of their arrival. The caller frees them. */
uint32_t *slots_of_pool(const Store *store, const Pool *pool);

typedef struct __attribute__((packed)) {
    uint64_t key;
    uint32_t slot;
} Keyed;

/* Sort by rising key, in O(count). */
void sort_keyed(Keyed *items, size_t count);

/* Neither does anything if the order is a member already, or is none. */
void join_set(Store *store, uint32_t book, int set, uint32_t slot);
void leave_set(Store *store, int set, uint32_t slot);

/* Session.begin_day: only open orders keep their names, and closed ones are forgotten. */
void begin_day(Store *store, uint32_t session);

/* --- materialize.c: between records and Python objects
 * ----------------------------------------------- */

/* The Order of a record, as a new reference. */
PyObject *materialize(Store *store, uint32_t slot);

/* The slot of an Order, NO_SLOT if it has none. */
uint32_t find_slot(const Store *store, PyObject *order);

/* The same, with a new record if it has none. The caller gives that a place at once. */
uint32_t slot_for(Store *store, PyObject *order);

/* The mandate for the account of an Order; NULL if the session has none. */
const Mandate *mandate_of_order(const SessionOrders *session, PyObject *order);

/* Let go of the Order of a record. */
void drop_materialized(Store *store, uint32_t slot);

/* False: a record cannot hold the order, or Python still holds it. */
bool make_compact(Store *store, uint32_t slot);

/* A further record with the fields of an Order that is in its turn; NO_SLOT if none can hold them.
 * It stands nowhere, and the caller releases it. */
uint32_t copy_to_record(Store *store, PyObject *order);

void compact_all(Store *store);

static inline bool is_compact(Store *store, uint32_t slot)
{
    return !(record_at(store, slot)->flags & MATERIALIZED) || make_compact(store, slot);
}

/* --- rules/batch.c
 * ---------------------------------------------------------------------------------- */

PyObject *store_apply(Store *store, PyObject *args);
PyObject *store_sweep(Store *store, PyObject *args);
