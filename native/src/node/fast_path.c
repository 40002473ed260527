/* The object of the fast path, and the calls by which Python enters it. native/core.pyi and
 * cluster/fast_path.py have their contracts. */
#include "fast_path.h"

#include <structmember.h>

NodeLayout node_layout;

/* Python divides a longer run of frames into time slices. */
enum { FRAMES_AT_ONCE = 64 };

/* --- the start and the end of each call --- */

static void release(FastPath *way, size_t held_count)
{
    while (way->held_count > held_count) {
        PyObject *object = way->held[--way->held_count];
        Py_DECREF(object);
    }
}

/* Stop the node if Python has raised, and release what was held since `held_count`. Returns a new
 * reference to `result`, or NULL for an exception that no handler is meant to catch. */
static PyObject *leave(FastPath *way, size_t held_count, PyObject *result)
{
    if (has_raised() && PyErr_ExceptionMatches(PyExc_Exception)) {
        PyObject *error = catch_exception(way);
        SEND(way->Consensus, fail, error);
    }
    result = has_raised() ? NULL : Py_NewRef(result);
    release(way, held_count);
    return result;
}

static PyObject *flag(bool value)
{
    return value ? Py_True : Py_False;
}

/* --- messages --- */

static bool take_from_peer(FastPath *way, PyObject *peer, PyObject *epoch, Text body)
{
    AppendEntries entries;
    Acknowledgement answer;
    if (!way->is_open || has_raised())
        return false;
    if (is_leader(way))
        return read_acknowledgement(body, &answer) &&
               take_acknowledgement(way, peer, whole(epoch), &answer);
    return read_append_entries(body, &entries) && take_next_entry(way, peer, &entries);
}

static bool take_from_client(FastPath *way, PyObject *connection, Text body)
{
    Submission message;
    return way->is_open && !has_raised() && read_submission(body, &message) &&
           take_submission(way, connection, &message);
}

/* FrameReader.feed: the body of the frame at the start of `data`, if all of it is there. */
static bool first_frame(PyObject *frame_reader, Text data, Text *body)
{
    Reader reader = reader_of(data);
    *body = read_content(&reader, read_big(&reader, LENGTH_BYTES));
    return !reader.failed && PyByteArray_GET_SIZE(OF(frame_reader, FrameReader, _buffer)) == 0 &&
           (int64_t)body->size <= whole(OF(frame_reader, FrameReader, _max_bytes));
}

static Text behind(Text data, Text body)
{
    return (Text){body.at + body.size, data.size - LENGTH_BYTES - body.size};
}

static PyObject *rest_of(FastPath *way, PyObject *data, Text rest)
{
    return rest.size == text_of_bytes(data).size ? data : BYTES(rest.at, (Py_ssize_t)rest.size);
}

static bool are_valid(PyObject *const *args, Py_ssize_t count, Py_ssize_t expected,
                      PyTypeObject *first)
{
    if (count == expected && PyObject_TypeCheck(args[0], first) && PyBytes_Check(args[count - 1]))
        return true;
    PyErr_Format(PyExc_TypeError, "%zd arguments are needed: first a %s, and last bytes", expected,
                 first->tp_name);
    return false;
}

static PyObject *steady_peer_data(FastPath *way, PyObject *const *args, Py_ssize_t count)
{
    if (!are_valid(args, count, 2, node_layout._Link))
        return NULL;
    size_t held_count = way->held_count;
    PyObject *link = args[0], *peer = OF(link, _Link, peer_id);
    Text data = text_of_bytes(args[1]), body;
    set(&OF(link, _Link, last_received_s), CALL_BARE(way->loop_time));
    for (int taken = 0; taken < FRAMES_AT_ONCE && peer != Py_None; taken++) {
        if (!first_frame(OF(link, _Link, _reader), data, &body) ||
            !take_from_peer(way, peer, OF(link, PeerLink, epoch), body))
            break;
        data = behind(data, body);
    }
    return leave(way, held_count, rest_of(way, args[1], data));
}

static PyObject *steady_peer_frame(FastPath *way, PyObject *const *args, Py_ssize_t count)
{
    if (!are_valid(args, count, 3, &PyLong_Type))
        return NULL;
    size_t held_count = way->held_count;
    bool is_taken = take_from_peer(way, args[0], args[1], text_of_bytes(args[2]));
    return leave(way, held_count, flag(is_taken));
}

