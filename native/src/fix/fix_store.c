#include "fix_store.h"

#include "gateway/gateways.h"

enum { PAYLOAD_AT = 8, KIND_SENT = 1, KIND_RECEIVED = 2 };

static uint64_t load_little(const uint8_t *at, int size)
{
    uint64_t value = 0;
#pragma GCC unroll 8
    for (int i = 0; i < size; i++)
        value |= (uint64_t)at[i] << 8 * i;
    return value;
}

static uint8_t *store_little(uint8_t *at, uint64_t value, int size)
{
#pragma GCC unroll 8
    for (int i = 0; i < size; i++)
        at[i] = (uint8_t)(value >> 8 * i);
    return at + size;
}

/* --- CRC-32C ---------------------------------------------------------------------------------- */

/* The package crc32c cannot be called without Python objects. */

enum { SLICES = 16 };

/* The remainder of a byte that so many zeros follow. */
static uint32_t remainders[SLICES][256];

void prepare_crc32c(void)
{
    const uint32_t polynomial = 0x82f63b78;
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint32_t crc = byte;
        for (int zeros = 0; zeros < SLICES; zeros++) {
            for (int bit = 0; bit < 8; bit++)
                crc = crc >> 1 ^ (crc & 1 ? polynomial : 0);
            remainders[zeros][byte] = crc;
        }
    }
}

static uint32_t crc32c_by_tables(uint32_t crc, Text text)
{
    crc = ~crc;
    for (; text.size >= SLICES; text.at += SLICES, text.size -= SLICES) {
        uint32_t before = crc;
        crc = 0;
#pragma GCC unroll 16
        for (int i = SLICES - 1; i >= 0; i--)
            crc ^= remainders[SLICES - 1 - i][text.at[i] ^ (i < 4 ? before >> 8 * i & 0xff : 0)];
    }
    for (size_t i = 0; i < text.size; i++)
        crc = crc >> 8 ^ remainders[0][(crc ^ text.at[i]) & 0xff];
    return ~crc;
}

/* The build with sanitizers uses the tables, so that both ways are tested on one machine. */
#if defined(__x86_64__) && !defined(__SANITIZE_ADDRESS__)

__attribute__((target("sse4.2"))) static uint32_t crc32c_by_processor(uint32_t before, Text text)
{
    uint64_t crc = ~before;
#pragma GCC unroll 4
    for (; text.size >= 8; text.at += 8, text.size -= 8)
        crc = __builtin_ia32_crc32di(crc, load_little(text.at, 8));
    for (size_t i = 0; i < text.size; i++)
        crc = __builtin_ia32_crc32qi((uint32_t)crc, text.at[i]);
    return ~(uint32_t)crc;
}

#define crc32c (__builtin_cpu_supports("sse4.2") ? crc32c_by_processor : crc32c_by_tables)
#else
#define crc32c crc32c_by_tables
#endif

uint32_t continue_crc32c(uint32_t before, Text text)
{
    return crc32c(before, text);
}

/* --- records ---------------------------------------------------------------------------------- */

/* Write the length and the checksum of a record whose payload stands in its place. */
static void seal_record(uint8_t *record, const uint8_t *end)
{
    Text payload = text_between(record + PAYLOAD_AT, end);
    store_little(store_little(record, payload.size, 4), crc32c(0, payload), 4);
}

void write_record_head(uint8_t *record, size_t message_size, uint64_t seq, uint64_t event_seq)
{
    uint8_t *at = store_little(record + PAYLOAD_AT, KIND_SENT, 1);
    at = store_little(store_little(at, seq, 8), event_seq, 8);
    at = store_little(store_little(at, 0, 8), false, 1); /* answered_seq, is_admin */
    seal_record(record, at + message_size);
}

void write_received_record(uint8_t *record, uint64_t through_seq)
{
    uint8_t *at = store_little(record + PAYLOAD_AT, KIND_RECEIVED, 1);
    seal_record(record, store_little(at, through_seq, 8));
}

/* records.payload_at */
static Text payload_of(Text record)
{
    if (record.size <= PAYLOAD_AT || load_little(record.at, 4) > record.size - PAYLOAD_AT)
        return NO_TEXT;
    Text payload = {record.at + PAYLOAD_AT, load_little(record.at, 4)};
    return crc32c(0, payload) == load_little(record.at + 4, 4) ? payload : NO_TEXT;
}

/* SessionStore.read_frames */
PyObject *fix_stored_frames(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *records;
    Py_ssize_t count;
    if (!PyArg_ParseTuple(args, "Sn", &records, &count))
        return NULL;
    Text rest = text_of_bytes(records);
    Output frames = {.expected = rest.size};
    while (count > 0) {
        Text payload = payload_of(rest);
        const uint8_t *end = payload.at + payload.size;
        bool is_sent = payload.size > 0 && payload.at[0] == KIND_SENT;
        if (payload.size == 0 || (is_sent && end - rest.at < RECORD_HEAD)) {
            Py_XDECREF(frames.bytes);
            Py_RETURN_NONE;
        }
        if (is_sent)
            add_output(&frames, text_between(rest.at + RECORD_HEAD, end));
        count -= is_sent;
        rest = text_between(end, rest.at + rest.size);
    }
    return finish_output(&frames);
}
