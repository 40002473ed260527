#include "events.h"

#include "base/names.h"

static Text read_value(Reader *reader)
{
    const uint8_t *start = reader->at;
    skip_values(reader, 1);
    return (Text){start, (size_t)(reader->at - start)};
}

static Events *new_events(PyTypeObject *type)
{
    return allocated(type->tp_alloc(type, 0));
}

static void events_dealloc(Events *self)
{
    if (self->piece) {
        Py_DECREF(self->piece);
        PyMem_Free(self->numbers);
    } else {
        free(self->bytes);
        free(self->ends);
        free(self->numbers);
    }
    Py_TYPE(self)->tp_free(self);
}

static Py_ssize_t events_length(Events *self)
{
    return (Py_ssize_t)self->count;
}

static PyObject *events_add_packed(Events *self, PyObject *packed)
{
    if (!PyBytes_Check(packed) || self->numbers)
        return PyErr_Format(PyExc_TypeError, "bytes can be added to events without numbers only");
    Reader reader = reader_of(text_of_bytes(packed));
    for (size_t left = read_array(&reader); left > 0 && !reader.failed; left--) {
        Text event = read_value(&reader);
        if (!reader.failed)
            add_event(self, event);
    }
    if (reader.failed)
        return PyErr_Format(PyExc_ValueError, "events must be a msgpack array");
    Py_RETURN_NONE;
}

static PyObject *events_packed(Events *self, PyObject *args)
{
    Py_ssize_t from, to;
    if (!PyArg_ParseTuple(args, "nn", &from, &to))
        return NULL;
    size_t stop = Py_MIN((size_t)Py_MAX(to, 0), self->count);
    size_t start = Py_MIN((size_t)Py_MAX(from, 0), stop);
    uint8_t head[LONGEST_HEAD];
    size_t head_size = (size_t)(write_array(head, stop - start) - head);
    Text all = events_between(self, start, stop);
    PyObject *packed =
        allocated(PyBytes_FromStringAndSize(NULL, (Py_ssize_t)(head_size + all.size)));
    uint8_t *at = (uint8_t *)PyBytes_AS_STRING(packed);
    store_bytes(write_array(at, stop - start), all.at, all.size);
    return packed;
}

static PyObject *events_number(Events *self, PyObject *argument)
{
    size_t place = PyLong_AsSize_t(argument);
    if (self->numbers == NULL || place >= self->count)
        return PyErr_Format(PyExc_IndexError, "no event with a number at %R", argument);
    return new_unsigned(self->numbers[place]);
}

static uint8_t kind_at(const Events *events, size_t place)
{
    Reader reader = read_event(events, place);
    uint64_t kind = read_array(&reader) ? read_unsigned(&reader) : 0;
    return kind <= UINT8_MAX ? (uint8_t)kind : 0;
}

static PyObject *events_kinds(Events *self, PyObject *Py_UNUSED(ignored))
{
    PyObject *kinds = allocated(PyBytes_FromStringAndSize(NULL, (Py_ssize_t)self->count));
    for (size_t i = 0; i < self->count; i++)
        PyBytes_AS_STRING(kinds)[i] = (char)kind_at(self, i);
    return kinds;
}

static PyObject *events_has_kind(Events *self, PyObject *flags)
{
    if (!PyBytes_Check(flags) || PyBytes_GET_SIZE(flags) <= UINT8_MAX)
        return PyErr_Format(PyExc_TypeError, "a byte for each of 256 kinds is needed");
    for (size_t i = 0; i < self->count; i++)
        if (PyBytes_AS_STRING(flags)[kind_at(self, i)])
            Py_RETURN_TRUE;
    Py_RETURN_FALSE;
}

/* The second field of an event. */
static bool read_owner(const Events *events, size_t place, Text *owner)
{
    Reader reader = read_event(events, place);
    size_t fields = read_array(&reader);
    if (skip_simple_values(&reader, 1)) {
        Reader behind = reader; /* a copy, so that the usual case stays in registers */
        skip_values(&behind, 1);
        reader = behind;
    }
    *owner = read_str(&reader);
    if (fields >= 2 && !reader.failed)
        return true;
    PyErr_Format(PyExc_ValueError, "event %zu has no owner", place);
    return false;
}

/* Gives the owners of events the places 0, 1, 2 ... in the order in which they appear. */
static uint32_t place_of_owner(Names *owners, Text owner)
{
    uint64_t hash = name_hash(owner);
    uint32_t entry = names_find(owners, owner, hash);
    if (entry == NO_ENTRY) {
        uint32_t place = (uint32_t)owners->count;
        entry = names_add(owners, owner, hash);
        *target_of(owners, entry) = place;
    }
    return *target_of(owners, entry);
}

