/* The orders and price levels of all books of a feed: marketdata/feed_orders.py is the reference.
 *
 * A side is `stock locate << 1 | is_sell`. Orders stand in a hash table by their reference number.
 */
#include "base/names.h"
#include "codecs/blocks.h"
#include "codecs/codecs.h"
#include "order_store/ladder.h"

enum { FIRST_PLACES = 64, SIDES = 2 << 16, MESSAGES_AHEAD = 8 };

typedef struct {
    uint64_t reference, arrival;
    uint32_t shares; /* 0: this place of the table is empty */
    uint32_t side, level;
} Entry;

typedef struct {
    Ladder ladder;
    uint8_t stock[SYMBOL_SIZE];
    PyObject *trades; /* the instrument's BookTrades.arrived; NULL for a side that is unknown */
} Side;

typedef struct {
    PyObject_HEAD
    PyObject *error; /* the class that is raised for a message that contradicts the books */
    Entry *table;
    size_t mask, count;
    uint64_t arrivals;
    Side *sides;
    size_t side_count, sides_room;
    Levels levels;
} FeedOrders;

static bool is_bid(uint32_t side)
{
    return !(side & 1);
}

static size_t home_of(const FeedOrders *self, uint64_t reference)
{
    return mix(mix(reference ^ hash_key[0], hash_key[1]), hash_key[1]) & self->mask;
}

/* The entry of an order, or the empty one where it would stand. */
static Entry *entry_for(const FeedOrders *self, uint64_t reference)
{
    size_t place = home_of(self, reference);
    while (self->table[place].shares && self->table[place].reference != reference)
        place = (place + 1) & self->mask;
    return &self->table[place];
}

static void resize(FeedOrders *self, size_t places)
{
    Entry *old = self->table;
    size_t old_places = old ? self->mask + 1 : 0;
    self->table = allocated(calloc(places, sizeof(Entry)));
    self->mask = places - 1;
    for (size_t i = 0; i < old_places; i++)
        if (old[i].shares)
            *entry_for(self, old[i].reference) = old[i];
    free(old);
}

/* Later entries move up into the gap, so that each can be found from its home. */
static void erase(FeedOrders *self, Entry *entry)
{
    size_t gap = (size_t)(entry - self->table), mask = self->mask;
    for (size_t place = (gap + 1) & mask; self->table[place].shares; place = (place + 1) & mask) {
        if (((place - home_of(self, self->table[place].reference)) & mask) >=
            ((place - gap) & mask)) {
            self->table[gap] = self->table[place];
            gap = place;
        }
    }
    self->table[gap].shares = 0;
    self->count--;
}

static const Side *known_side(const FeedOrders *self, size_t side)
{
    return side < self->side_count && self->sides[side].trades ? &self->sides[side] : NULL;
}

/* The side is known, the reference number is new, and there are shares. */
static void enter(FeedOrders *self, uint32_t side, uint64_t reference, uint32_t shares,
                  uint32_t price)
{
    if (2 * ++self->count > self->mask)
        resize(self, 2 * (self->mask + 1));
    uint32_t level = ladder_get(&self->sides[side].ladder, &self->levels, is_bid(side), price);
    self->levels.all[level].quantity += shares;
    self->levels.all[level].count++;
    *entry_for(self, reference) = (Entry){reference, self->arrivals++, shares, side, level};
}

/* The order has these shares at least, and leaves with the last one. */
static void take_off(FeedOrders *self, Entry *order, uint32_t shares)
{
    Level *level = &self->levels.all[order->level];
    level->quantity -= shares;
    if (shares < order->shares) {
        order->shares -= shares;
        return;
    }
    if (--level->count == 0)
        ladder_remove(&self->sides[order->side].ladder, &self->levels, is_bid(order->side),
                      order->level);
    erase(self, order);
}

