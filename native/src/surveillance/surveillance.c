/* Monitor.take: reads packed events, and passes each to the function of its kind. */
#include "surveillance.h"

#include "base/names.h"

Learned learned;

PyObject *learn_surveillance(PyObject *Py_UNUSED(module), PyObject *args, PyObject *keywords)
{
    static char *names[] = {"classes", "attribution", "take_trade", "judge_pair", "take_match",
                            "means",   "replace",     "reduction",  "blank_activity", "blank_pair",
                            NULL};
    PyObject *classes;
    Learned found;
    if (!PyArg_ParseTupleAndKeywords(args, keywords, "O!OOOOO!UUOO", names, &PyDict_Type, &classes,
                                     &found.attribution, &found.take_trade, &found.judge_pair,
                                     &found.take_match, &PyDict_Type, &found.means, &found.replace,
                                     &found.reduction, &found.blank_activity, &found.blank_pair))
        return NULL;
#define X(Class, name) &&offset_of_slot(classes, #Class, #name, &found.Class##_##name)
    bool ok = true WATCH_SLOTS(X);
#undef X
#define X(Class, name) &&offset_of_item(classes, #Class, #name, &found.Class##_##name)
    ok = ok WATCH_TUPLE_FIELDS(X);
#undef X
    if (!ok)
        return NULL;
#define X(Class) found.Class = (PyTypeObject *)Py_NewRef(PyDict_GetItemString(classes, #Class));
    WATCH_CLASSES(X)
#undef X
    PyObject *kept[] = {found.attribution, found.take_trade, found.judge_pair, found.take_match,
                        found.means,       found.replace,    found.reduction,  found.blank_activity,
                        found.blank_pair};
    for (size_t i = 0; i < Py_ARRAY_LENGTH(kept); i++)
        Py_INCREF(kept[i]);
    found.no_clients = allocated(Py_BuildValue("ss", "", ""));
    PyObject *array = allocated(PyDict_GetItemString(classes, "array"));
    found.frombytes = allocated(PyObject_GetAttrString(array, "frombytes"));
    found.entry = allocated(PyByteArray_FromStringAndSize(NULL, 4 * sizeof(int64_t)));
    found.memory = allocated(PyUnicode_InternFromString("memory"));
    found.rules = allocated(PyUnicode_InternFromString("rules"));
    found.parties = allocated(PyUnicode_InternFromString("parties"));
    found.values = allocated(PyUnicode_InternFromString("values"));
    learned = found;
    Py_RETURN_NONE;
}

PyObject *checked(Watch *watch, PyObject *result)
{
    if (result == NULL && watch->error_type == NULL)
        PyErr_Fetch(&watch->error_type, &watch->error, &watch->traceback);
    else if (result == NULL)
        PyErr_Clear();
    return result;
}

void add_to_large(Watch *watch, PyObject **field, wide change)
{
    PyObject *number = new_number(change), *sum = checked(watch, PyNumber_Add(*field, number));
    Py_DECREF(number);
    if (sum)
        Py_SETREF(*field, sum);
}

void keep_latest(PyObject *list, PyObject *item, Py_ssize_t most)
{
    if (PyList_GET_SIZE(list) > most)
        changed(PyList_SetSlice(list, 0, PyList_GET_SIZE(list) - most, NULL));
    if (PyList_GET_SIZE(list) < most) {
        changed(PyList_Append(list, item));
        return;
    }
    PyObject **items = PySequence_Fast_ITEMS(list), *oldest = items[0];
    memmove(items, items + 1, (size_t)(most - 1) * sizeof *items);
    items[most - 1] = Py_NewRef(item);
    Py_DECREF(oldest);
}

PyObject *new_like(PyObject *blank)
{
    PyTypeObject *class = Py_TYPE(blank);
    PyObject *object = untracked(class->tp_alloc(class, 0));
    PyObject **from = (PyObject **)(blank + 1), **slots = (PyObject **)(object + 1);
    for (size_t i = 0; i < ((size_t)class->tp_basicsize - sizeof *blank) / sizeof *slots; i++) {
        if (PyList_CheckExact(from[i]))
            slots[i] = untracked(PyList_GetSlice(from[i], 0, PY_SSIZE_T_MAX));
        else if (PyDict_CheckExact(from[i]))
            slots[i] = allocated(PyDict_Copy(from[i]));
        else
            slots[i] = Py_NewRef(from[i]);
    }
    return object;
}

PyObject *int_of_amount(wide amount)
{
    enum { BITS = 12 };
    static PyObject *recent[1 << BITS];
    PyObject **number = &recent[(uint64_t)amount * 0x9e3779b97f4a7c15 >> (64 - BITS)];
    int64_t value;
    if (!*number || !read_small(*number, &value) || value != amount)
        Py_XSETREF(*number, new_number(amount));
    return Py_NewRef(*number);
}

PyObject *str_of_name(Text name)
{
    static PyObject *recent[1 << 14];
    PyObject **str = &recent[name_hash(name) % Py_ARRAY_LENGTH(recent)];
    if (!*str || !texts_equal(name, (Text){PyUnicode_DATA(*str), PyUnicode_GET_LENGTH(*str)}))
        Py_XSETREF(*str, allocated(new_str(name)));
    return Py_NewRef(*str);
}

