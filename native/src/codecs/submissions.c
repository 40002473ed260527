/* The leader's check of submitted commands, without an object for each: SubmissionReader in
 * cluster/client_port/submissions.py is the reference, and describes the shapes. */
#include "codecs.h"

enum {
    ALLOWS_NUMBER = 1,
    ALLOWS_STR = 2,
    ALLOWS_BIN = 4,
    ALLOWS_NIL = 8,
    ALLOWS_NUMBERS = 16,
    ALLOWS_NIL_ITEMS = 32,
    IS_SESSION = 64,
};

/* A shape starts with the number of required fields. Each field has its flags, then two bytes with
 * its greatest length. */
enum { FIELD_SIZE = 3 };

static bool numbers_pass(Reader *reader, int flags, size_t longest)
{
    size_t count = read_array(reader);
    for (size_t i = 0; i < Py_MIN(count, longest); i++)
        if (!(flags & ALLOWS_NIL_ITEMS && read_nil(reader)))
            read_unsigned(reader);
    return count <= longest;
}

/* Negative numbers and texts beyond ASCII do not pass; Python judges them. */
static bool field_passes(Reader *reader, const uint8_t *field, Text *session)
{
    int flags = field[0], type = reader->at < reader->end ? *reader->at : NIL;
    if (type < 0x80 || (type >= 0xcc && type <= 0xcf)) {
        read_unsigned(reader);
        return flags & ALLOWS_NUMBER;
    }
    size_t longest = load_big(field + 1, 2);
    if ((type & 0xe0) == 0xa0 || (type >= 0xd9 && type <= 0xdb)) {
        Text text = read_str(reader);
        if (flags & IS_SESSION)
            *session = text;
        return flags & ALLOWS_STR && text.size <= longest && is_ascii(text);
    }
    if (type >= 0xc4 && type <= 0xc6)
        return flags & ALLOWS_BIN && read_bin(reader).size <= longest;
    if (type == NIL)
        return flags & ALLOWS_NIL && read_nil(reader);
    return flags & ALLOWS_NUMBERS && numbers_pass(reader, flags, longest);
}

static bool command_passes(Reader *reader, PyObject *shapes, Text *session)
{
    size_t fields = read_array(reader);
    uint64_t kind = read_unsigned(reader);
    if (fields-- == 0 || kind >= (size_t)PyTuple_GET_SIZE(shapes) ||
        !PyBytes_Check(PyTuple_GET_ITEM(shapes, kind)))
        return false;
    Text shape = text_of_bytes(PyTuple_GET_ITEM(shapes, kind));
    if (shape.size == 0 || fields < shape.at[0] || fields > (shape.size - 1) / FIELD_SIZE)
        return false;
    for (size_t i = 0; i < fields; i++)
        if (!field_passes(reader, shape.at + 1 + i * FIELD_SIZE, session))
            return false;
    return !reader->failed;
}

/* Let the last item of `shapes` judge the next command. Returns its session or None, or NULL. */
static PyObject *judged_by_python(Reader *reader, PyObject *shapes)
{
    const uint8_t *start = reader->at;
    skip_values(reader, 1);
    if (reader->failed || PyTuple_GET_SIZE(shapes) == 0)
        Py_RETURN_NONE;
    PyObject *judge = PyTuple_GET_ITEM(shapes, PyTuple_GET_SIZE(shapes) - 1);
    return PyObject_CallFunction(judge, "y#", start, (Py_ssize_t)(reader->at - start));
}

PyObject *submitted_sessions(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *commands, *shapes;
    if (!PyArg_ParseTuple(args, "SO!", &commands, &PyTuple_Type, &shapes))
        return NULL;
    Reader reader = reader_of(text_of_bytes(commands));
    size_t count = read_array(&reader), passed = 0;
    PyObject *sessions = allocated(PySet_New(NULL));
    for (Text session = NO_TEXT, last = NO_TEXT; passed < count; passed++) {
        Reader before = reader;
        PyObject *name;
        if (command_passes(&reader, shapes, &session)) {
            if (last.size > 0 && texts_equal(session, last))
                continue;
            last = session;
            name = allocated(new_str(session));
        } else {
            reader = before;
            name = judged_by_python(&reader, shapes);
        }
        if (name == NULL || name == Py_None) {
            Py_DECREF(sessions);
            return name;
        }
        if (PySet_Add(sessions, name) < 0)
            allocated(NULL);
        Py_DECREF(name);
    }
    if (count == 0 || reader.at != reader.end)
        Py_SETREF(sessions, Py_NewRef(Py_None));
    return sessions;
}