/* BookTrades.add. False: the buffer cannot grow now. */
static bool add_trade(const Side *side, uint64_t number, Text message, uint32_t price,
                      uint32_t shares)
{
    const uint64_t trade[] = {number,
                              load_big(message.at + 5, 6),
                              price,
                              shares,
                              load_big(message.at + message.size - 8, 8),
                              0};
    Py_ssize_t size = PyByteArray_GET_SIZE(side->trades);
    if (PyByteArray_Resize(side->trades, size + (Py_ssize_t)sizeof trade) < 0) {
        PyErr_Clear();
        return false;
    }
    memcpy(PyByteArray_AS_STRING(side->trades) + size, trade, sizeof trade);
    return true;
}

/* Apply an A, D, E, P, U or X that agrees with the books. False: nothing has changed. */
static bool apply_message(FeedOrders *self, Text message, uint64_t number)
{
    if (message.size < ITCH_DELETE)
        return false;
    uint8_t type = message.at[0];
    uint32_t locate = (uint32_t)load_big(message.at + 1, 2);
    uint64_t reference = load_big(message.at + ITCH_HEAD, 8);
    const uint8_t *at = message.at + ITCH_DELETE;
    if (type == 'P' && message.size == ITCH_TRADE) {
        const Side *known = known_side(self, locate << 1);
        uint32_t shares = (uint32_t)load_big(at + 1, 4);
        return known && shares && (at[0] == 'B' || at[0] == 'S') &&
               memcmp(known->stock, at + 5, SYMBOL_SIZE) == 0 &&
               add_trade(known, number, message, (uint32_t)load_big(at + 13, 4), shares);
    }
    Entry *order = entry_for(self, reference);
    if (type == 'A' && message.size == ITCH_ADD) {
        uint32_t side = locate << 1 | (at[0] == 'S'), shares = (uint32_t)load_big(at + 1, 4);
        const Side *known = known_side(self, side);
        if (order->shares || !shares || (at[0] != 'B' && at[0] != 'S') || !known ||
            memcmp(known->stock, at + 5, SYMBOL_SIZE))
            return false;
        enter(self, side, reference, shares, (uint32_t)load_big(at + 13, 4));
        return true;
    }
    if (!order->shares || order->side >> 1 != locate)
        return false;
    if (type == 'D' && message.size == ITCH_DELETE) {
        take_off(self, order, order->shares);
        return true;
    }
    bool is_trade = type == 'E' && message.size == ITCH_EXECUTED;
    if (is_trade || (type == 'X' && message.size == ITCH_CANCEL)) {
        uint32_t shares = (uint32_t)load_big(at, 4), price = self->levels.all[order->level].price;
        if (shares == 0 || shares > order->shares ||
            (is_trade && !add_trade(&self->sides[order->side], number, message, price, shares)))
            return false;
        take_off(self, order, shares);
        return true;
    }
    if (type != 'U' || message.size != ITCH_REPLACE)
        return false;
    uint32_t side = order->side, shares = (uint32_t)load_big(at + 8, 4);
    reference = load_big(at, 8);
    if (shares == 0 || entry_for(self, reference)->shares)
        return false;
    take_off(self, order, order->shares);
    enter(self, side, reference, shares, (uint32_t)load_big(at + 12, 4));
    return true;
}

/* --- methods ---------------------------------------------------------------------------------- */

static bool is_array(PyObject *messages)
{
    return PyList_Check(messages) || PyTuple_Check(messages) || Py_IS_TYPE(messages, &BlocksType);
}

static Text message_at(PyObject *messages, Py_ssize_t place)
{
    if (Py_IS_TYPE(messages, &BlocksType)) {
        const Blocks *blocks = (const Blocks *)messages;
        return (size_t)place < blocks->count ? message_of(blocks, (size_t)place) : NO_TEXT;
    }
    PyObject *message = place < PySequence_Fast_GET_SIZE(messages)
                            ? PySequence_Fast_GET_ITEM(messages, place)
                            : Py_None;
    return PyBytes_Check(message) ? text_of_bytes(message) : NO_TEXT;
}