static PyObject *steady_client_data(FastPath *way, PyObject *const *args, Py_ssize_t count)
{
    if (!are_valid(args, count, 2, node_layout.ClientConnection))
        return NULL;
    size_t held_count = way->held_count;
    PyObject *connection = args[0], *reader = OF(connection, ClientConnection, _reader);
    Text data = text_of_bytes(args[1]), body;
    int taken = 0;
    while (taken < FRAMES_AT_ONCE && !is_true(OF(connection, ClientConnection, _is_behind)) &&
           first_frame(reader, data, &body) && take_from_client(way, connection, body)) {
        data = behind(data, body);
        taken++;
    }
    if (taken)
        set(&OF(connection, ClientConnection, last_received_s), CALL_BARE(way->loop_time));
    /* A live node saves the turn of the loop in which the others propose. */
    if (taken && way->is_live && data.size == 0)
        propose_next(way);
    else if (taken && way->is_live)
        propose_soon(way);
    return leave(way, held_count, rest_of(way, args[1], data));
}

static PyObject *steady_client_frame(FastPath *way, PyObject *const *args, Py_ssize_t count)
{
    if (!are_valid(args, count, 2, node_layout.ClientConnection))
        return NULL;
    size_t held_count = way->held_count;
    bool is_taken = take_from_client(way, args[0], text_of_bytes(args[1]));
    if (is_taken && way->is_live)
        propose_soon(way);
    return leave(way, held_count, flag(is_taken));
}

static PyObject *steady_propose_turn(FastPath *way, PyObject *Py_UNUSED(none))
{
    size_t held_count = way->held_count;
    set_flag(&MY(Leadership, _propose_scheduled), false);
    propose_next(way);
    return leave(way, held_count, Py_None);
}

/* --- flushes --- */

static PyObject *steady_flushed(FastPath *way, PyObject *job)
{
    size_t held_count = way->held_count;
    bool is_taken = IS_A(job, FlushJob) && take_flush(way, job);
    return leave(way, held_count, flag(is_taken || has_raised()));
}

/* Unlike the other calls, it raises what Python has raised. */
static PyObject *steady_write(FastPath *way, PyObject *job)
{
    if (job == Py_None || job != MY(Journal, _running) || !only_writes(way, job))
        return PyErr_Format(PyExc_ValueError, "this is not the running flush, or it needs a file");
    size_t held_count = way->held_count;
    write_flush(way, job);
    release(way, held_count);
    return has_raised() ? NULL : Py_NewRef(Py_None);
}

/* --- the object --- */

static PyObject *steady_open(FastPath *way, PyObject *Py_UNUSED(none))
{
    PyObject *core = MY(Consensus, _core), *timer = MY(Consensus, _timer);
    if (!IS_A(core, RaftCore) || !IS_A(timer, ElectionTimer))
        return PyErr_Format(PyExc_TypeError, "the consensus has parts of other classes");
    set(&way->RaftCore, core); /* each epoch has its own */
    set(&way->ElectionTimer, timer);
    way->is_open = true;
    Py_RETURN_NONE;
}

static PyObject *steady_close(FastPath *way, PyObject *Py_UNUSED(none))
{
    way->is_open = false;
    Py_RETURN_NONE;
}

static PyObject *steady_learn_classes(PyObject *Py_UNUSED(class), PyObject *classes)
{
    NodeLayout found;
    if (!PyDict_Check(classes))
        return PyErr_Format(PyExc_TypeError, "a dict of classes is needed");
#define X(Class, name) &&offset_of_slot(classes, #Class, #name, &found.Class##_##name)
    bool ok = true NODE_SLOTS(X);
#undef X
#define X(Class, name) &&offset_of_item(classes, #Class, #name, &found.Class##_##name)
    ok = ok NODE_TUPLE_FIELDS(X);
#undef X
#define X(Class) &&(found.Class = (PyTypeObject *)Py_XNewRef(class_named(classes, #Class)))
    ok = ok PARTS(X) OTHER_CLASSES(X);
#undef X
    if (!ok)
        return NULL;
    node_layout = found;
    Py_RETURN_NONE;
}

/* The value of a keyword. None, with an exception, if it is missing or of another class. */
static PyObject *given(PyObject *keywords, const char *name, PyTypeObject *class)
{
    PyObject *value = PyDict_GetItemString(keywords, name);
    if (value && PyObject_TypeCheck(value, class))
        return value;
    PyErr_Format(PyExc_TypeError, "the fast path needs %s, a %s", name, class->tp_name);
    return Py_None;
}

