/* The messages, trades and quotes of usual log entries: Recorder.take in
 * posttrade/history/recorder.py is the reference. */
#include "base/output.h"
#include "codecs/codecs.h"
#include "records.h"

/* The fields of a cluster.reader.ReadBatch. */
enum { BATCH_TIME = 1, BATCH_EVENTS = 2 };

/* The new rows of one instrument. */
typedef struct {
    uint32_t locate;
    bool is_touched; /* by the present entry */
    Quote before;    /* that entry */
    Output trades, quotes;
} Rows;

typedef struct {
    PyObject *orders;
    Text states;
    unsigned long long time_ns, number; /* of the latest entry, and of the latest message */
    uint32_t *places;                   /* by stock locate: the place in `rows` plus 1, or 0 */
    Rows *rows;
    size_t count, room;
} Recording;

static uint32_t locate_of(Text message)
{
    return (uint32_t)load_big(message.at + 1, 2);
}

static Rows *rows_of(Recording *recording, uint32_t locate)
{
    if (recording->places[locate] == 0) {
        RESERVE(recording->rows, recording->room, recording->count + 1);
        recording->rows[recording->count++] = (Rows){.locate = locate};
        recording->places[locate] = (uint32_t)recording->count;
    }
    return &recording->rows[recording->places[locate] - 1];
}

static void start_row(const Recording *recording, Output *rows)
{
    add_array_item(rows, recording->time_ns);
    add_array_item(rows, recording->number);
}

/* One turn of Recorder._apply. False: the books have not changed. */
static bool record_message(Recording *recording, Text message)
{
    if (locate_of(message) >= recording->states.size)
        return false;
    Rows *rows = rows_of(recording, locate_of(message));
    if (!rows->is_touched)
        rows->before = feed_quote(recording->orders, rows->locate);
    rows->is_touched = true;
    const uint8_t type = message.at[0], *fields = message.at + ITCH_DELETE;
    uint64_t price = type == 'E'   ? feed_price(recording->orders, load_big(fields - 8, 8))
                     : type == 'P' ? load_big(fields + 13, 4)
                                   : 0;
    if (!feed_apply(recording->orders, message))
        return false;
    recording->number++;
    if (type == 'E' || type == 'P') {
        start_row(recording, &rows->trades);
        add_array_item(&rows->trades, price);
        add_array_item(&rows->trades, load_big(fields + (type == 'P'), 4));
        add_array_item(&rows->trades, load_big(message.at + message.size - 8, 8));
        add_array_item(&rows->trades, type);
    }
    return true;
}

/* Recorder._quote. The last quote of an instrument is that of its book before the entry. */
static void record_quote(Recording *recording, Rows *rows)
{
    Quote quote = feed_quote(recording->orders, rows->locate);
    if (rows->is_touched && memcmp(&quote, &rows->before, sizeof quote)) {
        start_row(recording, &rows->quotes);
        add_output(&rows->quotes, (Text){(const uint8_t *)&quote, sizeof quote});
        add_array_item(&rows->quotes, recording->states.at[rows->locate]);
    }
    rows->is_touched = false;
}

/* Returns the first message that is left to Python, which then also makes the entry's quotes. */
static size_t record_entry(Recording *recording, const Blocks *messages, size_t first)
{
    for (size_t i = first; i < messages->count; i++)
        if (!record_message(recording, message_of(messages, i)))
            return i;
    for (size_t i = first; i < messages->count; i++)
        record_quote(recording, rows_of(recording, locate_of(message_of(messages, i))));
    return messages->count;
}

/* NULL unless the batch has packed events, and a time that fits. */
static const Events *read_batch(PyObject *batch, unsigned long long *time_ns)
{
    if (!PyTuple_Check(batch) || PyTuple_GET_SIZE(batch) <= BATCH_EVENTS ||
        !PyObject_TypeCheck(PyTuple_GET_ITEM(batch, BATCH_EVENTS), &EventsType))
        return NULL;
    *time_ns = PyLong_AsUnsignedLongLong(PyTuple_GET_ITEM(batch, BATCH_TIME));
    if (!PyErr_Occurred())
        return (const Events *)PyTuple_GET_ITEM(batch, BATCH_EVENTS);
    PyErr_Clear();
    return NULL;
}

static PyObject *framed(const Blocks *messages, size_t start, size_t stop)
{
    const uint8_t *bytes = messages->bytes ? messages->bytes : NO_TEXT.at;
    return new_bytes(bytes + start_of_block(messages, start),
                     bytes + start_of_block(messages, stop));
}

static PyObject *finish_rows(Recording *recording)
{
    PyObject *all = allocated(PyList_New(0));
    for (size_t i = 0; i < recording->count; i++) {
        Rows *rows = &recording->rows[i];
        give_to_list(all, allocated(Py_BuildValue("INN", rows->locate, finish_output(&rows->trades),
                                                  finish_output(&rows->quotes))));
    }
    free(recording->rows);
    free(recording->places);
    return all;
}

PyObject *record_history(PyObject *Py_UNUSED(module), PyObject *args)
{
    Recording recording = {0};
    Feed feed;
    PyObject *states, *batches;
    Py_ssize_t place, last = -1;
    unsigned long long end_ns, midnight_ns, timestamp, time_ns, last_ns = 0;
    if (!PyArg_ParseTuple(args, "O!(O!O!)SO!n(KKKK)K", &FeedOrdersType, &recording.orders,
                          &PyDict_Type, &feed.stocks, &PyDict_Type, &feed.locates, &states,
                          &PyList_Type, &batches, &place, &recording.time_ns, &end_ns, &midnight_ns,
                          &timestamp, &recording.number))
        return NULL;
    recording.states = text_of_bytes(states);
    recording.places = allocated(calloc(recording.states.size + 1, sizeof(uint32_t)));
    Blocks *messages = new_blocks();
    size_t made = 0, applied = 0;
    for (; place >= 0 && place < PyList_GET_SIZE(batches) && applied == made; place++) {
        const Events *events = read_batch(PyList_GET_ITEM(batches, place), &time_ns);
        if (events == NULL || time_ns >= end_ns)
            break;
        time_ns = Py_MAX(time_ns, recording.time_ns);
        feed.time_ns = Py_MAX(time_ns - midnight_ns, timestamp);
        if (add_itch_messages(&feed, events, 0, messages) < events->count)
            break;
        recording.time_ns = time_ns;
        if (messages->count > made) {
            applied = record_entry(&recording, messages, made);
            made = messages->count;
            last = place;
            last_ns = time_ns;
        }
    }
    PyObject *result = Py_BuildValue("nKnKKNNN", place, recording.time_ns, last, last_ns,
                                     recording.number, framed(messages, 0, applied),
                                     framed(messages, applied, made), finish_rows(&recording));
    Py_DECREF(messages);
    return result;
}
