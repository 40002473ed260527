/* Brings the objects of the next events into the processor's cache. This changes no result.
 *
 * An event follows a chain of references from its instrument to the last fill of its party, and
 * each one is a cache miss. Each step here follows one reference for all events, so that their
 * misses overlap. No Python runs in between, so all references are borrowed. */
#include "surveillance.h"

enum { LINE = 64, COLLECTOR_LINKS = 16, SMALL_TABLE = 5 * LINE };

/* `activity` and `order` may be NULL. */
typedef struct {
    uint64_t kind, order_id;
    Text account;
    bool is_buy;
    PyObject *instrument, *book, *activity, *order;
} Coming;

/* A prefetch of any address is harmless. */
static inline void fetch_bytes(uintptr_t start, size_t size)
{
    for (size_t i = 0; i < size; i += LINE)
        prefetch((void *)(start + i));
    prefetch((void *)(start + size - 1));
}

static inline void fetch_object(PyObject *object, PyTypeObject *class)
{
    if (object)
        fetch_bytes((uintptr_t)object - COLLECTOR_LINKS,
                    (size_t)class->tp_basicsize + COLLECTOR_LINKS);
}

/* An int, or the head of a container. */
static inline void fetch_head(PyObject *object)
{
    fetch_bytes((uintptr_t)object, 40);
}

static inline void fetch_slots(PyObject *object)
{
    PyObject **end = (PyObject **)((char *)object + Py_TYPE(object)->tp_basicsize);
    for (PyObject **slot = (PyObject **)(object + 1); slot < end; slot++)
        prefetch((void *)((uintptr_t)*slot + sizeof(PyObject)));
}

static inline void fetch_table(PyObject *dict)
{
    fetch_bytes((uintptr_t)((PyDictObject *)dict)->ma_keys, SMALL_TABLE);
}

/* The references to the last items of a list. */
static inline void fetch_end(PyObject *list, Py_ssize_t most)
{
    Py_ssize_t size = PyList_GET_SIZE(list), count = Py_MIN(size, most);
    if (count)
        fetch_bytes((uintptr_t)&PyList_GET_ITEM(list, size - count), (size_t)count * sizeof list);
}

/* The item that the next one removes from a list, or NULL. */
static PyObject *next_to_go(PyObject *list, Py_ssize_t most)
{
    return PyList_GET_SIZE(list) == most ? PyList_GET_ITEM(list, 0) : NULL;
}

/* This releases the key. */
static PyObject *find_by(PyObject *dict, PyObject *key)
{
    PyObject *value = find(dict, key);
    Py_DECREF(key);
    return value;
}

static bool read_coming(Watch *watch, Reader reader, Coming *event)
{
    read_array(&reader);
    event->kind = read_unsigned(&reader);
    if (event->kind < ORDER_ACCEPTED || event->kind > ORDER_REPLACED)
        return false;
    read_str(&reader); /* owner */
    read_str(&reader); /* cl_ord_id */
    event->order_id = read_unsigned(&reader);
    event->account = read_str(&reader);
    Text symbol = read_str(&reader);
    event->is_buy = read_unsigned(&reader) == BUY;
    if (reader.failed || !is_ascii(event->account) || !is_ascii(symbol))
        return false;
    event->instrument = find_by(MEMORY(instruments), str_of_name(symbol));
    fetch_object(event->instrument, learned.Instrument);
    return event->instrument != NULL;
}

static bool removes(const Coming *event)
{
    return event->kind == ORDER_CANCELED || event->kind == ORDER_REPLACED;
}

static PyObject *keys_of(const Coming *event)
{
    return PyTuple_GET_ITEM(AT(event->book, Book, keys), event->is_buy);
}

static inline void from_instrument(Watch *watch, Coming *event)
{
    event->book = AT(event->instrument, Instrument, book);
    fetch_head(event->book);
    fetch_head(AT(event->instrument, Instrument, activities));
    if (event->kind == ORDER_EXECUTED)
        fetch_slots(event->instrument);
    event->order = event->kind == ORDER_ACCEPTED
                       ? NULL
                       : find_by(MEMORY(orders), new_unsigned(event->order_id));
    fetch_object(event->order, learned.Placed);
}

static inline void from_book(const Coming *event)
{
    fetch_head(AT(event->book, Book, journal));
    fetch_head(AT(event->book, Book, keys));
    fetch_head(AT(event->book, Book, shares));
    if (event->order)
        fetch_head(AT(event->order, Placed, time_ns));
    else
        fetch_table(AT(event->instrument, Instrument, activities));
    if (event->kind == ORDER_EXECUTED) {
        fetch_table(AT(event->instrument, Instrument, positions));
        fetch_end(AT(event->instrument, Instrument, sizes), USUAL_KEPT);
    }
}