/* The numbered events of a receiver in `parts`, borrowed; they are made if there are none. */
static PyObject *part_of(PyObject *parts, PyObject *receiver, PyTypeObject *type)
{
    PyObject *part = PyDict_GetItemWithError(parts, receiver);
    if (part || PyErr_Occurred())
        return part;
    part = (PyObject *)new_events(type);
    int failed = PyDict_SetItem(parts, receiver, part);
    Py_DECREF(part);
    return failed ? NULL : part;
}

/* A list of the parts that get the events of an owner. A subclass of dict supplies each owner. */
static PyObject *parts_for(Text owner, PyObject *by_owner, PyObject *of_all, PyObject *parts,
                           PyTypeObject *type)
{
    PyObject *name = new_str(owner);
    PyObject *own = name ? Py_XNewRef(PyDict_GetItemWithError(by_owner, name)) : NULL;
    if (own == NULL && !PyErr_Occurred() && !PyDict_CheckExact(by_owner))
        own = PyObject_GetItem(by_owner, name);
    Py_XDECREF(name);
    if (PyErr_Occurred())
        return NULL;
    PyObject *found = own ? PySequence_Concat(of_all, own) : PySequence_List(of_all);
    Py_XDECREF(own);
    for (Py_ssize_t i = 0; found && i < PyList_GET_SIZE(found); i++) {
        PyObject *part = part_of(parts, PyList_GET_ITEM(found, i), type);
        if (part == NULL)
            Py_CLEAR(found);
        else
            PyList_SetItem(found, i, Py_NewRef(part));
    }
    return found;
}

/* Give an empty part the room for its share of all events, instead of growing it many times. */
static void expect_share(Events *part, const Events *all, size_t shares)
{
    RESERVE(part->bytes, part->room, all->size / shares);
    RESERVE(part->ends, part->ends_room, all->count / shares);
    RESERVE(part->numbers, part->numbers_room, all->count / shares);
}

static PyObject *events_deliver(Events *self, PyObject *args)
{
    unsigned long long first_number;
    PyObject *by_owner, *of_all;
    PyTypeObject *type;
    if (!PyArg_ParseTuple(args, "KO!O!O!", &first_number, &PyDict_Type, &by_owner, &PyList_Type,
                          &of_all, &PyType_Type, &type))
        return NULL;
    if (!PyType_IsSubtype(type, &EventsType) || !PyList_CheckExact(of_all))
        return PyErr_Format(PyExc_TypeError, "a list and a class of events are needed");
    Names owners = {0};
    PyObject *known = allocated(PyList_New(0)), *parts = allocated(PyDict_New());
    /* The events of one session follow each other, with those of the market in between. */
    struct {
        Text owner;
        Py_ssize_t place;
    } latest[2] = {{NO_TEXT, -1}, {NO_TEXT, -1}};
    for (size_t i = 0; i < self->count; i++) {
        Text owner;
        if (!read_owner(self, i, &owner))
            break;
        bool is_named = owner.size > 0;
        if (latest[is_named].place < 0 || !texts_equal(latest[is_named].owner, owner)) {
            latest[is_named].owner = owner;
            latest[is_named].place = place_of_owner(&owners, owner);
        }
        Py_ssize_t place = latest[is_named].place;
        if (place == PyList_GET_SIZE(known)) {
            PyObject *found = parts_for(owner, by_owner, of_all, parts, type);
            if (found == NULL)
                break;
            give_to_list(known, found);
        }
        PyObject *receivers = PyList_GET_ITEM(known, place);
        uint64_t number = self->numbers ? self->numbers[i] : first_number + i;
        for (Py_ssize_t each = 0; each < PyList_GET_SIZE(receivers); each++) {
            Events *part = (Events *)PyList_GET_ITEM(receivers, each);
            if (part->count == 0)
                expect_share(part, self, 1 + (size_t)PyDict_GET_SIZE(parts));
            add_numbered_event(part, number, events_between(self, i, i + 1));
        }
    }
    names_free(&owners);
    Py_DECREF(known);
    if (PyErr_Occurred())
        Py_CLEAR(parts);
    return parts;
}

static size_t size_of_unsigned(uint64_t value)
{
    return value < 0x80          ? 1
           : value <= UINT8_MAX  ? 2
           : value <= UINT16_MAX ? 3
           : value <= UINT32_MAX ? 5
                                 : 9;
}

