/* The pieces that a node sends to a reader of events. cluster.codec.Read has their format. */
#include "base/names.h"
#include "base/output.h"
#include "codecs.h"

enum { RECORD_FIELDS = 6, PIECE_FIELDS = 4, KINDS = 256 };

/* Python's decoder limits the depth of arrays, so it gets an event with more of them. */
enum { ARRAYS_OF_AN_EVENT = 500 };

static bool python_decodes(Text text)
{
    PyObject *str = PyUnicode_DecodeUTF8((const char *)text.at, (Py_ssize_t)text.size, NULL);
    PyErr_Clear();
    Py_XDECREF(str);
    return str != NULL;
}

static inline bool is_utf8(Text text)
{
    return is_ascii(text) || python_decodes(text);
}

/* Pass over numbers, flags and short texts of ASCII, and return how many of `count` are left. */
static inline uint64_t skip_plain_values(Reader *reader, uint64_t count)
{
    const uint8_t *at = reader->at, *end = reader->end;
    for (; count > 0 && at < end; count--) {
        if (*at < 0x80) {
            at++;
            continue;
        }
        size_t size = size_of_simple(*at);
        if (size == 0 || size > (size_t)(end - at) ||
            (*at < NIL && !is_ascii((Text){at + 1, size - 1})))
            break;
        at += size;
    }
    reader->at = at;
    return count;
}

