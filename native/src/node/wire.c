/* The messages of the fast path: cluster/codec.py is the reference.
 *
 * A reader accepts a message only with its keys in the order in which a node writes them, and with
 * numbers from 0 to below WHOLE_MAX. Everything else is left to Python, valid or not. */
#include "fast_path.h"

enum { FIXMAP = 0x80, MSGPACK_FALSE = 0xc2, MSGPACK_TRUE = 0xc3, SUBMIT = 2 };
enum { APPEND_ENTRIES_KEYS = 6, ACKNOWLEDGEMENT_KEYS = 6, ID_DIGITS_MAX = 9, HEAD_MAX = 256 };

#define WORD(literal) ((Text){(const uint8_t *)literal, sizeof literal - 1})

static void read_word(Reader *reader, Text word)
{
    if (!texts_equal(read_str(reader), word))
        fail(reader);
}

static void read_byte(Reader *reader, uint8_t expected)
{
    if (read_big(reader, 1) != expected)
        fail(reader);
}

static int64_t read_whole(Reader *reader)
{
    uint64_t value = read_unsigned(reader);
    return (int64_t)(value < WHOLE_MAX ? value : fail(reader));
}

static int64_t read_field(Reader *reader, Text key)
{
    read_word(reader, key);
    return read_whole(reader);
}

/* Pass over a key if it comes next, and count it. */
static bool read_optional(Reader *reader, Text key, uint64_t *keys)
{
    Reader ahead = *reader;
    read_word(&ahead, key);
    if (ahead.failed)
        return false;
    *reader = ahead;
    ++*keys;
    return true;
}

static int64_t read_digits(Reader *reader)
{
    Text digits = read_str(reader);
    int64_t value = 0;
    if (digits.size == 0 || digits.size > ID_DIGITS_MAX)
        return (int64_t)fail(reader);
    for (size_t i = 0; i < digits.size; i++) {
        if (digits.at[i] < '0' || digits.at[i] > '9')
            return (int64_t)fail(reader);
        value = 10 * value + digits.at[i] - '0';
    }
    return value;
}

static bool has_ended(const Reader *reader)
{
    return !reader->failed && reader->at == reader->end;
}

bool read_append_entries(Text body, AppendEntries *message)
{
    Reader reader = reader_of(body);
    uint64_t head = read_big(&reader, 1), keys = APPEND_ENTRIES_KEYS;
    read_word(&reader, WORD("type"));
    read_word(&reader, WORD("append_entries"));
    *message = (AppendEntries){.term = read_field(&reader, WORD("term"))};
    message->commit_index = read_field(&reader, WORD("commit_index"));
    read_word(&reader, WORD("entries"));
    size_t entries = read_array(&reader);
    if ((message->has_entry = entries > 0)) {
        if (entries > 1 || read_array(&reader) != 3)
            return false;
        message->command = read_bin(&reader);
        message->entry_index = read_whole(&reader);
        message->entry_term = read_whole(&reader);
    }
    message->previous_index = read_field(&reader, WORD("prevLogIdx"));
    message->previous_term = read_field(&reader, WORD("prevLogTerm"));
    bool has_standby = read_optional(&reader, WORD("standby"), &keys);
    message->standby = has_standby ? read_digits(&reader) : NO_WHOLE;
    message->era = read_optional(&reader, WORD("era"), &keys) ? read_whole(&reader) : 0;
    return has_ended(&reader) && head == FIXMAP + keys &&
           (!message->has_entry || message->entry_index == message->previous_index + 1);
}

bool read_acknowledgement(Text body, Acknowledgement *message)
{
    Reader reader = reader_of(body);
    uint64_t head = read_big(&reader, 1), keys = ACKNOWLEDGEMENT_KEYS;
    read_word(&reader, WORD("type"));
    read_word(&reader, WORD("next_node_idx"));
    message->next_index = read_field(&reader, WORD("next_node_idx"));
    read_word(&reader, WORD("reset"));
    read_byte(&reader, MSGPACK_FALSE);
    read_word(&reader, WORD("success"));
    read_byte(&reader, MSGPACK_TRUE);
    message->term = read_field(&reader, WORD("term"));
    message->epoch = read_field(&reader, WORD("epoch"));
    message->era = read_optional(&reader, WORD("era"), &keys) ? read_whole(&reader) : 0;
    return has_ended(&reader) && head == FIXMAP + keys;
}