/* The inverse of `events_of_frame` for a slice, behind the length of the frame. */
static PyObject *events_frame(Events *self, PyObject *args)
{
    enum { LENGTH_SIZE = 4, NUMBERS = 4 };
    unsigned long long numbers[NUMBERS];
    Py_ssize_t start, stop;
    if (!PyArg_ParseTuple(args, "KKKKnn", &numbers[0], &numbers[1], &numbers[2], &numbers[3],
                          &start, &stop))
        return NULL;
    if (start < 0 || stop < start || (size_t)stop > self->count || (stop && !self->numbers))
        return PyErr_Format(PyExc_IndexError, "no numbered events from %zd to %zd", start, stop);
    uint8_t head[(2 + NUMBERS) * LONGEST_HEAD], *at = write_array(head, NUMBERS + 1);
    for (int i = 0; i < NUMBERS; i++)
        at = write_unsigned(at, numbers[i]);
    size_t head_size = (size_t)(write_array(at, 2 * (size_t)(stop - start)) - head);
    size_t size = head_size + events_between(self, (size_t)start, (size_t)stop).size;
    for (Py_ssize_t i = start; i < stop; i++)
        size += size_of_unsigned(self->numbers[i]);
    PyObject *frame = allocated(PyBytes_FromStringAndSize(NULL, (Py_ssize_t)(LENGTH_SIZE + size)));
    at = store_big((uint8_t *)PyBytes_AS_STRING(frame), size, LENGTH_SIZE);
    at = store_bytes(at, head, head_size);
    for (size_t i = (size_t)start; i < (size_t)stop; i++) {
        Text event = events_between(self, i, i + 1);
        at = store_bytes(write_unsigned(at, self->numbers[i]), event.at, event.size);
    }
    return frame;
}

Events *read_event_frame(PyTypeObject *type, Text body, EventFrame *frame)
{
    Reader reader = reader_of(body);
    if (read_array(&reader) != EVENT_FRAME_FIELDS || read_unsigned(&reader) != frame->kind)
        return NULL;
    frame->time_ns = read_unsigned(&reader);
    frame->last_event_seq = read_unsigned(&reader);
    frame->answered = read_unsigned(&reader);
    size_t items = read_array(&reader);
    Events *events = new_events(type);
    RESERVE(events->bytes, events->room, (size_t)(reader.end - reader.at));
    size_t expected = Py_MIN(items / 2, (size_t)(reader.end - reader.at) / sizeof(uint64_t));
    RESERVE(events->ends, events->ends_room, expected);
    RESERVE(events->numbers, events->numbers_room, expected);
    for (size_t i = 0; i < items / 2 && !reader.failed; i++) {
        uint64_t number = read_unsigned(&reader);
        Text event = read_value(&reader);
        if (!reader.failed)
            add_numbered_event(events, number, event);
    }
    if (reader.failed || items % 2 || reader.at != reader.end)
        Py_CLEAR(events);
    return events;
}

static PyObject *events_of_frame(PyTypeObject *type, PyObject *args)
{
    PyObject *body;
    EventFrame frame;
    if (!PyArg_ParseTuple(args, "SK", &body, &frame.kind))
        return NULL;
    Events *events = read_event_frame(type, text_of_bytes(body), &frame);
    if (events == NULL)
        Py_RETURN_NONE;
    return Py_BuildValue("KKKKN", frame.kind, frame.time_ns, frame.last_event_seq, frame.answered,
                         events);
}

// clang-format off
PyTypeObject EventsType = {
    PyVarObject_HEAD_INIT(NULL, 0)
    .tp_name = "replicated_exchange.native.core.Events",
    .tp_basicsize = sizeof(Events),
    .tp_flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE,
    .tp_new = PyType_GenericNew,
    .tp_dealloc = (destructor)events_dealloc,
    .tp_as_sequence = &(PySequenceMethods){.sq_length = (lenfunc)events_length},
    .tp_methods = (PyMethodDef[]){
        {"add_packed", METHOD(events_add_packed), METH_O, NULL},
        {"packed", METHOD(events_packed), METH_VARARGS, NULL},
        {"number", METHOD(events_number), METH_O, NULL},
        {"kinds", METHOD(events_kinds), METH_NOARGS, NULL},
        {"has_kind", METHOD(events_has_kind), METH_O, NULL},
        {"deliver", METHOD(events_deliver), METH_VARARGS, NULL},
        {"frame", METHOD(events_frame), METH_VARARGS, NULL},
        {"of_frame", METHOD(events_of_frame), METH_VARARGS | METH_CLASS, NULL},
        {0},
    },
};
