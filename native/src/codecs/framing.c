/* Messages behind a length of two bytes: blocks of MoldUDP64 and BinaryFILE, packets of SoupBinTCP.
 * protocols/moldudp64.py and protocols/soupbintcp.py are the reference. */
#include "blocks.h"
#include "codecs.h"

enum { LENGTH_SIZE = 2 };

PyObject *frame_blocks(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *messages, *prefix;
    if (!PyArg_ParseTuple(args, "OS", &messages, &prefix))
        return NULL;
    if (Py_IS_TYPE(messages, &BlocksType) && PyBytes_GET_SIZE(prefix) == 0) {
        const Blocks *blocks = (const Blocks *)messages;
        return allocated(
            PyBytes_FromStringAndSize((const char *)blocks->bytes, (Py_ssize_t)blocks->size));
    }
    if (!PyList_Check(messages))
        Py_RETURN_NONE;
    Text type = text_of_bytes(prefix);
    size_t size = 0;
    for (Py_ssize_t i = 0; i < PyList_GET_SIZE(messages); i++) {
        PyObject *message = PyList_GET_ITEM(messages, i);
        if (!PyBytes_Check(message) || type.size + text_of_bytes(message).size > UINT16_MAX)
            Py_RETURN_NONE;
        size += LENGTH_SIZE + type.size + text_of_bytes(message).size;
    }
    PyObject *framed = allocated(PyBytes_FromStringAndSize(NULL, (Py_ssize_t)size));
    uint8_t *at = (uint8_t *)PyBytes_AS_STRING(framed);
    for (Py_ssize_t i = 0; i < PyList_GET_SIZE(messages); i++) {
        Text message = text_of_bytes(PyList_GET_ITEM(messages, i));
        at = store_big(at, type.size + message.size, LENGTH_SIZE);
        at = store_bytes(store_bytes(at, type.at, type.size), message.at, message.size);
    }
    return framed;
}

PyObject *split_blocks(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *data;
    Py_ssize_t offset;
    if (!PyArg_ParseTuple(args, "On", &data, &offset))
        return NULL;
    if (!PyBytes_Check(data) || offset < 0)
        Py_RETURN_NONE;
    Reader reader = reader_of(text_of_bytes(data));
    read_content(&reader, (size_t)offset);
    PyObject *messages = allocated(PyList_New(0));
    while (reader.at < reader.end) {
        Text message = read_content(&reader, read_big(&reader, LENGTH_SIZE));
        give_to_list(messages, new_bytes(message.at, message.at + message.size));
    }
    if (reader.failed)
        Py_SETREF(messages, Py_NewRef(Py_None));
    return messages;
}

PyObject *split_packets(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *data, *type, *packets;
    Py_ssize_t longest;
    if (!PyArg_ParseTuple(args, "OSnO!", &data, &type, &longest, &PyList_Type, &packets))
        return NULL;
    Text all = PyBytes_Check(data) ? text_of_bytes(data) : NO_TEXT;
    Reader reader = reader_of(all);
    for (;;) {
        const uint8_t *start = reader.at;
        Text packet = read_content(&reader, read_big(&reader, LENGTH_SIZE));
        if (packet.size < 2 || (Py_ssize_t)packet.size > longest ||
            packet.at[0] != (uint8_t)PyBytes_AS_STRING(type)[0])
            return PyLong_FromSsize_t(start - all.at);
        PyObject *pair = allocated(PyTuple_New(2));
        PyTuple_SET_ITEM(pair, 0, Py_NewRef(type));
        PyTuple_SET_ITEM(pair, 1, new_bytes(packet.at + 1, packet.at + packet.size));
        PyObject_GC_UnTrack(pair);
        give_to_list(packets, pair);
    }
}
