/* The hashes of the Merkle tree over the events. leaves.py, merkle.py and own_tree.py in
 * posttrade/audit are the reference. */
#include "base/output.h"
#include "codecs.h"
#include "sha256.h"

enum { SALT_SIZE = 16, NUMBER_SIZE = 8, LEAF = 0, NODE = 1, TILE_WIDTH = 256 };

typedef struct {
    Text key, blank_kinds;
    uint64_t number; /* of the next event */
    uint8_t *message;
    Output hashes;
} Leaves;

/* No event is longer than `input`. */
static Leaves begin_leaves(PyObject *key, uint64_t number, Text input, PyObject *blank_kinds)
{
    size_t room = (size_t)PyBytes_GET_SIZE(key) + HASH_SIZE + NUMBER_SIZE + input.size;
    return (Leaves){.key = text_of_bytes(key),
                    .blank_kinds = text_of_bytes(blank_kinds),
                    .number = number,
                    .message = allocated(malloc(room + MOST_PADDING)),
                    .hashes = {.expected = input.size}};
}

static PyObject *finish_leaves(Leaves *leaves, bool is_read)
{
    free(leaves->message);
    if (is_read && !PyErr_Occurred())
        return finish_output(&leaves->hashes);
    Py_XDECREF(leaves->hashes.bytes);
    return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
}

static bool is_blank(Text event, Text blank_kinds)
{
    Reader reader = reader_of(event);
    read_array(&reader);
    uint64_t kind = read_unsigned(&reader);
    return kind < blank_kinds.size && blank_kinds.at[kind];
}

static void add_leaf(Leaves *leaves, uint64_t time_ns, Text event)
{
    uint8_t *message = leaves->message, *hash = begin_output(&leaves->hashes, HASH_SIZE);
    uint64_t number = leaves->number++;
    store_big(store_bytes(message, leaves->key.at, leaves->key.size), number, NUMBER_SIZE);
    sha256(message, leaves->key.size + NUMBER_SIZE, hash);
    uint8_t *at = store_bytes(store_big(message, LEAF, 1), hash, SALT_SIZE);
    at = store_big(at, number, NUMBER_SIZE);
    if (!is_blank(event, leaves->blank_kinds))
        at = store_bytes(store_big(at, time_ns, NUMBER_SIZE), event.at, event.size);
    sha256(message, (size_t)(at - message), hash);
    end_output(&leaves->hashes, hash + HASH_SIZE);
}

/* Returns whether `packed` is a msgpack array. */
static bool add_leaves(Leaves *leaves, uint64_t time_ns, Text packed)
{
    Reader reader = reader_of(packed);
    for (size_t left = read_array(&reader); left > 0 && !reader.failed; left--) {
        const uint8_t *start = reader.at;
        skip_values(&reader, 1);
        add_leaf(leaves, time_ns, (Text){start, (size_t)(reader.at - start)});
    }
    return !reader.failed && reader.at == reader.end;
}

PyObject *leaf_hashes(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *key, *packed, *blank_kinds;
    unsigned long long number, time_ns;
    if (!PyArg_ParseTuple(args, "SKKSS", &key, &number, &time_ns, &packed, &blank_kinds))
        return NULL;
    Leaves leaves = begin_leaves(key, number, text_of_bytes(packed), blank_kinds);
    return finish_leaves(&leaves, add_leaves(&leaves, time_ns, text_of_bytes(packed)));
}

static uint64_t read_little(Reader *reader, int size)
{
    return __builtin_bswap64(read_big(reader, size)) >> (64 - 8 * size);
}

/* cluster/storage/event_store.py has the format. Returns whether the record is the next one. */
static bool add_record(Leaves *leaves, Reader *block)
{
    Reader record = reader_of(read_content(block, read_little(block, 4)));
    read_content(&record, 2 * NUMBER_SIZE); /* log index and term */
    uint64_t time_ns = read_little(&record, 8), first = read_little(&record, 8);
    uint64_t count = read_little(&record, 4);
    Text packed = read_content(&record, (size_t)(record.end - record.at));
    return first == leaves->number && add_leaves(leaves, time_ns, packed) &&
           leaves->number == first + count;
}

PyObject *block_hashes(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *key, *payload, *blank_kinds;
    unsigned long long first, end;
    if (!PyArg_ParseTuple(args, "SKKSS", &key, &first, &end, &payload, &blank_kinds))
        return NULL;
    Leaves leaves = begin_leaves(key, first, text_of_bytes(payload), blank_kinds);
    Reader block = reader_of(text_of_bytes(payload));
    bool is_read = true;
    while (is_read && leaves.number < end)
        is_read = add_record(&leaves, &block);
    return finish_leaves(&leaves, is_read);
}

PyObject *tile_root(PyObject *Py_UNUSED(module), PyObject *tile)
{
    uint8_t hashes[TILE_WIDTH * HASH_SIZE], pair[1 + 2 * HASH_SIZE + MOST_PADDING];
    size_t size = PyBytes_Check(tile) ? (size_t)PyBytes_GET_SIZE(tile) : 0;
    if (size < HASH_SIZE || size > sizeof hashes || (size & (size - 1)))
        Py_RETURN_NONE;
    memcpy(hashes, PyBytes_AS_STRING(tile), size);
    pair[0] = NODE;
    for (size_t width = size / HASH_SIZE / 2; width > 0; width /= 2) {
        for (size_t i = 0; i < width; i++) {
            memcpy(pair + 1, hashes + 2 * i * HASH_SIZE, 2 * HASH_SIZE);
            sha256(pair, 1 + 2 * HASH_SIZE, hashes + i * HASH_SIZE);
        }
    }
    return PyErr_Occurred() ? NULL : new_bytes(hashes, hashes + HASH_SIZE);
}
