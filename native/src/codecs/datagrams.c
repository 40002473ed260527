/* MoldUDP64 datagrams, made of blocks and joined to blocks: protocols/moldudp64.py and
 * Arbitrator.receive in marketdata/receiver.py are the reference. */
#include "blocks.h"
#include "codecs.h"

#include <sys/socket.h>

enum { SESSION_SIZE = 10, HEADER_SIZE = 20, MESSAGES_MAX = 0xfffe, DATAGRAM_MAX = 0xffff };

PyObject *datagrams_of(Text session, uint64_t first, const Blocks *blocks, Py_ssize_t max_payload)
{
    if (session.size != SESSION_SIZE || max_payload < HEADER_SIZE)
        Py_RETURN_NONE;
    PyObject *datagrams = allocated(PyList_New(0));
    for (size_t start = 0, stop; start < blocks->count; start = stop) {
        size_t from = start_of_block(blocks, start),
               last = from + (size_t)max_payload - HEADER_SIZE;
        size_t most = Py_MIN(blocks->count, start + MESSAGES_MAX);
        for (stop = start; stop < most && blocks->ends[stop] <= last;)
            stop++;
        if (stop == start) {
            Py_DECREF(datagrams);
            Py_RETURN_NONE;
        }
        size_t size = blocks->ends[stop - 1] - from;
        PyObject *datagram =
            allocated(PyBytes_FromStringAndSize(NULL, (Py_ssize_t)(HEADER_SIZE + size)));
        uint8_t *at = (uint8_t *)PyBytes_AS_STRING(datagram);
        at = store_bytes(at, session.at, SESSION_SIZE);
        at = store_big(store_big(at, first + start, 8), stop - start, 2);
        store_bytes(at, blocks->bytes + from, size);
        give_to_list(datagrams, datagram);
    }
    return datagrams;
}

PyObject *cut_datagrams(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *session;
    unsigned long long first;
    Blocks *blocks;
    Py_ssize_t max_payload;
    if (!PyArg_ParseTuple(args, "SKO!n", &session, &first, &BlocksType, &blocks, &max_payload))
        return NULL;
    return datagrams_of(text_of_bytes(session), first, blocks, max_payload);
}

/* Append the messages of a datagram's body, if there are exactly `count` and each has the length of
 * its type. */
static bool add_messages(Blocks *blocks, Text body, size_t count, const uint8_t *lengths)
{
    if (count > body.size)
        return false;
    RESERVE(blocks->ends, blocks->ends_room, blocks->count + count);
    Reader reader = reader_of(body);
    for (size_t i = 0; i < count; i++) {
        Text message = read_content(&reader, read_big(&reader, BLOCK_HEAD));
        if (message.size == 0 || message.size != lengths[message.at[0]])
            return false;
        blocks->ends[blocks->count + i] = blocks->size + (size_t)(reader.at - body.at);
    }
    if (reader.at != reader.end)
        return false;
    RESERVE(blocks->bytes, blocks->room, blocks->size + body.size);
    memcpy(blocks->bytes + blocks->size, body.at, body.size);
    blocks->size += body.size;
    blocks->count += count;
    return true;
}

/* Append a data packet of this session that continues the blocks. `*first` is the number of their
 * first message. */
static bool add_packet(Blocks *blocks, uint64_t *first, Text datagram, const char *session,
                       const uint8_t *lengths)
{
    if (datagram.size < HEADER_SIZE || memcmp(datagram.at, session, SESSION_SIZE) != 0)
        return false;
    uint64_t number = load_big(datagram.at + SESSION_SIZE, 8);
    size_t count = load_big(datagram.at + SESSION_SIZE + 8, 2);
    if (blocks->count == 0)
        *first = number;
    Text body = {datagram.at + HEADER_SIZE, datagram.size - HEADER_SIZE};
    return number > 0 && number <= INT64_MAX && number == *first + blocks->count && count > 0 &&
           count <= MESSAGES_MAX && add_messages(blocks, body, count, lengths);
}

PyObject *receive_datagrams(PyObject *Py_UNUSED(module), PyObject *args)
{
    static uint8_t buffer[DATAGRAM_MAX]; /* the interpreter's lock is held throughout */
    int descriptor, most, joined = 0;
    PyObject *session, *lengths, *other = NULL;
    if (!PyArg_ParseTuple(args, "iiSS", &descriptor, &most, &session, &lengths))
        return NULL;
    if (PyBytes_GET_SIZE(session) != SESSION_SIZE || PyBytes_GET_SIZE(lengths) != 256)
        return PyErr_Format(PyExc_ValueError, "a session has 10 bytes, and the lengths have 256");
    Blocks *blocks = new_blocks();
    uint64_t first = 0;
    while (joined < most && other == NULL) {
        ssize_t size = recv(descriptor, buffer, sizeof buffer, MSG_DONTWAIT);
        if (size < 0 && joined == 0 && errno != EAGAIN && errno != EINTR) {
            PyErr_SetFromErrno(PyExc_OSError);
            Py_DECREF(blocks);
            return NULL;
        }
        if (size < 0)
            break;
        if (add_packet(blocks, &first, (Text){buffer, (size_t)size}, PyBytes_AS_STRING(session),
                       text_of_bytes(lengths).at))
            joined++;
        else
            other = new_bytes(buffer, buffer + size);
    }
    return Py_BuildValue("iKNN", joined, (unsigned long long)first, blocks,
                         other ? other : Py_NewRef(Py_None));
}