static inline void from_tables(Watch *watch, Coming *event)
{
    fetch_table(AT(event->book, Book, shares));
    fetch_head(keys_of(event));
    if (event->order) {
        event->activity = AT(event->order, Placed, activity);
    } else {
        PyObject *account = str_of_name(event->account);
        event->activity = find(AT(event->instrument, Instrument, activities),
                               find_or_same(watch->parties, account));
        Py_DECREF(account);
    }
    fetch_object(event->activity, learned.Activity);
}

#define ITS(name) AT(event->activity, Activity, name)

static inline void from_activity(const Coming *event)
{
    fetch_end(keys_of(event), 8);
    fetch_head(ITS(resting));
    fetch_head(ITS(shown));
    fetch_head(ITS(canceled));
    fetch_head(ITS(fills));
    fetch_head(ITS(pulled));
    if (removes(event))
        fetch_head(ITS(removed));
    if (event->kind == ORDER_EXECUTED)
        fetch_slots(event->activity);
}

static inline void from_lists(const Coming *event)
{
    fetch_table(ITS(resting));
    fetch_end(ITS(shown), 1);
    fetch_end(ITS(canceled), 1);
    fetch_end(ITS(fills), event->kind == ORDER_EXECUTED ? FILLS_KEPT : 1);
    fetch_end(ITS(pulled), removes(event) ? PULLED_KEPT : 1);
}

static inline void from_items(const Coming *event)
{
    fetch_head(*of_side(ITS(canceled), event->is_buy));
    if (removes(event))
        fetch_object(next_to_go(ITS(pulled), PULLED_KEPT), learned.Placed);
    if (event->kind == ORDER_CANCELED)
        return;
    fetch_object(last_of(ITS(fills)), learned.Fill);
    if (last_of(ITS(pulled)))
        prefetch(&AT(last_of(ITS(pulled)), Placed, pull));
    for (Py_ssize_t i = 0; event->kind == ORDER_EXECUTED && i < PyList_GET_SIZE(ITS(fills)); i++) {
        prefetch(&AT(PyList_GET_ITEM(ITS(fills), i), Fill, is_buy));
        prefetch(&AT(PyList_GET_ITEM(ITS(fills), i), Fill, quantity));
    }
}

static inline void from_past_orders(const Coming *event)
{
    PyObject *old = removes(event)                  ? next_to_go(ITS(pulled), PULLED_KEPT)
                    : event->kind == ORDER_EXECUTED ? next_to_go(ITS(fills), FILLS_KEPT)
                                                    : NULL;
    if (old)
        fetch_slots(old);
    if (event->kind != ORDER_CANCELED && last_of(ITS(fills)) && last_of(ITS(pulled))) {
        fetch_head(AT(last_of(ITS(fills)), Fill, event_seq));
        fetch_head(AT(last_of(ITS(fills)), Fill, time_ns));
        fetch_head(AT(last_of(ITS(pulled)), Placed, pull));
    }
}

static inline void from_pull(PyObject *order)
{
    if (order) {
        fetch_head(PyTuple_GET_ITEM(AT(order, Placed, pull), 0));
        fetch_head(PyTuple_GET_ITEM(AT(order, Placed, pull), 1));
    }
}

static inline void from_pulls(const Coming *event)
{
    if (removes(event))
        from_pull(next_to_go(ITS(pulled), PULLED_KEPT));
    else if (last_of(ITS(fills)))
        from_pull(last_of(ITS(pulled)));
}

void fetch_events(Watch *watch, const Events *events, size_t start, size_t stop)
{
    Coming coming[FETCHED_EVENTS], *end = coming;
    Text bytes = events_between(events, start, stop);
    fetch_bytes((uintptr_t)bytes.at, bytes.size);
    for (size_t place = start; place < stop; place++)
        end += read_coming(watch, read_event(events, place), end);
#define FOR_ALL(step)                                                                              \
    for (Coming *event = coming; event < end; event++)                                             \
    step
    FOR_ALL(from_instrument(watch, event));
    FOR_ALL(from_book(event));
    FOR_ALL(from_tables(watch, event));
    FOR_ALL(if (event->activity) from_activity(event));
    FOR_ALL(if (event->activity) from_lists(event));
    FOR_ALL(if (event->activity) from_items(event));
    FOR_ALL(if (event->activity) from_past_orders(event));
    FOR_ALL(if (event->activity) from_pulls(event));
}

void fetch_pair(PyObject *pair)
{
    PyObject *unreturned = AT(pair, Pair, unreturned);
    fetch_slots(pair);
    fetch_slots(AT(pair, Pair, today));
    fetch_end(AT(pair, Pair, shares), 1);
    fetch_end(AT(pair, Pair, values), 1);
    fetch_end(AT(pair, Pair, trades), TRADES_KEPT);
    for (Py_ssize_t i = 0; i < PyList_GET_SIZE(unreturned); i++)
        prefetch(&AT(PyList_GET_ITEM(unreturned, i), Trade, first_buys));
}
