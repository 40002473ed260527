/* All that leaves the fast path: calls of Python, clocks, sockets and the disk.
 *
 * Clocks, timers and transports are objects of the node's runtime, so the simulation and TLS need
 * no code of their own. In a live node they are functions of CPython and uvloop, which run no
 * Python code. */
#include "fast_path.h"

#include <sched.h>
#include <unistd.h>

PyObject *invoke_function(FastPath *way, PyObject *function, PyObject **arguments, size_t count)
{
    if (has_raised())
        return Py_None;
    return hold(way, PyObject_Vectorcall(function, arguments, count, NULL));
}

/* The arguments start with the object. It is held, because the method may replace its field. */
PyObject *invoke_method(FastPath *way, PyObject *name, PyObject **arguments, size_t count)
{
    if (has_raised())
        return Py_None;
    hold(way, Py_NewRef(arguments[0]));
    return hold(way, PyObject_VectorcallMethod(name, arguments, count, NULL));
}

PyObject *make_tuple(FastPath *way, PyTypeObject *class, PyObject **items, size_t count)
{
    Py_ssize_t size = (Py_ssize_t)count;
    PyObject *tuple = class == &PyTuple_Type ? PyTuple_New(size) : class->tp_alloc(class, size);
    allocated(tuple);
    for (Py_ssize_t i = 0; i < size; i++)
        PyTuple_SET_ITEM(tuple, i, Py_NewRef(items[i]));
    return hold(way, tuple);
}

double read_clock(FastPath *way, PyObject *clock)
{
    return real(CALL_BARE(clock));
}

int64_t read_clock_ns(FastPath *way, PyObject *clock)
{
    PyObject *now_ns = CALL_BARE(clock);
    return now_ns == Py_None ? 0 : whole(now_ns);
}

/* Timings.add */
void add_timing(FastPath *way, PyObject *timings, double seconds)
{
    size_t low = 0, high = way->edge_count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (way->edges_s[middle] < seconds)
            low = middle + 1;
        else
            high = middle;
    }
    set_real(&OF(timings, Timings, total_s), real(OF(timings, Timings, total_s)) + seconds);
    add_whole(&PySequence_Fast_ITEMS(OF(timings, Timings, _counts))[low], 1);
}

/* The connection to a peer, if the system has taken all that was written to it. Else NULL: the
 * bounds on what waits for a peer are in Python. */
PyObject *clear_link(FastPath *way, PyObject *peer)
{
    PyObject *link = PyDict_GetItem(way->links, peer);
    if (link == NULL || OF(link, PeerLink, transport) == Py_None)
        return NULL;
    hold(way, Py_NewRef(link));
    return whole(SEND(OF(link, PeerLink, transport), get_write_buffer_size)) == 0 ? link : NULL;
}

/* PeerNetwork.send */
void send_to_peer(FastPath *way, PyObject *link, PyObject *frame)
{
    set_flag(&OF(link, PeerLink, sent), true);
    SEND(OF(link, PeerLink, transport), write, frame);
}

void send_to_client(FastPath *way, PyObject *stream, PyObject *frame)
{
    SEND(OF(stream, EventStream, transport), write, frame);
}

/* Before work for which nobody waits. If the nodes share cores, the process that has just been
 * woken may need this one. */
void let_others_run(const FastPath *way)
{
    if (way->is_live)
        sched_yield();
}

/* The descriptor of the newest segment, or -1 if its object must make the calls. */
static int descriptor_of_journal(const FastPath *way)
{
#ifdef __linux__
    PyObject *file = MY(SegmentWriter, _file);
    if (way->is_live && Py_IS_TYPE(file, node_layout.RealDiskFile))
        return (int)whole(OF(file, RealDiskFile, _descriptor));
#endif
    return -1;
}

static void write_at(FastPath *way, int64_t offset, PyObject *data)
{
    int descriptor = descriptor_of_journal(way);
    Text text = text_of_bytes(data);
    ssize_t written = -1;
    if (descriptor >= 0 && !has_raised())
        written = pwrite(descriptor, text.at, text.size, offset);
    if (written != (ssize_t)text.size) /* unlike a sync, a write may be repeated */
        SEND(MY(SegmentWriter, _file), write_at, WHOLE(offset), data);
}

static void sync_data(FastPath *way)
{
    int descriptor = descriptor_of_journal(way);
    if (descriptor < 0 || has_raised()) {
        SEND(MY(SegmentWriter, _file), sync_data);
        return;
    }
#ifdef __linux__
    int failed;
    PyThreadState *thread = PyEval_SaveThread();
    while ((failed = fdatasync(descriptor)) && errno == EINTR)
        continue;
    PyEval_RestoreThread(thread);
    if (failed)
        PyErr_SetFromErrno(PyExc_OSError);
#endif
}

/* The exception that was raised, which no longer is. */
PyObject *catch_exception(FastPath *way)
{
    PyObject *class, *error, *traceback;
    PyErr_Fetch(&class, &error, &traceback);
    PyErr_NormalizeException(&class, &error, &traceback);
    if (traceback)
        PyException_SetTraceback(error, traceback);
    Py_XDECREF(class);
    Py_XDECREF(traceback);
    return hold(way, error);
}

/* Journal.flush_run and SegmentWriter.append, for a job that only writes. */
void write_flush(FastPath *way, PyObject *job)
{
    PyObject *segments = MY(SegmentWriter, _segments), *data = OF(job, FlushJob, data);
    PyObject *segment = PyList_GET_ITEM(segments, PyList_GET_SIZE(segments) - 1);
    int64_t start = whole(OF(segment, SegmentFile, used_bytes));
    int64_t end = start + PyBytes_GET_SIZE(data);
    double started_s = read_clock(way, way->monotonic);
    PyObject *mark = sync_mark(way, end, whole(OF(segment, SegmentFile, number)));
    write_at(way, start, data);
    sync_data(way);
    write_at(way, end, mark);
    if (has_raised()) {
        if (PyErr_ExceptionMatches(PyExc_OSError)) {
            PyObject *error = catch_exception(way);
            SEND(way->Journal, fail, error);
        }
        return;
    }
    set_whole(&OF(segment, SegmentFile, used_bytes), end + MARK_BYTES);
    if (whole(OF(job, FlushJob, highest_index)) > whole(OF(segment, SegmentFile, highest_index)))
        set(&OF(segment, SegmentFile, highest_index), OF(job, FlushJob, highest_index));
    add_whole(&MY(Journal, fsync_count), 1);
    add_whole(&MY(Journal, bytes_written), PyBytes_GET_SIZE(data));
    set_real(&OF(job, FlushJob, seconds), read_clock(way, way->monotonic) - started_s);
    set_flag(&OF(job, FlushJob, done), true);
}

/* FlushThread.run. Any other flusher makes its own calls. */
void run_flush(FastPath *way, PyObject *job)
{
    if (!way->is_live) {
        SEND(MY(DiskGate, _flusher), run, job);
        return;
    }
    write_flush(way, job);
    if (!has_raised() && !take_flush(way, job))
        SEND(way->DiskGate, _flushed, job, Py_None);
}