static PyObject *orders_apply_frequent(FeedOrders *self, PyObject *args)
{
    PyObject *messages;
    Py_ssize_t place;
    unsigned long long first;
    if (!PyArg_ParseTuple(args, "OnK", &messages, &place, &first))
        return NULL;
    bool is_valid = place >= 0 && is_array(messages);
    for (; is_valid && apply_message(self, message_at(messages, place), first + (uint64_t)place);
         place++) {
        Text later = message_at(messages, place + MESSAGES_AHEAD);
        if (later.size >= ITCH_DELETE)
            prefetch(&self->table[home_of(self, load_big(later.at + ITCH_HEAD, 8))]);
    }
    return PyLong_FromSsize_t(place);
}

static Quote quote_of(const FeedOrders *self, size_t locate)
{
    Quote quote = {0};
    for (size_t is_sell = 0; is_sell < 2; is_sell++) {
        const Side *side = known_side(self, locate << 1 | is_sell);
        if (side && side->ladder.best != NO_LEVEL) {
            quote.values[2 * is_sell] = self->levels.all[side->ladder.best].price;
            quote.values[2 * is_sell + 1] = self->levels.all[side->ladder.best].quantity;
        }
    }
    return quote;
}

Quote feed_quote(PyObject *orders, size_t locate)
{
    return quote_of((FeedOrders *)orders, locate);
}

uint32_t feed_price(PyObject *orders, uint64_t reference)
{
    const FeedOrders *self = (FeedOrders *)orders;
    const Entry *order = entry_for(self, reference);
    return order->shares ? self->levels.all[order->level].price : 0;
}

bool feed_apply(PyObject *orders, Text message)
{
    return apply_message((FeedOrders *)orders, message, 0);
}

static PyObject *orders_quote(FeedOrders *self, PyObject *argument)
{
    size_t locate = PyLong_AsSize_t(argument);
    if (PyErr_Occurred())
        return NULL;
    Quote quote = quote_of(self, locate);
    PyObject *values = allocated(PyTuple_New(Py_ARRAY_LENGTH(quote.values)));
    for (size_t i = 0; i < Py_ARRAY_LENGTH(quote.values); i++)
        PyTuple_SET_ITEM(values, i, new_unsigned(quote.values[i]));
    return values;
}

static PyObject *orders_apply_quoted(FeedOrders *self, PyObject *args)
{
    PyObject *messages, *changed;
    Py_ssize_t place;
    if (!PyArg_ParseTuple(args, "OnO!", &messages, &place, &PySet_Type, &changed))
        return NULL;
    for (; place >= 0 && is_array(messages); place++) {
        Text message = message_at(messages, place);
        size_t locate = message.size >= ITCH_HEAD ? load_big(message.at + 1, 2) : 0;
        Quote before = quote_of(self, locate);
        if (!apply_message(self, message, (uint64_t)place))
            break;
        Quote after = quote_of(self, locate);
        if (memcmp(&before, &after, sizeof before)) {
            PyObject *key = new_unsigned(locate);
            if (PySet_Add(changed, key) < 0)
                allocated(NULL);
            Py_DECREF(key);
        }
    }
    return PyLong_FromSsize_t(place);
}

static PyObject *orders_add_side(FeedOrders *self, PyObject *args)
{
    unsigned int side;
    const char *stock;
    Py_ssize_t size;
    PyObject *trades;
    if (!PyArg_ParseTuple(args, "Iy#Y", &side, &stock, &size, &trades))
        return NULL;
    if (side >= SIDES || size != SYMBOL_SIZE)
        return PyErr_Format(PyExc_ValueError, "side %u, or a stock of %zd bytes, cannot be", side,
                            size);
    RESERVE(self->sides, self->sides_room, (size_t)side + 1);
    while (self->side_count <= side)
        self->sides[self->side_count++] = (Side){0};
    memcpy(self->sides[side].stock, stock, SYMBOL_SIZE);
    Py_XSETREF(self->sides[side].trades, Py_NewRef(trades));
    Py_RETURN_NONE;
}