/* Read an event whose kind has been read. If this succeeds, `release` must follow. */
static bool read_order_event(Watch *watch, Reader reader, size_t fields, OrderEvent *event)
{
    read_str(&reader); /* owner */
    read_str(&reader); /* cl_ord_id */
    uint64_t order_id = read_unsigned(&reader);
    Text account = read_str(&reader), symbol = read_str(&reader);
    event->is_buy = read_unsigned(&reader) == BUY;
    read_unsigned(&reader); /* order_type */
    event->time_in_force = read_unsigned(&reader);
    event->quantity = read_amount(&reader);
    event->price = read_amount(&reader);
    read_unsigned(&reader); /* cum_qty */
    event->leaves_qty = read_amount(&reader);
    read_unsigned(&reader); /* cum_value */
    read_unsigned(&reader); /* ord_status */
    event->reference = read_unsigned(&reader);
    if (reader.failed || fields < ORDER_FIELDS || !is_ascii(account) || !is_ascii(symbol))
        return false;
    event->rest = reader;
    event->more = fields - ORDER_FIELDS;
    PyObject *name = str_of_name(symbol);
    event->instrument = find(MEMORY(instruments), name); /* none is ever removed */
    Py_DECREF(name);
    if (event->instrument == NULL)
        return false;
    event->order_id = new_unsigned(order_id);
    event->account = str_of_name(account);
    return true;
}

static void release(OrderEvent *event)
{
    Py_DECREF(event->order_id);
    Py_DECREF(event->account);
}

/* Take both sides of a trade, if the second one is at `place`. */
static bool take_with_next(Watch *watch, OrderEvent *first, const Events *events, size_t place)
{
    Reader reader = read_event(events, place);
    size_t fields = read_array(&reader);
    OrderEvent second = {.event_seq = events->numbers[place]};
    if (read_unsigned(&reader) != ORDER_EXECUTED || second.event_seq > INT64_MAX ||
        !read_order_event(watch, reader, fields, &second))
        return false;
    bool is_taken = take_executions(watch, first, &second);
    release(&second);
    return is_taken;
}

/* Returns how many events before `stop` have been taken: none, one, or the two of a trade. */
static size_t take_at(Watch *watch, const Events *events, size_t place, size_t stop)
{
    Reader reader = read_event(events, place);
    size_t fields = read_array(&reader), taken;
    uint64_t kind = read_unsigned(&reader);
    OrderEvent event = {.event_seq = events->numbers[place]};
    bool is_of_book = kind >= BOOK_ADDED && kind <= BOOK_REPLACED;
    if (!(is_of_book || kind == ORDER_REDUCED ||
          (kind >= ORDER_ACCEPTED && kind <= ORDER_REPLACED)) ||
        event.event_seq > INT64_MAX)
        return 0;
    set_number(&MEMORY(event_seq), event.event_seq);
    if (is_of_book)
        return take_book_event(watch, kind, &reader);
    if (!read_order_event(watch, reader, fields, &event))
        return 0;
    switch (kind) {
    case ORDER_ACCEPTED: taken = take_accepted(watch, &event); break;
    case ORDER_CANCELED: taken = take_canceled(watch, &event); break;
    case ORDER_REDUCED: taken = take_reduced(watch, &event); break;
    case ORDER_REPLACED: taken = take_replaced(watch, &event); break;
    default: taken = place + 1 < stop && take_with_next(watch, &event, events, place + 1) ? 2 : 0;
    }
    release(&event);
    return taken;
}

/* The event after which the tables are cut is left to Python. */
static size_t take_from(Watch *watch, const Events *events, size_t start, wide events_per_cut)
{
    wide room = events_per_cut - 1 - VALUE(MEMORY(uncut_events));
    size_t place = start, stop = (size_t)Py_MIN(start + Py_MAX(room, 0), (wide)events->count);
    watch->time_ns = (int64_t)VALUE(MEMORY(time_ns));
    if (!watch->fits)
        return start;
    for (size_t taken = 1; taken > 0 && place < stop && !watch->error_type; place += taken) {
        if (place % FETCHED_EVENTS < taken) /* once, however often Python takes an event */
            fetch_events(watch, events, place, Py_MIN(place + FETCHED_EVENTS, stop));
        taken = take_at(watch, events, place, stop);
        if (!watch->fits) /* no event of the state machine leads here */
            checked(watch, PyErr_Format(PyExc_OverflowError, "a number has more than 64 bits"));
    }
    add_to(watch, &MEMORY(uncut_events), place - start);
    return place;
}

PyObject *watch_events(PyObject *Py_UNUSED(module), PyObject *args)
{
    Watch watch = {.fits = true};
    Events *events;
    Py_ssize_t events_per_cut, start;
    if (!PyArg_ParseTuple(args, "OnO!n", &watch.judge, &events_per_cut, &EventsType, &events,
                          &start))
        return NULL;
    if (learned.Memory == NULL || start < 0 || (events->count > 0 && events->numbers == NULL))
        return PyErr_Format(PyExc_TypeError, "learn_surveillance and numbered events are needed");
    size_t place = 0;
    if ((watch.memory = checked(&watch, PyObject_GetAttr(watch.judge, learned.memory))) &&
        (watch.rules = checked(&watch, PyObject_GetAttr(watch.judge, learned.rules))) &&
        (watch.parties = checked(&watch, PyObject_GetAttr(watch.judge, learned.parties))))
        place = take_from(&watch, events, (size_t)start, events_per_cut);
    Py_XDECREF(watch.memory);
    Py_XDECREF(watch.rules);
    Py_XDECREF(watch.parties);
    if (watch.error_type == NULL)
        return new_unsigned(place);
    PyErr_Restore(watch.error_type, watch.error, watch.traceback);
    return NULL;
}
