/* The frequent messages of ITCH, the transports of ITCH, OUCH and events, and the hashes of events.
 *
 * Each function handles what it is sure of and stops at anything else, which Python then handles
 * or refuses. So no function here decides that a message is wrong. native/core.pyi has the
 * contracts. */
#pragma once

#include "blocks.h"
#include "events.h"

PyObject *itch_messages(PyObject *module, PyObject *args);
PyObject *cut_datagrams(PyObject *module, PyObject *args);
PyObject *receive_datagrams(PyObject *module, PyObject *args);
PyObject *submitted_sessions(PyObject *module, PyObject *args);
PyObject *frame_blocks(PyObject *module, PyObject *args);
PyObject *split_blocks(PyObject *module, PyObject *args);
PyObject *split_packets(PyObject *module, PyObject *args);
PyObject *kinds_in(PyObject *module, PyObject *args);
PyObject *make_piece(PyObject *module, PyObject *args);
PyObject *read_piece(PyObject *module, PyObject *args);
PyObject *use_sha256(PyObject *module, PyObject *args);
PyObject *leaf_hashes(PyObject *module, PyObject *args);
PyObject *block_hashes(PyObject *module, PyObject *args);
PyObject *tile_root(PyObject *module, PyObject *tile);

/* What the messages of one batch need of an ItchFeed. The time counts from midnight. */
typedef struct {
    uint64_t time_ns;
    PyObject *stocks, *locates;
} Feed;

/* The work of `itch_messages` and of `cut_datagrams`. */
size_t add_itch_messages(const Feed *feed, const Events *events, size_t place, Blocks *messages);
PyObject *datagrams_of(Text session, uint64_t first, const Blocks *blocks, Py_ssize_t max_payload);

extern PyTypeObject FeedOrdersType;

/* The best bid and the best offer of an instrument, each as its price and its shares. */
typedef struct {
    uint64_t values[4];
} Quote;

/* For an object of that type. The price of an unknown order is 0. `feed_apply` takes a frequent
 * message that agrees with the books, and otherwise returns false. */
Quote feed_quote(PyObject *orders, size_t locate);
uint32_t feed_price(PyObject *orders, uint64_t reference);
bool feed_apply(PyObject *orders, Text message);

enum { SYMBOL_SIZE = 8 };

/* Sizes of the ITCH messages, and of the head that all have. */
enum {
    ITCH_HEAD = 11,
    ITCH_ADD = 36,
    ITCH_EXECUTED = 31,
    ITCH_CANCEL = 23,
    ITCH_DELETE = 19,
    ITCH_REPLACE = 35,
    ITCH_TRADE = 44
};

/* The value of a key, borrowed, or NULL. The reference to the key is released. */
static inline PyObject *look_up_and_drop(PyObject *dict, PyObject *key)
{
    PyObject *value = PyDict_GetItem(dict, key);
    Py_DECREF(key);
    return value;
}