/* The next value, if Python is sure to unpack it: arrays, integers, texts, bytes and flags. */
static Text read_sound_value(Reader *reader)
{
    const uint8_t *start = reader->at;
    size_t arrays = 0;
    for (uint64_t left = 1; !reader->failed && (left = skip_plain_values(reader, left)); left--) {
        uint8_t type = next_type(reader);
        if (starts_str(type)) {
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

enum { OWNERS_KEPT = 256 };

typedef struct {
    PyObject *kinds, *hidden_kinds, *wants_owner;
    uint8_t wishes[KINDS];
    uint8_t owner_wishes[OWNERS_KEPT]; /* by the hash of the owner */
    Text *asked_owners;                /* valid where there is a wish */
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
    if (filter->wants_owner == Py_None)
        return true;
    size_t place = name_hash(owner) % OWNERS_KEPT;
    uint8_t *known = &filter->owner_wishes[place];
    if (*known == NOT_ASKED || !texts_equal(filter->asked_owners[place], owner)) {
        PyObject *answer =
            PyObject_CallFunction(filter->wants_owner, "N", allocated(new_str(owner)));
        if (answer == NULL)
            return fail(reader);
        filter->asked_owners[place] = owner;
        *known = answer == Py_True ? WANTED : UNWANTED;
        Py_DECREF(answer);
    }
    return *known == WANTED;
}

/* The head of a record in the event store: cluster/storage/event_store.py has its format. */
enum { INDEX_AT = 4, FIRST_AT = 28, COUNT_AT = 36, STORED_HEAD = 40 };

static uint64_t little_endian(const uint8_t *at, int size)
{
    return __builtin_bswap64(load_big(at, size)) >> (64 - 8 * size);
}

static void add_array(Output *output, const Output *items, size_t count)
{
    end_output(output, write_array(begin_output(output, LONGEST_HEAD), count));
    if (count)
        add_output(output, (Text){text_of_bytes(items->bytes).at, items->size});
}

typedef struct {
    Filter filter;
    unsigned long long next_event_seq;
    Output records, numbers, events; /* the last two are of the present record */
    size_t count;
} Piece;

/* Reading._take. False: the record is left to Python. */
static bool take_record(Piece *piece, Text stored, bool is_last)
{
    if (stored.size < STORED_HEAD)
        return false;
    Text packed = {stored.at + STORED_HEAD, stored.size - STORED_HEAD};
    Reader reader = reader_of(packed);
    uint64_t first = little_endian(stored.at + FIRST_AT, 8);
    size_t count = read_array(&reader), taken = 0;
    if (count != little_endian(stored.at + COUNT_AT, 4) || first == 0 || first > INT64_MAX)
        return false;
    Output *records = &piece->records, *numbers = &piece->numbers;
    numbers->size = piece->events.size = 0;
    for (size_t i = 0; i < count && !reader.failed; i++) {
        const uint8_t *event = reader.at;
        if (passes(&piece->filter, &reader) && first + i >= piece->next_event_seq) {
            end_output(numbers, write_unsigned(begin_output(numbers, LONGEST_HEAD), first + i));
            add_output(&piece->events, (Text){event, (size_t)(reader.at - event)});
            taken++;
        }
    }
    piece->next_event_seq = first + count;
    if (taken || is_last) {
        uint8_t *at = begin_output(records, RECORD_FIELDS * LONGEST_HEAD);
        at = write_array(at, RECORD_FIELDS);
        for (int field_at = INDEX_AT; field_at < FIRST_AT; field_at += 8)
            at = write_unsigned(at, little_endian(stored.at + field_at, 8));
        end_output(records, write_unsigned(at, first + count - 1));
        add_array(records, numbers, taken < count ? taken : 0);
        add_array(records, &piece->events, taken);
        piece->count++;
    }
    return !reader.failed && reader.at == reader.end;
}

/* cluster.client_port.readers.Reading.piece_of */
PyObject *make_piece(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *stored;
    Text asked_owners[OWNERS_KEPT];
    Piece piece = {.filter.asked_owners = asked_owners};
    if (!PyArg_ParseTuple(args, "O!KO!O!O", &PyTuple_Type, &stored, &piece.next_event_seq,
                          &PyFrozenSet_Type, &piece.filter.kinds, &PyFrozenSet_Type,
                          &piece.filter.hidden_kinds, &piece.filter.wants_owner))
        return NULL;
    bool is_read = true;
    for (Py_ssize_t i = 0, last = PyTuple_GET_SIZE(stored) - 1; is_read && i <= last; i++) {
        PyObject *record = PyTuple_GET_ITEM(stored, i);
        is_read = PyBytes_Check(record) && take_record(&piece, text_of_bytes(record), i == last);
    }
    Py_XDECREF(piece.numbers.bytes);
    Py_XDECREF(piece.events.bytes);
    Output array = {.expected = piece.records.size};
    if (is_read)
        add_array(&array, &piece.records, piece.count);
    Py_XDECREF(piece.records.bytes);
    if (is_read)
        return Py_BuildValue("NK", finish_output(&array), piece.next_event_seq);
    return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
}

/* native.events.kinds_in */
PyObject *kinds_in(PyObject *Py_UNUSED(module), PyObject *args)
{
    bool is_found[KINDS] = {0};
    uint8_t kinds[KINDS], *end = kinds;
    for (Py_ssize_t i = 0; i < PyTuple_GET_SIZE(args); i++) {
        PyObject *array = PyTuple_GET_ITEM(args, i);
        Reader reader = reader_of(PyBytes_Check(array) ? text_of_bytes(array) : NO_TEXT);
        for (size_t left = read_array(&reader); left > 0; left--) {
            size_t fields = read_array(&reader);
            uint64_t kind = read_unsigned(&reader);
            if (fields == 0 || kind >= KINDS)
                Py_RETURN_NONE;
            skip_values(&reader, fields - 1);
            if (!is_found[kind])
                *end++ = (uint8_t)kind;
            is_found[kind] = true;
        }
        if (reader.failed || reader.at != reader.end)
            Py_RETURN_NONE;
    }
    return new_bytes(kinds, end);
}

/* --- the reader ------------------------------------------------------------------------------- */

/* Read the numbers and the events of a record whose last event is `last`. */
static void read_numbered_events(PyObject *body, Reader *reader, uint64_t last, Events *events)
{
    size_t given = read_array(reader);
    Reader numbers = *reader;
    skip_values(reader, given);
    size_t count = read_array(reader);
    if ((given ? given != count : count > last) || count > (size_t)(reader->end - reader->at))
        fail(reader);
    if (reader->failed || count == 0)
        return;
    events->piece = Py_NewRef(body);
    events->bytes = (uint8_t *)reader->at;
    events->numbers = allocated(PyMem_Malloc(count * (sizeof(uint64_t) + sizeof(size_t))));
    events->ends = (size_t *)(events->numbers + count);
    for (size_t i = 0; i < count && !reader->failed; i++) {
        events->numbers[i] = given ? read_unsigned(&numbers) : last - count + 1 + i;
        read_sound_value(reader);
        end_event(events, reader->at);
    }
    if (numbers.failed)
        fail(reader);
}

/* cluster.reader._numbered */
static PyObject *read_record(PyObject *body, Reader *reader, PyTypeObject *type)
{
    if (read_array(reader) != RECORD_FIELDS)
        fail(reader);
    unsigned long long log_index = read_unsigned(reader), epoch = read_unsigned(reader);
    unsigned long long time_ns = read_unsigned(reader), last = read_unsigned(reader);
    Events *events = allocated(type->tp_alloc(type, 0));
    read_numbered_events(body, reader, last, events);
    unsigned long long first = events->count ? events->numbers[0] : last;
    const uint64_t head[] = {log_index, epoch, time_ns, first, last};
    PyObject *record = allocated(PyTuple_New(RECORD_FIELDS));
    for (size_t i = 0; i < Py_ARRAY_LENGTH(head); i++)
        PyTuple_SET_ITEM(record, i, new_unsigned(head[i]));
    PyTuple_SET_ITEM(record, RECORD_FIELDS - 1, (PyObject *)events);
    return record;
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
        give_to_list(records, read_record(body, &reader, type));
    if (!reader.failed && reader.at == reader.end)
        return Py_BuildValue("KKN", standing, last, records);
    Py_DECREF(records);
    Py_RETURN_NONE;
}
