/* The pieces that a node sends to a reader of events. cluster.codec.Read has their format. */
#include "base/output.h"
#include "codecs.h"

enum { RECORD_FIELDS = 6, PIECE_FIELDS = 4, KINDS = 256, USUAL_EVENT_SIZE = 48 };

/* Python's decoder limits the depth of arrays, so it gets an event with more of them. */
enum { ARRAYS_OF_AN_EVENT = 500 };

static bool is_utf8(Text text)
{
    if (is_ascii(text))
        return true;
    PyObject *str = PyUnicode_DecodeUTF8((const char *)text.at, (Py_ssize_t)text.size, NULL);
    PyErr_Clear();
    Py_XDECREF(str);
    return str != NULL;
}

/* The next value, if Python is sure to unpack it: arrays, integers, texts, bytes and flags. */
static Text read_sound_value(Reader *reader)
{
    const uint8_t *start = reader->at;
    size_t arrays = 0;
    for (uint64_t left = 1; left > 0 && !reader->failed; left--) {
        uint8_t type = next_type(reader);
        if (type < 0x80 || (type >= 0xcc && type <= 0xcf)) {
            read_unsigned(reader);
        } else if (starts_str(type)) {
            if (!is_utf8(read_str(reader)))
                fail(reader);
        } else if (starts_array(type)) {
            left += ++arrays <= ARRAYS_OF_AN_EVENT ? read_array(reader) : fail(reader);
        } else if (type < 0x90 || type == 0xde || type == 0xdf) { /* a map */
            fail(reader);
        } else {
            skip_values(reader, 1);
        }
    }
    return (Text){start, (size_t)(reader->at - start)};
}

/* --- the node --------------------------------------------------------------------------------- */

typedef enum { NOT_ASKED, UNWANTED, WANTED_WITH_OWNER, WANTED } Wish;

typedef struct {
    PyObject *kinds, *hidden_kinds, *owners;
    uint8_t wishes[KINDS];
} Filter;

/* The reference to the key is released. */
static bool contains(PyObject *set, PyObject *key)
{
    bool is_in = PySet_Contains(set, key) == 1;
    Py_DECREF(key);
    return is_in;
}

static Wish wish_for(Filter *filter, uint64_t kind)
{
    if (filter->wishes[kind] == NOT_ASKED)
        filter->wishes[kind] = !contains(filter->kinds, new_unsigned(kind)) ? UNWANTED
                               : contains(filter->hidden_kinds, new_unsigned(kind))
                                   ? WANTED_WITH_OWNER
                                   : WANTED;
    return filter->wishes[kind];
}

/* Pass over an event, and return whether the reader gets it. */
static bool passes(Filter *filter, Reader *reader)
{
    size_t fields = read_array(reader);
    uint64_t kind = read_unsigned(reader);
    Text owner = read_str(reader);
    if (fields < 2 || kind >= KINDS || !is_utf8(owner))
        return fail(reader);
    skip_values(reader, fields - 2);
    Wish wish = wish_for(filter, kind);
    if (wish == UNWANTED || (wish == WANTED_WITH_OWNER && owner.size == 0))
        return false;
    return filter->owners == Py_None || contains(filter->owners, allocated(new_str(owner)));
}

/* An array of the values in `items`, which cannot be used afterwards. */
static PyObject *finish_array(Output *items, size_t count)
{
    PyObject *content = finish_output(items);
    Output array = {.expected = items->size};
    end_output(&array, write_array(begin_output(&array, LONGEST_HEAD), count));
    add_output(&array, text_of_bytes(content));
    Py_DECREF(content);
    return finish_output(&array);
}

