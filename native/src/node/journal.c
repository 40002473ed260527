/* Records and flushes: cluster/storage/journal.py, segment.py and cluster/consensus/disk_gate.py
 * are the reference. */
#include "fast_path.h"

enum { ENTRY_RECORD = 1, SYNC_MARK_RECORD = 6, COMMIT_RECORD = 7 };
enum { CRC_BYTES = 4, KIND_INDEX_TERM_BYTES = 17 };

/* (command, index, term), or NULL if the log does not hold it. */
PyObject *entry_at(const FastPath *way, int64_t index)
{
    PyObject *entries = MY(Journal, _entries);
    int64_t place = index - whole(MY(Journal, first_index));
    return place >= 0 && place < PyList_GET_SIZE(entries) ? PyList_GET_ITEM(entries, place) : NULL;
}

int64_t term_at(const FastPath *way, int64_t index)
{
    PyObject *entry = entry_at(way, index);
    return entry ? whole(PyTuple_GET_ITEM(entry, 2)) : NO_WHOLE;
}

/* encode_record, with the payload */
static PyObject *record_of(FastPath *way, uint8_t kind, int64_t index, int64_t term, Text payload)
{
    Py_ssize_t size = RECORD_BYTES + (Py_ssize_t)payload.size;
    PyObject *record = BYTES(NULL, size);
    uint8_t *checked = content_of(record) + CRC_BYTES;
    uint8_t *at = store_little(checked, KIND_INDEX_TERM_BYTES + payload.size, 4);
    at = store_little(store_little(store_big(at, kind, 1), (uint64_t)index, 8), (uint64_t)term, 8);
    store_bytes(at, payload.at, payload.size);
    PyObject *view = PyMemoryView_FromMemory((char *)checked, size - CRC_BYTES, PyBUF_READ);
    PyObject *crc = CALL(way->crc32c, hold(way, allocated(view)));
    store_little(content_of(record), (uint64_t)whole(crc), CRC_BYTES);
    return record;
}

/* encode_mark */
PyObject *sync_mark(FastPath *way, int64_t offset, int64_t segment_number)
{
    Text payload = {(const uint8_t *)"SYNCMARK", MARK_BYTES - RECORD_BYTES};
    return record_of(way, SYNC_MARK_RECORD, offset, segment_number, payload);
}

static void refuse_after_failure(FastPath *way)
{
    if (MY(Journal, _failure) != Py_None)
        SEND(way->Journal, _refuse_after_failure);
}

/* Journal._note */
static void note(FastPath *way, uint8_t kind, int64_t index, int64_t term, Text payload)
{
    refuse_after_failure(way);
    PyObject *record = record_of(way, kind, index, term, payload);
    if (has_raised())
        return;
    append_to(MY(Journal, _buffer), record);
    add_whole(&MY(Journal, _buffered_bytes), PyBytes_GET_SIZE(record));
}

/* Journal.add, for the entry after the last one. */
void add_entry(FastPath *way, PyObject *command, int64_t index, int64_t term)
{
    note(way, ENTRY_RECORD, index, term, text_of_bytes(command));
    if (!has_raised())
        append_to(MY(Journal, _entries), TUPLE(command, WHOLE(index), WHOLE(term)));
}

static bool is_flushing(const FastPath *way)
{
    return whole(MY(DiskGate, _started)) != whole(MY(DiskGate, _done));
}

static bool needs_sync(const FastPath *way)
{
    return PyList_GET_SIZE(MY(Journal, _buffer)) > 0;
}

bool disk_is_idle(const FastPath *way)
{
    return !is_flushing(way) && !needs_sync(way);
}

/* DiskGate.would_block */
bool flush_would_block(const FastPath *way)
{
    PyObject *running = MY(Journal, _running);
    int64_t waiting_bytes = whole(MY(Journal, _buffered_bytes));
    if (running != Py_None)
        waiting_bytes += PyBytes_GET_SIZE(OF(running, FlushJob, data));
    return whole(MY(DiskGate, _on_thread)) == 0 && waiting_bytes <= way->few_bytes;
}

/* DiskGate.hold, for the first message since the disk was idle. */
void send_when_durable(FastPath *way, PyObject *peer, PyObject *epoch, PyObject *frame)
{
    PyObject *ticket = WHOLE(whole(MY(DiskGate, _started)) + 1);
    SEND(MY(DiskGate, _messages), append, TUPLE(ticket, peer, epoch, frame));
}

static PyObject *take_buffer(FastPath *way)
{
    PyObject *records = MY(Journal, _buffer);
    PyObject *data = BYTES(NULL, whole(MY(Journal, _buffered_bytes)));
    uint8_t *at = content_of(data), *end = at + PyBytes_GET_SIZE(data);
    for (Py_ssize_t i = 0; i < PyList_GET_SIZE(records); i++) {
        Text record = text_of_bytes(PyList_GET_ITEM(records, i));
        if (record.size > (size_t)(end - at))
            return hold(way, BROKEN("the journal has more in its buffer than it has counted"));
        at = store_bytes(at, record.at, record.size);
    }
    PyList_SetSlice(records, 0, PY_SSIZE_T_MAX, NULL);
    set_whole(&MY(Journal, _buffered_bytes), 0);
    return data;
}