static PyObject *orders_enter(FeedOrders *self, PyObject *args)
{
    unsigned int side, shares, price;
    unsigned long long reference;
    if (!PyArg_ParseTuple(args, "IKII", &side, &reference, &shares, &price))
        return NULL;
    if (!known_side(self, side))
        return PyErr_Format(PyExc_KeyError, "side %u was not added", side);
    if (entry_for(self, reference)->shares)
        return PyErr_Format(self->error, "order %llu is added twice", reference);
    if (shares == 0)
        return PyErr_Format(self->error, "order %llu has no shares", reference);
    enter(self, side, reference, shares, price);
    Py_RETURN_NONE;
}

/* NULL, with an exception, unless the order is in a book of this instrument. */
static Entry *order_of(FeedOrders *self, unsigned int locate, unsigned long long reference)
{
    Entry *order = entry_for(self, reference);
    if (!order->shares)
        PyErr_Format(self->error, "order %llu is not in any book", reference);
    else if (order->side >> 1 != locate)
        PyErr_Format(self->error, "order %llu is of stock locate %u and the message says %u",
                     reference, order->side >> 1, locate);
    return PyErr_Occurred() ? NULL : order;
}

static PyObject *orders_remove(FeedOrders *self, PyObject *args)
{
    unsigned int locate;
    unsigned long long reference;
    Entry *order = PyArg_ParseTuple(args, "IK", &locate, &reference)
                       ? order_of(self, locate, reference)
                       : NULL;
    if (order == NULL)
        return NULL;
    uint32_t side = order->side;
    take_off(self, order, order->shares);
    return new_unsigned(side);
}

static PyObject *orders_take_off(FeedOrders *self, PyObject *args)
{
    unsigned int locate, shares;
    unsigned long long reference;
    Entry *order = PyArg_ParseTuple(args, "IKI", &locate, &reference, &shares)
                       ? order_of(self, locate, reference)
                       : NULL;
    if (order == NULL)
        return NULL;
    if (shares == 0 || shares > order->shares)
        return PyErr_Format(self->error, "%u shares of order %llu, which has %u", shares, reference,
                            order->shares);
    uint32_t price = self->levels.all[order->level].price;
    take_off(self, order, shares);
    return new_unsigned(price);
}

/* NULL, without an exception, for anything that is not the reference number of an order. */
static Entry *find(const FeedOrders *self, PyObject *reference)
{
    unsigned long long number = PyLong_AsUnsignedLongLong(reference);
    Entry *order = PyErr_Occurred() ? NULL : entry_for(self, number);
    PyErr_Clear();
    return order && order->shares ? order : NULL;
}

static PyObject *describe(const FeedOrders *self, const Entry *order)
{
    return allocated(Py_BuildValue("IKII", order->side, (unsigned long long)order->reference,
                                   self->levels.all[order->level].price, order->shares));
}

static PyObject *orders_find(FeedOrders *self, PyObject *reference)
{
    const Entry *order = find(self, reference);
    return order ? describe(self, order) : Py_NewRef(Py_None);
}

static PyObject *orders_move_last(FeedOrders *self, PyObject *reference)
{
    Entry *order = find(self, reference);
    if (order)
        order->arrival = self->arrivals++;
    Py_RETURN_NONE;
}

static int compare_arrivals(const void *one, const void *other)
{
    uint64_t first = ((const Entry *)one)->arrival, second = ((const Entry *)other)->arrival;
    return (first > second) - (first < second);
}

static PyObject *orders_in_sequence(FeedOrders *self, PyObject *args)
{
    int side = -1;
    if (!PyArg_ParseTuple(args, "|i", &side))
        return NULL;
    Entry *found = allocated(malloc((self->count + 1) * sizeof(Entry)));
    size_t count = 0;
    for (size_t i = 0; i <= self->mask; i++)
        if (self->table[i].shares && (side < 0 || self->table[i].side == (uint32_t)side))
            found[count++] = self->table[i];
    qsort(found, count, sizeof(Entry), compare_arrivals);
    PyObject *orders = allocated(PyList_New(0));
    for (size_t i = 0; i < count; i++)
        give_to_list(orders, describe(self, &found[i]));
    free(found);
    return orders;
}

