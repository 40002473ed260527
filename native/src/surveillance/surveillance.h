/* The books and counts of surveillance, from packed events. posttrade/surveillance/monitor.py is
 * the reference.
 *
 * The core changes the Python objects of the monitor's Memory, which are the only copy of that
 * state. So the rules and the checkpoints are the same with and without it, and Python can take any
 * single event. A function that returns false has left its event to Python.
 *
 *   surveillance.c  the loop, the fields of events, calls of Python
 *   fetch.c         brings the objects of the next events into the processor's cache
 *   books.c         the displayed books
 *   orders.c        entries, cancels and replaces
 *   trades.c        executions, and who trades with whom
 *   screens.c       whether a rule needs to be asked
 *   cuts.c          the passes over a table that has reached its limit
 *   replay.c        the recent past of a book, for an alert
 */
#pragma once

#include "base/objects.h"
#include "base/wire.h"
#include "codecs/events.h"

// clang-format off
#define WATCH_CLASSES(X)                                                                           \
    X(Memory) X(Instrument) X(Book) X(Activity) X(Placed) X(Fill) X(Pair) X(Washes) X(Trade)       \
    X(Purse) X(Parameters) X(Layering) X(Spoofing) X(WashTrades) X(FrontRunning) X(QuoteStuffing)  \
    X(OneSidedLosses) X(Ramping) X(Bait)

#define WATCH_SLOTS(X)                                                                             \
    X(Memory, baits) X(Memory, books) X(Memory, busy) X(Memory, called) X(Memory, cases)           \
    X(Memory, clients) X(Memory, desks) X(Memory, displayed) X(Memory, event_seq)                  \
    X(Memory, evicted) X(Memory, feints) X(Memory, firms) X(Memory, first_side)                    \
    X(Memory, incoming) X(Memory, instruments) X(Memory, orders) X(Memory, pairs)                  \
    X(Memory, purses) X(Memory, second) X(Memory, time_ns) X(Memory, traded_ns)                    \
    X(Memory, uncut_events)                                                                        \
    X(Instrument, activities) X(Instrument, book) X(Instrument, bounces)                           \
    X(Instrument, continuous_volume) X(Instrument, day_start_ns) X(Instrument, is_trading)         \
    X(Instrument, last_change) X(Instrument, last_price) X(Instrument, messages)                   \
    X(Instrument, positions) X(Instrument, sizes) X(Instrument, symbol) X(Instrument, traded_ns)   \
    X(Instrument, volume) X(Instrument, tick_size)                                                 \
    X(Book, journal) X(Book, keys) X(Book, shares)                                                 \
    X(Activity, canceled) X(Activity, executions) X(Activity, fills) X(Activity, first_seq)        \
    X(Activity, fleeting) X(Activity, made) X(Activity, messages) X(Activity, party)               \
    X(Activity, pulled) X(Activity, removed) X(Activity, resting) X(Activity, second)              \
    X(Activity, shown) X(Activity, since_seq) X(Activity, symbol) X(Activity, taken)               \
    X(Activity, traded) X(Activity, withdrawn)                                                     \
    X(Placed, account) X(Placed, activity) X(Placed, event_seq) X(Placed, executed)                \
    X(Placed, improves) X(Placed, is_buy) X(Placed, is_own) X(Placed, order_id) X(Placed, price)   \
    X(Placed, pull) X(Placed, pulled) X(Placed, shown) X(Placed, size) X(Placed, time_ns)          \
    X(Fill, account) X(Fill, event_seq) X(Fill, is_buy) X(Fill, is_own) X(Fill, is_taker)          \
    X(Fill, order_id) X(Fill, placed) X(Fill, price_before) X(Fill, quantity) X(Fill, time_ns)     \
    X(Fill, value) X(Fill, volume_before)                                                          \
    X(Pair, reported_turns) X(Pair, shares) X(Pair, since_ns) X(Pair, since_seq) X(Pair, takers)   \
    X(Pair, today) X(Pair, traded_before) X(Pair, trades) X(Pair, turns) X(Pair, unreturned)       \
    X(Pair, values) X(Pair, volume_before)                                                         \
    X(Washes, bought) X(Washes, count) X(Washes, day_start_ns) X(Washes, is_reported)              \
    X(Washes, shares) X(Washes, trades) X(Washes, washed) X(Washes, washed_shares)                 \
    X(Washes, washed_value)                                                                        \
    X(Bait, fill) X(Bait, flipped) X(Bait, order)                                                  \
    X(Purse, traded)