bool read_submission(Text body, Submission *message)
{
    Reader reader = reader_of(body);
    if (read_array(&reader) != 3 || read_unsigned(&reader) != SUBMIT)
        return false;
    message->first_number = read_whole(&reader);
    message->commands = read_bin(&reader);
    return has_ended(&reader) && message->first_number > 0;
}

static uint8_t *write_field(uint8_t *at, Text key, int64_t value)
{
    return write_signed(write_str(at, key), value);
}

/* Where the body of a new frame starts. */
static uint8_t *begin_frame(PyObject **frame, size_t most)
{
    *frame = allocated(PyBytes_FromStringAndSize(NULL, (Py_ssize_t)(LENGTH_BYTES + most)));
    return content_of(*frame) + LENGTH_BYTES;
}

static PyObject *end_frame(FastPath *way, PyObject *frame, const uint8_t *end)
{
    Py_ssize_t size = end - content_of(frame);
    store_big(content_of(frame), (uint64_t)size - LENGTH_BYTES, LENGTH_BYTES);
    _PyBytes_Resize(&frame, size);
    return hold(way, allocated(frame));
}

static uint8_t *write_digits(uint8_t *at, int64_t value)
{
    uint8_t digits[20], *end = digits + sizeof digits, *first = end;
    do
        *--first = (uint8_t)('0' + value % 10);
    while (value /= 10);
    return write_str(at, (Text){first, (size_t)(end - first)});
}

/* RaftCore._message, with the era of VoterLinks.stamp. */
PyObject *append_entries_frame(FastPath *way, const AppendEntries *message)
{
    PyObject *frame;
    bool has_standby = message->standby != NO_WHOLE, has_era = message->era != NO_WHOLE;
    uint8_t *at = begin_frame(&frame, HEAD_MAX + message->command.size);
    *at++ = (uint8_t)(FIXMAP + APPEND_ENTRIES_KEYS + has_standby + has_era);
    at = write_str(write_str(at, WORD("type")), WORD("append_entries"));
    at = write_field(at, WORD("term"), message->term);
    at = write_field(at, WORD("commit_index"), message->commit_index);
    at = write_array(write_str(at, WORD("entries")), message->has_entry);
    if (message->has_entry) {
        at = write_bin(write_array(at, 3), message->command);
        at = write_signed(write_signed(at, message->entry_index), message->entry_term);
    }
    at = write_field(at, WORD("prevLogIdx"), message->previous_index);
    at = write_field(at, WORD("prevLogTerm"), message->previous_term);
    if (has_standby)
        at = write_digits(write_str(at, WORD("standby")), message->standby);
    return end_frame(way, frame, has_era ? write_field(at, WORD("era"), message->era) : at);
}

/* guard.answer, as Consensus._acknowledge and VoterLinks.stamp complete it. */
PyObject *acknowledgement_frame(FastPath *way, const Acknowledgement *message)
{
    PyObject *frame;
    bool has_era = message->era != NO_WHOLE;
    uint8_t *at = begin_frame(&frame, HEAD_MAX);
    *at++ = (uint8_t)(FIXMAP + ACKNOWLEDGEMENT_KEYS + has_era);
    at = write_str(write_str(at, WORD("type")), WORD("next_node_idx"));
    at = write_field(at, WORD("next_node_idx"), message->next_index);
    at = store_big(write_str(at, WORD("reset")), MSGPACK_FALSE, 1);
    at = store_big(write_str(at, WORD("success")), MSGPACK_TRUE, 1);
    at = write_field(at, WORD("term"), message->term);
    at = write_field(at, WORD("epoch"), message->epoch);
    return end_frame(way, frame, has_era ? write_field(at, WORD("era"), message->era) : at);
}