/* cluster.client_port.readers.Reading.select */
PyObject *select_events(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *packed;
    unsigned long long first, start;
    Filter filter = {0};
    if (!PyArg_ParseTuple(args, "SKKO!O!O", &packed, &first, &start, &PyFrozenSet_Type,
                          &filter.kinds, &PyFrozenSet_Type, &filter.hidden_kinds, &filter.owners))
        return NULL;
    if (filter.owners != Py_None && !PyFrozenSet_Check(filter.owners))
        return PyErr_Format(PyExc_TypeError, "the owners must be a frozenset, or None");
    Reader reader = reader_of(text_of_bytes(packed));
    Output numbers = {0}, events = {.expected = (size_t)PyBytes_GET_SIZE(packed)};
    size_t count = read_array(&reader), taken = 0;
    for (size_t i = 0; i < count && !reader.failed; i++) {
        const uint8_t *event = reader.at;
        if (passes(&filter, &reader) && first + i >= start) {
            end_output(&numbers, write_unsigned(begin_output(&numbers, LONGEST_HEAD), first + i));
            add_output(&events, (Text){event, (size_t)(reader.at - event)});
            taken++;
        }
    }
    bool is_read = !reader.failed && reader.at == reader.end;
    if (is_read && taken < count)
        return Py_BuildValue("NN", finish_array(&numbers, taken), finish_array(&events, taken));
    Py_XDECREF(numbers.bytes);
    Py_XDECREF(events.bytes);
    return is_read ? Py_BuildValue("yO", "\x90", packed) : Py_NewRef(Py_None);
}

/* --- the reader ------------------------------------------------------------------------------- */

/* Read the numbers and the events of a record whose last event is `last`. */
static void read_numbered_events(Reader *reader, uint64_t last, Events *events)
{
    size_t given = read_array(reader);
    Reader numbers = *reader;
    skip_values(reader, given);
    size_t count = read_array(reader);
    if (given ? given != count : count > last)
        fail(reader);
    size_t expected = Py_MIN(count, (size_t)(reader->end - reader->at) / USUAL_EVENT_SIZE);
    RESERVE(events->bytes, events->room, expected * USUAL_EVENT_SIZE);
    RESERVE(events->ends, events->ends_room, expected);
    RESERVE(events->numbers, events->numbers_room, expected);
    for (size_t i = 0; i < count && !reader->failed; i++) {
        uint64_t number = given ? read_unsigned(&numbers) : last - count + 1 + i;
        add_numbered_event(events, number, read_sound_value(reader));
    }
    if (numbers.failed)
        fail(reader);
}

/* cluster.reader._numbered */
static PyObject *read_record(Reader *reader, PyTypeObject *type)
{
    if (read_array(reader) != RECORD_FIELDS)
        fail(reader);
    unsigned long long log_index = read_unsigned(reader), epoch = read_unsigned(reader);
    unsigned long long time_ns = read_unsigned(reader), last = read_unsigned(reader);
    Events *events = allocated(type->tp_alloc(type, 0));
    read_numbered_events(reader, last, events);
    unsigned long long first = events->count ? events->numbers[0] : last;
    return allocated(Py_BuildValue("KKKKKN", log_index, epoch, time_ns, first, last, events));
}

PyObject *read_piece(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *body;
    unsigned long long kind;
    PyTypeObject *type;
    if (!PyArg_ParseTuple(args, "SKO!", &body, &kind, &PyType_Type, &type))
        return NULL;
    if (!PyType_IsSubtype(type, &EventsType))
        return PyErr_Format(PyExc_TypeError, "a class of events is needed");
    Reader reader = reader_of(text_of_bytes(body));
    if (read_array(&reader) != PIECE_FIELDS || read_unsigned(&reader) != kind)
        Py_RETURN_NONE;
    unsigned long long standing = read_unsigned(&reader), last = read_unsigned(&reader);
    PyObject *records = allocated(PyList_New(0));
    for (size_t left = read_array(&reader); left > 0 && !reader.failed; left--)
        give_to_list(records, read_record(&reader, type));
    if (!reader.failed && reader.at == reader.end)
        return Py_BuildValue("KKN", standing, last, records);
    Py_DECREF(records);
    Py_RETURN_NONE;
}