#define WATCH_TUPLE_FIELDS(X)                                                                      \
    X(Trade, event_seq)                                                                            \
    X(Trade, first_buys) X(Trade, price) X(Trade, quantity) X(Trade, time_ns)                      \
    X(Parameters, front_running) X(Parameters, layering) X(Parameters, one_sided_losses)           \
    X(Parameters, quote_stuffing) X(Parameters, ramping) X(Parameters, spoofing)                   \
    X(Parameters, wash_trades)                                                                     \
    X(Layering, before_ms) X(Layering, cancel_ms) X(Layering, imbalance) X(Layering, routine_s)    \
    X(Layering, near_bps) X(Layering, near_tick_count) X(Layering, slow_s)                         \
    X(Layering, window_s) X(Spoofing, bait_ms) X(Spoofing, bait_multiple)                          \
    X(WashTrades, matched_percent) X(WashTrades, return_bps) X(WashTrades, return_s)               \
    X(WashTrades, usual_percent) X(WashTrades, volume_percent) X(FrontRunning, gain_bps)           \
    X(QuoteStuffing, fleeting_ms) X(QuoteStuffing, messages)                                       \
    X(OneSidedLosses, days) X(OneSidedLosses, share_percent)                                       \
    X(Ramping, move_bps) X(Ramping, orders) X(Ramping, pump_bps) X(Ramping, unloaded_percent)
// clang-format on

/* What `learn_surveillance` has been given and has found. */
typedef struct {
#define X(Class, name) Py_ssize_t Class##_##name;
    WATCH_SLOTS(X)
    WATCH_TUPLE_FIELDS(X)
#undef X
#define X(Class) PyTypeObject *Class;
    WATCH_CLASSES(X)
#undef X
    PyObject *attribution, *take_trade, *judge_pair, *take_match;
    PyObject *means, *replace, *reduction;
    PyObject *blank_activity, *blank_pair;
    PyObject *no_clients, *frombytes;            /* ("", ""), and array.frombytes */
    PyObject *entry;                             /* a bytearray for the argument of `frombytes` */
    PyObject *memory, *rules, *parties, *values; /* these names of attributes */
} Learned;

extern Learned learned;

PyObject *learn_surveillance(PyObject *module, PyObject *args, PyObject *keywords);
PyObject *watch_events(PyObject *module, PyObject *args);
PyObject *places_by_rank(PyObject *module, PyObject *entries);
PyObject *count_past_orders(PyObject *module, PyObject *activities);
PyObject *replay_book(PyObject *module, PyObject *args);

/* One call of `watch_events`. After an exception the event runs to its end without calls of Python,
 * so no function needs to pass a failure on. */
typedef struct {
    PyObject *judge, *memory, *rules, *parties;
    int64_t time_ns;
    bool fits; /* every number that was read from the memory has had 64 bits at most */
    PyObject *error_type, *error, *traceback;
} Watch;

/* An event about an order: oms.events.OrderFields, and in `rest` the `more` fields of its kind. */
typedef struct {
    uint64_t event_seq, time_in_force, reference;
    int64_t quantity, price, leaves_qty;
    bool is_buy;
    PyObject *order_id, *account, *instrument;
    Reader rest;
    size_t more;
} OrderEvent;

enum { FILLS_KEPT = 32, PULLED_KEPT = 16, USUAL_KEPT = 31, TRADES_KEPT = 16 };

#define MILLISECOND_NS ((wide)1000000)
#define SECOND_NS (1000 * MILLISECOND_NS)
#define DAY_NS (86400 * SECOND_NS)

/* These macros need the variable `watch`. AT is a borrowed reference, which can be assigned to. */
#define AT(object, Class, name) (*field_at(object, learned.Class, learned.Class##_##name))
#define MEMORY(name) AT(watch->memory, Memory, name)
#define FLAG(object, Class, name) is_true(AT(object, Class, name))
#define VALUE(number) number_of(number, &watch->fits)
#define GET(object, Class, name) VALUE(AT(object, Class, name))
#define ADD(object, Class, name, change) add_to(watch, &AT(object, Class, name), change)
#define ADD_AMOUNT(object, Class, name, change) add_amount(watch, &AT(object, Class, name), change)
#define PUT(object, Class, name, value) Py_XSETREF(AT(object, Class, name), Py_NewRef(value))
#define RULE(rule, Class, name) GET(AT(watch->rules, Parameters, rule), Class, name)

/* Returns the result of a call of Python, and keeps its exception if that is NULL. */
PyObject *checked(Watch *watch, PyObject *result);

/* Call a function, and a method of the judge, with the arguments of Py_BuildValue. */
#define CALL(...) (watch->error_type ? NULL : checked(watch, PyObject_CallFunction(__VA_ARGS__)))
#define ASK_JUDGE(...)                                                                             \
    returned(watch->error_type ? NULL                                                              \
                               : checked(watch, PyObject_CallMethod(watch->judge, __VA_ARGS__)))

