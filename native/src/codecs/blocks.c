#include "blocks.h"

Blocks *new_blocks(void)
{
    return allocated(BlocksType.tp_alloc(&BlocksType, 0));
}

static void blocks_dealloc(Blocks *self)
{
    free(self->bytes);
    free(self->ends);
    Py_TYPE(self)->tp_free(self);
}

static Py_ssize_t blocks_length(Blocks *self)
{
    return (Py_ssize_t)self->count;
}

static PyObject *blocks_item(Blocks *self, Py_ssize_t place)
{
    if (place < 0 || (size_t)place >= self->count)
        return PyErr_Format(PyExc_IndexError, "there are %zu messages", self->count);
    Text message = message_of(self, (size_t)place);
    return new_bytes(message.at, message.at + message.size);
}

static PyObject *blocks_slice(const Blocks *self, size_t start, size_t count)
{
    Blocks *part = new_blocks();
    if (count == 0)
        return (PyObject *)part;
    size_t from = start_of_block(self, start);
    part->size = part->room = self->ends[start + count - 1] - from;
    part->count = part->ends_room = count;
    part->bytes = memcpy(allocated(malloc(part->size)), self->bytes + from, part->size);
    part->ends = allocated(malloc(count * sizeof *part->ends));
    for (size_t i = 0; i < count; i++)
        part->ends[i] = self->ends[start + i] - from;
    return (PyObject *)part;
}

static PyObject *blocks_subscript(Blocks *self, PyObject *key)
{
    if (!PySlice_Check(key)) {
        Py_ssize_t place = PyNumber_AsSsize_t(key, PyExc_IndexError);
        if (place == -1 && PyErr_Occurred())
            return NULL;
        return blocks_item(self, place < 0 ? place + (Py_ssize_t)self->count : place);
    }
    Py_ssize_t start, stop, step;
    if (PySlice_Unpack(key, &start, &stop, &step) < 0)
        return NULL;
    if (step != 1)
        return PyErr_Format(PyExc_ValueError, "a slice of messages has no step");
    Py_ssize_t count = PySlice_AdjustIndices((Py_ssize_t)self->count, &start, &stop, 1);
    return blocks_slice(self, (size_t)start, (size_t)count);
}

static PyObject *blocks_append(Blocks *self, PyObject *message)
{
    if (!PyBytes_Check(message) || PyBytes_GET_SIZE(message) > UINT16_MAX)
        return PyErr_Format(PyExc_ValueError, "a message is bytes, and at most 65,535 of them");
    Text text = text_of_bytes(message);
    end_block(self, store_bytes(begin_block(self, text.size), text.at, text.size));
    Py_RETURN_NONE;
}

// clang-format off
PyTypeObject BlocksType = {
    PyVarObject_HEAD_INIT(NULL, 0)
    .tp_name = "replicated_exchange.native.core.Blocks",
    .tp_basicsize = sizeof(Blocks),
    .tp_flags = Py_TPFLAGS_DEFAULT,
    .tp_new = PyType_GenericNew,
    .tp_dealloc = (destructor)blocks_dealloc,
    .tp_as_sequence = &(PySequenceMethods){
        .sq_length = (lenfunc)blocks_length,
        .sq_item = (ssizeargfunc)blocks_item,
    },
    .tp_as_mapping = &(PyMappingMethods){.mp_subscript = (binaryfunc)blocks_subscript},
    .tp_methods = (PyMethodDef[]){
        {"append", METHOD(blocks_append), METH_O, NULL},
        {0},
    },
};
