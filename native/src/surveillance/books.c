/* The displayed books: displayed.py and books.py are the reference. */
#include "surveillance.h"

static void add_to_journal(Watch *watch, PyObject *book, wide event_seq, wide key, wide shares)
{
    int64_t entry[] = {(int64_t)event_seq, watch->time_ns, (int64_t)key, (int64_t)shares};
    memcpy(PyByteArray_AS_STRING(learned.entry), entry, sizeof entry);
    PyObject *arguments[] = {AT(book, Book, journal), learned.entry};
    returned(checked(watch, PyObject_Vectorcall(learned.frombytes, arguments, 2, NULL)));
}

/* Book.note_trade */
void note_trade(Watch *watch, PyObject *book, int64_t price, int64_t shares)
{
    add_to_journal(watch, book, -VALUE(MEMORY(event_seq)), price, shares);
}

/* bisect_left */
static Py_ssize_t place_of_key(Watch *watch, PyObject *keys, wide key)
{
    Py_ssize_t low = 0, high = PyList_GET_SIZE(keys);
    while (low < high) {
        Py_ssize_t middle = (low + high) / 2;
        if (VALUE(PyList_GET_ITEM(keys, middle)) < key)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static void set_shares(PyObject *levels, PyObject *key, wide shares)
{
    PyObject *number = int_of_amount(shares);
    changed(PyDict_SetItem(levels, key, number));
    Py_DECREF(number);
}

/* Book.change */
static void change_level(Watch *watch, PyObject *book, PyObject *key, wide shares)
{
    wide value = VALUE(key);
    PyObject *levels = AT(book, Book, shares), *before = find(levels, key);
    PyObject *keys = PyTuple_GET_ITEM(AT(book, Book, keys), value > 0);
    add_to_journal(watch, book, VALUE(MEMORY(event_seq)), value, shares);
    if (before == NULL) {
        set_shares(levels, key, shares);
        changed(PyList_Insert(keys, place_of_key(watch, keys, value), key));
    } else if (VALUE(before) + shares) {
        set_shares(levels, key, VALUE(before) + shares);
    } else {
        Py_ssize_t place = place_of_key(watch, keys, value);
        changed(PyDict_DelItem(levels, key));
        changed(PyList_SetSlice(keys, place, place + 1, NULL));
    }
}

/* The items of a value of Memory.displayed. */
enum { ITS_BOOK, ITS_KEY, ITS_SHARES };

static void set_displayed(Watch *watch, PyObject *number, PyObject *book, PyObject *key, wide size)
{
    PyObject *shares = int_of_amount(size), *order = untracked(PyTuple_Pack(3, book, key, shares));
    changed(PyDict_SetItem(MEMORY(displayed), number, order));
    Py_DECREF(shares);
    Py_DECREF(order);
}

static void display(Watch *watch, uint64_t reference, PyObject *book, int64_t level, int64_t shares)
{
    PyObject *number = new_unsigned(reference), *key = int_of_amount(level);
    set_displayed(watch, number, book, key, shares);
    change_level(watch, book, key, shares);
    Py_DECREF(number);
    Py_DECREF(key);
}

/* Take up to `quantity` shares of an order. Returns the order as it was, or NULL. */
static PyObject *reduce(Watch *watch, uint64_t reference, wide quantity)
{
    PyObject *number = new_unsigned(reference);
    PyObject *order = Py_XNewRef(find(MEMORY(displayed), number));
    if (order) {
        PyObject *book = PyTuple_GET_ITEM(order, ITS_BOOK), *key = PyTuple_GET_ITEM(order, ITS_KEY);
        wide shares = VALUE(PyTuple_GET_ITEM(order, ITS_SHARES));
        change_level(watch, book, key, -Py_MIN(quantity, shares));
        if (quantity < shares)
            set_displayed(watch, number, book, key, shares - quantity);
        else
            changed(PyDict_DelItem(MEMORY(displayed), number));
    }
    Py_DECREF(number);
    return order;
}

/* displayed.take */
void take_displayed(Watch *watch, uint64_t reference, int64_t quantity)
{
    Py_XDECREF(reduce(watch, reference, quantity));
}

/* displayed._added */
static bool take_added(Watch *watch, uint64_t locate, uint64_t reference, Reader *reader)
{
    bool is_buy = read_unsigned(reader) == BUY;
    int64_t shares = read_amount(reader), price = read_amount(reader);
    PyObject *number = new_unsigned(locate), *book = find(MEMORY(books), number);
    Py_DECREF(number);
    if (book && price && !reader->failed)
        display(watch, reference, book, is_buy ? price : -price, shares);
    return !reader->failed;
}

/* displayed._replaced */
static bool take_moved(Watch *watch, uint64_t reference, Reader *reader)
{
    uint64_t new_reference = read_unsigned(reader);
    int64_t shares = read_amount(reader), price = read_amount(reader);
    PyObject *order = reader->failed ? NULL : reduce(watch, reference, INT64_MAX);
    if (order) {
        int64_t level = VALUE(PyTuple_GET_ITEM(order, ITS_KEY)) > 0 ? price : -price;
        display(watch, new_reference, PyTuple_GET_ITEM(order, ITS_BOOK), level, shares);
        Py_DECREF(order);
    }
    return !reader->failed;
}

/* The reader ends with the event, so it fails on one with too few fields. */
bool take_book_event(Watch *watch, uint64_t kind, Reader *reader)
{
    read_str(reader); /* owner */
    uint64_t locate = read_unsigned(reader), reference = read_unsigned(reader);
    if (kind == BOOK_ADDED)
        return take_added(watch, locate, reference, reader);
    if (kind == BOOK_REPLACED)
        return take_moved(watch, reference, reader);
    int64_t quantity = kind == BOOK_REDUCED ? read_amount(reader) : INT64_MAX;
    if (!reader->failed)
        take_displayed(watch, reference, quantity);
    return !reader->failed;
}