/* The str of an ASCII name, and the int of a price or a quantity. Recent ones are used again, so
 * they need no memory of their own and stay in the processor's cache. */
PyObject *str_of_name(Text name);
PyObject *int_of_amount(wide amount);

/* Python's +=. A sum has no bound. */
void add_to_large(Watch *watch, PyObject **field, wide change);

static inline void add_to(Watch *watch, PyObject **field, wide change)
{
    int64_t value;
    if (read_small(*field, &value))
        set_number(field, value + change);
    else
        add_to_large(watch, field, change);
}

/* The same for a sum that takes few different values. */
static inline void add_amount(Watch *watch, PyObject **field, wide change)
{
    int64_t value;
    if (read_small(*field, &value))
        Py_SETREF(*field, int_of_amount(value + change));
    else
        add_to_large(watch, field, change);
}

/* An item of a list that has one for sales and one for purchases. */
static inline PyObject **of_side(PyObject *list, bool is_buy)
{
    assert(PyList_GET_SIZE(list) == 2);
    return &PyList_GET_ITEM(list, is_buy);
}

/* The last item of a list, borrowed, or NULL. */
static inline PyObject *last_of(PyObject *list)
{
    return PyList_GET_SIZE(list) ? PyList_GET_ITEM(list, PyList_GET_SIZE(list) - 1) : NULL;
}

/* A change of a container can fail only for lack of memory. */
static inline void changed(int result)
{
    if (unlikely(result < 0))
        allocated(NULL);
}

/* Append an item, and remove the oldest ones beyond `most`. */
void keep_latest(PyObject *list, PyObject *item, Py_ssize_t most);

/* Hide a new object from the garbage collector, whose visits would cost more than making it.
 * Instrument.__del__ breaks the cycles of orders and fills. */
static inline PyObject *untracked(PyObject *object)
{
    PyObject_GC_UnTrack(allocated(object));
    return object;
}

/* An untracked object with the fields of `blank`, and with lists and tables of its own. */
PyObject *new_like(PyObject *blank);

/* The value of a key, borrowed, or NULL. Many tables are nearly always empty. */
static inline PyObject *find(PyObject *dict, PyObject *key)
{
    return has_items(dict) ? PyDict_GetItem(dict, key) : NULL;
}

/* dict.get(key, key), borrowed. */
static inline PyObject *find_or_same(PyObject *dict, PyObject *key)
{
    PyObject *value = find(dict, key);
    return value ? value : key;
}

static inline void discard(PyObject *dict, PyObject *key)
{
    if (find(dict, key))
        changed(PyDict_DelItem(dict, key));
}

static inline PyObject *flag_of(bool value)
{
    return value ? Py_True : Py_False;
}

/* A quantity or a price. A larger one fails the reader, so no product overflows. */
static inline int64_t read_amount(Reader *reader)
{
    uint64_t amount = read_unsigned(reader);
    return (int64_t)(amount <= UINT32_MAX ? amount : fail(reader));
}

/* fetch.c */
enum { FETCHED_EVENTS = 32 };
void fetch_events(Watch *watch, const Events *events, size_t start, size_t stop);
void fetch_pair(PyObject *pair);

/* books.c */
bool take_book_event(Watch *watch, uint64_t kind, Reader *reader);
void take_displayed(Watch *watch, uint64_t reference, int64_t quantity);
void note_trade(Watch *watch, PyObject *book, int64_t price, int64_t shares);

/* orders.c */
bool take_accepted(Watch *watch, OrderEvent *event);
bool take_canceled(Watch *watch, OrderEvent *event);
bool take_reduced(Watch *watch, OrderEvent *event);
bool take_replaced(Watch *watch, OrderEvent *event);
PyObject *activity_of(Watch *watch, const OrderEvent *event, PyObject *client);
void reach_second(Watch *watch, PyObject *activity);
void show_at_most(Watch *watch, PyObject *order, wide shares);
void drop_placed(Watch *watch, PyObject *order);

/* trades.c */
bool take_executions(Watch *watch, OrderEvent *first, OrderEvent *second);

/* screens.c */
bool layer_may_matter(Watch *watch, PyObject *instrument, PyObject *activity);
bool fill_may_matter(Watch *watch, PyObject *instrument, PyObject *activity, PyObject *fill,
                     int64_t shares, PyObject *against);
bool pull_may_matter(Watch *watch, PyObject *activity, PyObject *order);
bool match_may_matter(Watch *watch, PyObject *instrument, wide shares, wide largest);
bool pair_may_matter(Watch *watch, PyObject *instrument, PyObject *pair, PyObject *one,
                     PyObject *other, bool is_washed);