static PyObject *steady_new(PyTypeObject *class, PyObject *Py_UNUSED(args), PyObject *keywords)
{
    if (keywords == NULL || node_layout.Consensus == NULL)
        return PyErr_Format(PyExc_TypeError, "call learn_classes first, and give keywords");
    FastPath *way = allocated(class->tp_alloc(class, 0));
#define X(Class) way->Class = Py_NewRef(given(keywords, #Class, node_layout.Class));
    PARTS(X)
#undef X
#define X(name) way->name = Py_NewRef(given(keywords, #name, &PyBaseObject_Type));
    GIVEN(X)
#undef X
#define X(name) way->name = whole(given(keywords, #name, &PyLong_Type));
    WHOLES(X)
#undef X
#define X(name) way->name = real(given(keywords, #name, &PyFloat_Type));
    REALS(X)
#undef X
    PyObject *edges_s = given(keywords, "timing_edges_s", &PyTuple_Type);
    if (has_raised()) {
        Py_DECREF(way);
        return NULL;
    }
    way->edge_count = Py_MIN((size_t)PyTuple_GET_SIZE(edges_s), TIMING_EDGES_MAX);
    for (size_t i = 0; i < way->edge_count; i++)
        way->edges_s[i] = real(PyTuple_GET_ITEM(edges_s, i));
    return (PyObject *)way;
}

/* The way needs no tp_clear: each of its cycles passes through a part. */
static int steady_traverse(FastPath *way, visitproc visit, void *arg)
{
#define X(name) Py_VISIT(way->name);
    PARTS(X)
    GIVEN(X)
#undef X
    return 0;
}

static void steady_dealloc(FastPath *way)
{
    PyObject_GC_UnTrack(way);
#define X(name) Py_DECREF(way->name);
    PARTS(X)
    GIVEN(X)
#undef X
    free(way->held);
    Py_TYPE(way)->tp_free(way);
}

// clang-format off
static PyTypeObject FastPathType = {
    PyVarObject_HEAD_INIT(NULL, 0)
    .tp_name = "replicated_exchange.native.core.FastPath",
    .tp_basicsize = sizeof(FastPath),
    .tp_flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_HAVE_GC,
    .tp_new = steady_new,
    .tp_traverse = (traverseproc)steady_traverse,
    .tp_dealloc = (destructor)steady_dealloc,
    .tp_members = (PyMemberDef[]){
        {"is_open", T_BOOL, offsetof(FastPath, is_open), READONLY, NULL},
        {"entries", T_ULONGLONG, offsetof(FastPath, entries), READONLY, NULL},
        {0},
    },
    .tp_methods = (PyMethodDef[]){
        {"learn_classes", steady_learn_classes, METH_O | METH_CLASS, NULL},
        {"open", METHOD(steady_open), METH_NOARGS, NULL},
        {"close", METHOD(steady_close), METH_NOARGS, NULL},
        {"peer_data", METHOD(steady_peer_data), METH_FASTCALL, NULL},
        {"peer_frame", METHOD(steady_peer_frame), METH_FASTCALL, NULL},
        {"client_data", METHOD(steady_client_data), METH_FASTCALL, NULL},
        {"client_frame", METHOD(steady_client_frame), METH_FASTCALL, NULL},
        {"propose_turn", METHOD(steady_propose_turn), METH_NOARGS, NULL},
        {"flushed", METHOD(steady_flushed), METH_O, NULL},
        {"write", METHOD(steady_write), METH_O, NULL},
        {0},
    },
};
// clang-format on

bool add_fast_path(PyObject *module)
{
    PyObject *slots = allocated(PyList_New(0));
#define X(Class, name) #Class, #name,
    static const char *const names[] = {NODE_SLOTS(X)};
#undef X
    for (size_t i = 0; i < Py_ARRAY_LENGTH(names); i += 2)
        give_to_list(slots, allocated(Py_BuildValue("ss", names[i], names[i + 1])));
    Py_SETREF(slots, allocated(PyList_AsTuple(slots)));
    bool ok = PyModule_AddObjectRef(module, "NODE_SLOTS", slots) == 0;
    Py_DECREF(slots);
    return ok && PyModule_AddType(module, &FastPathType) == 0;
}
