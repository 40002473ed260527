#include "twins.h"

#include <stddef.h>

enum { MOST_VALUES = 6 };

static const TwinEntry *const tables[] = {client_twins, fix_twins, ouch_twins, timing_twins,
                                          feed_twins};

typedef struct {
    PyObject_HEAD
    vectorcallfunc call;
    const TwinEntry *entry;
    PyObject *method, *globals;
    PyObject *switches; /* the globals of `native`: tests turn the core off while they run */
    PyObject *dict;
} Twin;

static PyObject *is_compiled_name;

static PyObject *twin_call(PyObject *callable, PyObject *const *args, size_t flags,
                           PyObject *keywords)
{
    Twin *twin = (Twin *)callable;
    Py_ssize_t count = PyVectorcall_NARGS(flags);
    if (keywords || count != 1 + twin->entry->value_count ||
        PyDict_GetItem(twin->switches, is_compiled_name) != Py_True)
        return PyObject_Vectorcall(twin->method, args, flags, keywords);
    Call call; /* `held` needs no zeros */
    call.count = call.failed = 0;
    call.more = NULL;
    call.globals = twin->globals;
    call.result = Py_None;
    Ref refs[1 + MOST_VALUES];
    for (Py_ssize_t i = 0; i < count; i++)
        refs[i] = (Ref){args[i], &call};
    bool is_done = twin->entry->function(refs[0], refs + 1);
    PyObject *result = is_done && !call.failed ? Py_NewRef(call.result) : NULL;
    release_all(&call);
    return is_done || call.failed ? result : PyObject_Vectorcall(twin->method, args, flags, NULL);
}

static const TwinEntry *entry_named(const char *method)
{
    for (size_t i = 0; i < Py_ARRAY_LENGTH(tables); i++)
        for (const TwinEntry *entry = tables[i]; entry->method; entry++)
            if (strcmp(entry->method, method) == 0)
                return entry;
    return NULL;
}

static PyObject *twin_new(PyTypeObject *type, PyObject *args, PyObject *Py_UNUSED(keywords))
{
    const char *name;
    PyObject *method, *globals, *switches;
    if (!PyArg_ParseTuple(args, "sOO!O!", &name, &method, &PyDict_Type, &globals, &PyDict_Type,
                          &switches))
        return NULL;
    const TwinEntry *entry = entry_named(name);
    if (entry == NULL)
        return PyErr_Format(PyExc_ImportError, "the core has no twin of %s: build it again", name);
    assert(entry->value_count <= MOST_VALUES);
    if (is_compiled_name == NULL)
        is_compiled_name = allocated(PyUnicode_InternFromString("IS_COMPILED"));
    Twin *twin = allocated(type->tp_alloc(type, 0));
    twin->call = twin_call;
    twin->entry = entry;
    twin->method = Py_NewRef(method);
    twin->globals = Py_NewRef(globals);
    twin->switches = Py_NewRef(switches);
    return (PyObject *)twin;
}

static void twin_dealloc(Twin *twin)
{
    Py_DECREF(twin->method);
    Py_DECREF(twin->globals);
    Py_DECREF(twin->switches);
    Py_XDECREF(twin->dict);
    Py_TYPE(twin)->tp_free(twin);
}

static PyObject *twin_bind(PyObject *twin, PyObject *owner, PyObject *Py_UNUSED(class))
{
    return owner == NULL || owner == Py_None ? Py_NewRef(twin) : PyMethod_New(twin, owner);
}

// clang-format off
PyTypeObject TwinType = {
    PyVarObject_HEAD_INIT(NULL, 0)
    .tp_name = "replicated_exchange.native.core.Twin",
    .tp_basicsize = sizeof(Twin),
    .tp_flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_HAVE_VECTORCALL | Py_TPFLAGS_METHOD_DESCRIPTOR,
    .tp_new = twin_new,
    .tp_dealloc = (destructor)twin_dealloc,
    .tp_call = PyVectorcall_Call,
    .tp_vectorcall_offset = offsetof(Twin, call),
    .tp_descr_get = twin_bind,
    .tp_dictoffset = offsetof(Twin, dict),
    .tp_getset = (PyGetSetDef[]){{.name = "__dict__", .get = PyObject_GenericGetDict}, {0}},
};