static PyObject *orders_levels(FeedOrders *self, PyObject *args)
{
    unsigned int side;
    PyObject *depth;
    if (!PyArg_ParseTuple(args, "IO", &side, &depth))
        return NULL;
    Py_ssize_t most = depth == Py_None ? PY_SSIZE_T_MAX : PyNumber_AsSsize_t(depth, NULL);
    if (most < 0 || !known_side(self, side))
        return PyErr_Occurred() ? NULL
                                : PyErr_Format(PyExc_ValueError,
                                               "side %u is unknown, or the depth is below 0", side);
    const Ladder *ladder = &self->sides[side].ladder;
    PyObject *levels = allocated(PyList_New(0));
    for (size_t block = ladder->count; block-- > 0 && most > 0;)
        for (uint32_t i = ladder->blocks[block]->count; i-- > 0 && most > 0; most--)
            give_to_list(levels,
                         allocated(level_totals(&self->levels, ladder->blocks[block]->levels[i])));
    return levels;
}

static void free_orders(FeedOrders *self)
{
    for (size_t i = 0; i < self->side_count; i++)
        ladder_free(&self->sides[i].ladder);
    free(self->levels.all);
    free(self->table);
    self->levels = (Levels){0};
    self->table = NULL;
    self->count = 0;
}

static PyObject *orders_clear(FeedOrders *self, PyObject *Py_UNUSED(ignored))
{
    free_orders(self);
    resize(self, FIRST_PLACES);
    Py_RETURN_NONE;
}

static Py_ssize_t orders_length(FeedOrders *self)
{
    return (Py_ssize_t)self->count;
}

static PyObject *orders_new(PyTypeObject *type, PyObject *args, PyObject *Py_UNUSED(keywords))
{
    PyObject *error;
    if (!PyArg_ParseTuple(args, "O!", &PyType_Type, &error))
        return NULL;
    FeedOrders *self = allocated(type->tp_alloc(type, 0));
    self->error = Py_NewRef(error);
    resize(self, FIRST_PLACES);
    return (PyObject *)self;
}

static void orders_dealloc(FeedOrders *self)
{
    free_orders(self);
    for (size_t i = 0; i < self->side_count; i++)
        Py_XDECREF(self->sides[i].trades);
    free(self->sides);
    Py_DECREF(self->error);
    Py_TYPE(self)->tp_free(self);
}

// clang-format off
PyTypeObject FeedOrdersType = {
    PyVarObject_HEAD_INIT(NULL, 0)
    .tp_name = "replicated_exchange.native.core.FeedOrders",
    .tp_basicsize = sizeof(FeedOrders),
    .tp_flags = Py_TPFLAGS_DEFAULT,
    .tp_new = orders_new,
    .tp_dealloc = (destructor)orders_dealloc,
    .tp_as_sequence = &(PySequenceMethods){.sq_length = (lenfunc)orders_length},
    .tp_methods = (PyMethodDef[]){
        {"apply_frequent", METHOD(orders_apply_frequent), METH_VARARGS, NULL},
        {"apply_quoted", METHOD(orders_apply_quoted), METH_VARARGS, NULL},
        {"quote", METHOD(orders_quote), METH_O, NULL},
        {"add_side", METHOD(orders_add_side), METH_VARARGS, NULL},
        {"enter", METHOD(orders_enter), METH_VARARGS, NULL},
        {"remove", METHOD(orders_remove), METH_VARARGS, NULL},
        {"take_off", METHOD(orders_take_off), METH_VARARGS, NULL},
        {"find", METHOD(orders_find), METH_O, NULL},
        {"move_last", METHOD(orders_move_last), METH_O, NULL},
        {"in_sequence", METHOD(orders_in_sequence), METH_VARARGS, NULL},
        {"levels", METHOD(orders_levels), METH_VARARGS, NULL},
        {"clear", METHOD(orders_clear), METH_NOARGS, NULL},
        {0},
    },
};
