#include "fix_ids.h"

static void add_id(IdSet *set, Text id, uint64_t hash)
{
    if (names_find(&set->names, id, hash) == NO_ENTRY)
        names_add(&set->names, id, hash);
}

bool claim_id(PyObject *sets, Py_ssize_t partition, Text id)
{
    uint64_t hash = name_hash(id);
    IdSet *own = NULL;
    for (Py_ssize_t number = 0; number < PyList_GET_SIZE(sets); number++) {
        PyObject *row = PyList_GET_ITEM(sets, number);
        if (!PyList_Check(row))
            return false;
        for (Py_ssize_t place = 0; place < PyList_GET_SIZE(row); place++) {
            IdSet *set = (IdSet *)PyList_GET_ITEM(row, place);
            if (!Py_IS_TYPE(set, &IdSetType))
                return false;
            if (number != partition && names_find(&set->names, id, hash) != NO_ENTRY)
                return false;
            if (number == partition && place == 0)
                own = set;
        }
    }
    if (own)
        add_id(own, id, hash);
    return own != NULL;
}

static bool as_id(PyObject *object, Text *id)
{
    Py_ssize_t size = 0;
    const char *text = PyUnicode_AsUTF8AndSize(object, &size);
    *id = (Text){(const uint8_t *)text, (size_t)size};
    return text != NULL;
}

static PyObject *ids_add(IdSet *self, PyObject *object)
{
    Text id;
    if (!as_id(object, &id))
        return NULL;
    add_id(self, id, name_hash(id));
    Py_RETURN_NONE;
}

static int ids_contains(IdSet *self, PyObject *object)
{
    Text id;
    return as_id(object, &id) ? names_find(&self->names, id, name_hash(id)) != NO_ENTRY : -1;
}

static Py_ssize_t ids_length(IdSet *self)
{
    return (Py_ssize_t)self->names.count;
}

static void ids_dealloc(IdSet *self)
{
    if (self->names.shards)
        names_free(&self->names);
    Py_TYPE(self)->tp_free(self);
}

// clang-format off
PyTypeObject IdSetType = {
    PyVarObject_HEAD_INIT(NULL, 0)
    .tp_name = "replicated_exchange.native.core.IdSet",
    .tp_basicsize = sizeof(IdSet),
    .tp_flags = Py_TPFLAGS_DEFAULT,
    .tp_new = PyType_GenericNew,
    .tp_dealloc = (destructor)ids_dealloc,
    .tp_as_sequence = &(PySequenceMethods){
        .sq_length = (lenfunc)ids_length,
        .sq_contains = (objobjproc)ids_contains,
    },
    .tp_methods = (PyMethodDef[]){
        {"add", METHOD(ids_add), METH_O, NULL},
        {0},
    },
};
// clang-format on