/* Journal.flush_begin */
static PyObject *begin_flush(FastPath *way)
{
    PyObject *committed = MY(Journal, _commit_index), *before = MY(Journal, _submitted);
    refuse_after_failure(way);
    if (whole(committed) != whole(OF(before, LogState, commit_index)))
        note(way, COMMIT_RECORD, whole(committed), 0, NO_TEXT);
    PyObject *job = INSTANCE(FlushJob), *last = WHOLE(last_index(way));
    PyObject *first = MY(Journal, first_index), *next = WHOLE(last_index(way) + 1);
    PyObject *term = MY(Journal, _term), *vote = MY(Journal, _voted_for);
    set(&OF(job, FlushJob, data), take_buffer(way));
    set(&OF(job, FlushJob, before), before);
    set(&OF(job, FlushJob, highest_index), last);
    set(&OF(job, FlushJob, first_index), first);
    set(&OF(job, FlushJob, durable_index), last);
    set(&OF(job, FlushJob, durable_term_vote), TUPLE(term, vote));
    set_flag(&OF(job, FlushJob, done), false);
    set_real(&OF(job, FlushJob, seconds), 0.0);
    if (has_raised())
        return NULL;
    set(&MY(Journal, _submitted), NAMED_TUPLE(LogState, first, next, committed, term, vote));
    set(&MY(Journal, _running), job);
    return job;
}

/* Journal.only_writes */
bool only_writes(const FastPath *way, PyObject *job)
{
    PyObject *segments = MY(SegmentWriter, _segments);
    Py_ssize_t count = PyList_GET_SIZE(segments), size = PyBytes_GET_SIZE(OF(job, FlushJob, data));
    if (count == 0 || size > way->few_bytes)
        return false;
    int64_t used = whole(OF(PyList_GET_ITEM(segments, count - 1), SegmentFile, used_bytes));
    int64_t in_oldest = whole(OF(PyList_GET_ITEM(segments, 0), SegmentFile, highest_index));
    return used + size + MARK_BYTES <= whole(MY(SegmentWriter, _written_end)) &&
           (count == 1 || in_oldest >= whole(OF(job, FlushJob, first_index)));
}

/* DiskGate.flush */
void flush(FastPath *way, bool at_once)
{
    PyObject *job = is_flushing(way) || !needs_sync(way) ? NULL : begin_flush(way);
    if (job == NULL)
        return;
    add_whole(&MY(DiskGate, _started), 1);
    set_real(&MY(DiskGate, _started_s), read_clock(way, way->loop_time));
    if (at_once && whole(MY(DiskGate, _on_thread)) == 0 && only_writes(way, job))
        run_flush(way, job);
    else
        SEND(MY(DiskGate, _flusher), submit, job);
}

/* The link on which a held (ticket, peer, epoch, frame) may leave after the running flush. NULL if
 * there is none, or if Python has made the message. */
static PyObject *link_for(FastPath *way, PyObject *held)
{
    bool is_served = whole(PyTuple_GET_ITEM(held, 0)) == whole(MY(DiskGate, _started));
    if (!is_served || !PyBytes_Check(PyTuple_GET_ITEM(held, 3)))
        return NULL;
    PyObject *link = clear_link(way, PyTuple_GET_ITEM(held, 1));
    bool is_same = link && whole(OF(link, PeerLink, epoch)) == whole(PyTuple_GET_ITEM(held, 2));
    return is_same ? link : NULL;
}

/* DiskGate._flushed, Journal.flush_end and Consensus._durable, after a quick flush. */
bool take_flush(FastPath *way, PyObject *job)
{
    if (!way->is_open || job != MY(Journal, _running) || OF(job, FlushJob, done) != Py_True ||
        MY(Journal, _failure) != Py_None || is_true(MY(DiskGate, _is_behind)) ||
        is_true(MY(DiskGate, _closed)) ||
        read_clock(way, way->loop_time) - real(MY(DiskGate, _started_s)) > way->slow_s)
        return false;
    PyObject *messages = list_of(way, MY(DiskGate, _messages)), *link = NULL;
    Py_ssize_t count = PyList_GET_SIZE(messages);
    if (count > 1 || (count == 1 && (link = link_for(way, PyList_GET_ITEM(messages, 0))) == NULL))
        return false;
    set(&MY(Journal, durable_index), OF(job, FlushJob, durable_index));
    set(&MY(Journal, durable_term_vote), OF(job, FlushJob, durable_term_vote));
    set(&MY(Journal, _running), Py_None);
    add_whole(&MY(DiskGate, _done), 1);
    if (link) {
        send_to_peer(way, link, PyTuple_GET_ITEM(PyList_GET_ITEM(messages, 0), 3));
        SEND(MY(DiskGate, _messages), clear);
    }
    if (whole(MY(DiskGate, _on_thread)))
        add_whole(&MY(DiskGate, _on_thread), -1);
    add_timing(way, MY(Journal, flush_timings), real(OF(job, FlushJob, seconds)));
    flush(way, false);
    if (is_leader(way))
        advance(way);
    return true;
}
