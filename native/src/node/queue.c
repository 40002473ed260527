/* On the leader, commands wait and become a batch: cluster/leader/leadership.py and
 * cluster/leader/sequencer.py are the reference. */
#include "fast_path.h"

#include "base/output.h"

/* --- the time of the log --- */

/* NodeClock.now_ns */
static PyObject *next_time(FastPath *way)
{
    int64_t offset_ns = whole(MY(NodeClock, _offset_ns)), last_ns = whole(MY(NodeClock, _last_ns));
    if (!is_true(MY(NodeClock, agrees)) || Py_MAX(Py_ABS(offset_ns), last_ns) >= WHOLE_MAX)
        return SEND(way->NodeClock, now_ns);
    int64_t steady_ns = read_clock_ns(way, MY(NodeClock, _steady_clock_ns));
    int64_t wall_ns = read_clock_ns(way, MY(NodeClock, _wall_clock_ns));
    if (Py_ABS(wall_ns - steady_ns - offset_ns) <= whole(MY(NodeClock, _limit_ns)))
        set_whole(&MY(NodeClock, _offset_ns), offset_ns = wall_ns - steady_ns);
    int64_t passed_ns = steady_ns - whole(MY(NodeClock, _last_steady_ns));
    int64_t least_ns = last_ns + passed_ns - passed_ns / way->slower;
    PyObject *now_ns = WHOLE(Py_MAX(steady_ns + offset_ns, least_ns));
    set_whole(&MY(NodeClock, _last_steady_ns), steady_ns);
    set(&MY(NodeClock, _last_ns), now_ns);
    return now_ns;
}

/* NodeClock.log_reached */
void log_reached(FastPath *way, int64_t time_ns)
{
    if (time_ns > whole(MY(NodeClock, _last_ns))) {
        set_flag(&MY(NodeClock, knows_time), true);
        set_whole(&MY(NodeClock, _last_ns), time_ns);
        int64_t steady_ns = read_clock_ns(way, MY(NodeClock, _steady_clock_ns));
        set_whole(&MY(NodeClock, _last_steady_ns), steady_ns);
    }
}

/* --- commands in --- */

static bool is_gateway(const FastPath *way, PyObject *client_id)
{
    return PyUnicode_GET_LENGTH(client_id) > 0 &&
           PyUnicode_Tailmatch(client_id, way->tool_prefix, 0, PY_SSIZE_T_MAX, -1) == 0;
}

/* Sequencer.add. Returns false for a client that it does not know. */
static bool add_frame(FastPath *way, PyObject *frame)
{
    PyObject *client_id = OF(frame, ClientFrame, client_id);
    PyObject *client = PyDict_GetItem(MY(Sequencer, _clients), client_id);
    if (client == NULL)
        return false;
    Text commands = text_of_bytes(OF(frame, ClientFrame, commands)), shape;
    int64_t size = (int64_t)commands.size + way->frame_overhead_bytes;
    PyObject *waiting = INSTANCE(_Waiting);
    add_whole(&MY(Sequencer, _arrivals), 1);
    add_whole(&MY(Sequencer, pending_bytes), size);
    set(&OF(waiting, _Waiting, arrival), MY(Sequencer, _arrivals));
    set(&OF(waiting, _Waiting, frame), frame);
    set_whole(&OF(waiting, _Waiting, count), (int64_t)count_of_commands(commands, &shape));
    set(&OF(waiting, _Waiting, shape), BYTES(shape.at, (Py_ssize_t)shape.size));
    set_whole(&OF(waiting, _Waiting, size), size);
    set(&OF(waiting, _Waiting, commands), Py_None);
    put(MY(Sequencer, _waiting), client_id, client);
    SEND(OF(client, _Client, frames), append, waiting);
    return true;
}

/* Leadership._queue, except for `propose_soon`. */
static void queue(FastPath *way, PyObject *frame)
{
    PyObject *now_s = CALL_BARE(way->monotonic), *trace = MY(Applier, _trace);
    if (whole(MY(Sequencer, pending_bytes)) == 0)
        set(&MY(Leadership, _first_waiting_s), now_s);
    if (trace != Py_None) {
        PyObject *first_number = OF(frame, ClientFrame, first_number);
        PyObject *arrival = TUPLE(OF(frame, ClientFrame, incarnation), first_number, now_s);
        SEND(OF(trace, NodeTrace, arrivals), append, arrival);
    }
    if (!add_frame(way, frame))
        SEND(way->Sequencer, add, frame);
}

void propose_soon(FastPath *way)
{
    if (!is_true(MY(Leadership, _propose_scheduled))) {
        set_flag(&MY(Leadership, _propose_scheduled), true);
        CALL(way->call_soon, hold(way, PyObject_GetAttr((PyObject *)way, INTERNED(propose_turn))));
    }
}

/* ClientConnection._submit, for commands of sessions that need no substitute. */
bool take_submission(FastPath *way, PyObject *connection, const Submission *message)
{
    PyObject *hello = OF(connection, ClientConnection, hello);
    PyObject *stream = OF(connection, ClientConnection, stream);
    if (!is_leader(way) || hello == Py_None || !is_true(OF(stream, EventStream, is_started)) ||
        is_true(OF(connection, ClientConnection, _is_closing)) ||
        !is_gateway(way, OF(hello, Hello, client_id)) ||
        whole(MY(Replica, rules)) < whole(MY(Upgrades, admits_all)))
        return false;
    PyObject *commands = BYTES(message->commands.at, (Py_ssize_t)message->commands.size);
    PyObject *sessions = CALL(way->submitted_sessions, commands, way->shapes);
    if (sessions == Py_None)
        return false;
    if (OF(connection, ClientConnection, names) != Py_None &&
        SEND(connection, _may_submit, commands, sessions) != Py_True)
        return true; /* it has been refused */
    queue(way, NAMED_TUPLE(ClientFrame, OF(hello, Hello, client_id), OF(hello, Hello, incarnation),
                           WHOLE(message->first_number), commands));
    if (!way->is_live)
        propose_soon(way);
    if (whole(MY(Sequencer, pending_bytes)) > whole(MY(Sequencer, _max_pending_bytes)))
        SEND(way->ClientPort, stop_reading);
    return true;
}

/* --- a batch --- */

/* _Client.command_ns */
static double command_ns(const FastPath *way, PyObject *client, PyObject *shape)
{
    PyObject *sums = PyDict_GetItem(OF(client, _Client, costs), shape);
    double cost_ns = sums ? real(PyTuple_GET_ITEM(sums, 0)) / real(PyTuple_GET_ITEM(sums, 1))
                          : (double)way->unknown_command_ns;
    return Py_MAX(cost_ns, (double)way->cheapest_command_ns);
}

/* Append the waiting frames of a client to `all`. False unless they are whole, and take less than
 * `share_ns` by measurements that still count. */
static bool fits_share(FastPath *way, PyObject *client, double share_ns, int64_t now_ns,
                       PyObject *all)
{
    if (now_ns - whole(OF(client, _Client, active_ns)) > way->remembered_ns)
        return false;
    PyObject *frames = list_of(way, OF(client, _Client, frames));
    for (Py_ssize_t i = 0; i < PyList_GET_SIZE(frames); i++) {
        PyObject *waiting = PyList_GET_ITEM(frames, i), *shape = OF(waiting, _Waiting, shape);
        share_ns -= real(OF(waiting, _Waiting, count)) * command_ns(way, client, shape);
        if (share_ns < 1.0 || OF(waiting, _Waiting, commands) != Py_None)
            return false;
        append_to(all, waiting);
    }
    return true;
}

static int by_arrival(const void *one, const void *other)
{
    int64_t first = whole(OF(*(PyObject *const *)one, _Waiting, arrival));
    int64_t second = whole(OF(*(PyObject *const *)other, _Waiting, arrival));
    return (first > second) - (first < second);
}

/* All waiting frames in the order of their arrival, if they are those of gateways and each gateway
 * needs less than its share of an entry. Else NULL. */
static PyObject *all_that_wait(FastPath *way, int64_t now_ns)
{
    PyObject *clients = MY(Sequencer, _waiting), *client_id, *client;
    if (now_ns >= whole(MY(Sequencer, _forget_at_ns)) ||
        whole(MY(Sequencer, pending_bytes)) > whole(MY(Sequencer, _max_batch_bytes)))
        return NULL;
    PyObject *all = hold(way, allocated(PyList_New(0)));
    double share_ns = (double)way->entry_ns / (double)PyDict_GET_SIZE(clients);
    for (Py_ssize_t i = 0; PyDict_Next(clients, &i, &client_id, &client);)
        if (!is_gateway(way, client_id) || !fits_share(way, client, share_ns, now_ns, all))
            return NULL;
    Py_ssize_t count = PyList_GET_SIZE(all);
    if (PyDict_GET_SIZE(clients) > 1 && count > 1)
        qsort(PySequence_Fast_ITEMS(all), (size_t)count, sizeof(PyObject *), by_arrival);
    for (Py_ssize_t i = 0; i < count; i++)
        set(&PySequence_Fast_ITEMS(all)[i], OF(PyList_GET_ITEM(all, i), _Waiting, frame));
    return all;
}

/* _continues */
static bool continues(const FastPath *way, PyObject *first, int64_t count, PyObject *frame)
{
    int64_t more = count_of_service_commands(frame);
    int64_t number = whole(OF(first, ClientFrame, first_number));
    int64_t next = whole(OF(frame, ClientFrame, first_number));
    return count > 0 && more > 0 && count + more <= way->joined_commands_max && number > 0 &&
           next == number + count && is_exact(next) &&
           PyObject_RichCompareBool(OF(first, ClientFrame, client_id),
                                    OF(frame, ClientFrame, client_id), Py_EQ) == 1 &&
           PyObject_RichCompareBool(OF(first, ClientFrame, incarnation),
                                    OF(frame, ClientFrame, incarnation), Py_EQ) == 1;
}

/* _one_frame */
static PyObject *one_frame(FastPath *way, PyObject **run, PyObject **end, int64_t count)
{
    Output commands = {0};
    end_output(&commands, write_array(begin_output(&commands, LONGEST_HEAD), (size_t)count));
    for (PyObject **frame = run; frame < end; frame++) {
        Reader reader = reader_of(text_of_bytes(OF(*frame, ClientFrame, commands)));
        read_array(&reader);
        add_output(&commands, (Text){reader.at, (size_t)(reader.end - reader.at)});
    }
    return NAMED_TUPLE(ClientFrame, OF(*run, ClientFrame, client_id),
                       OF(*run, ClientFrame, incarnation), OF(*run, ClientFrame, first_number),
                       hold(way, finish_output(&commands)));
}

/* _joined, for frames of gateways. */
static PyObject *joined(FastPath *way, PyObject *frames)
{
    if (PyList_GET_SIZE(frames) < 2)
        return frames;
    PyObject *fewer = hold(way, allocated(PyList_New(0)));
    PyObject **next = PySequence_Fast_ITEMS(frames), **end = next + PyList_GET_SIZE(frames);
    while (next < end) {
        PyObject **run = next++;
        int64_t count = count_of_service_commands(*run);
        while (next < end && continues(way, *run, count, *next))
            count += count_of_service_commands(*next++);
        append_to(fewer, next - run > 1 ? one_frame(way, run, next, count) : *run);
    }
    return fewer;
}

/* Sequencer.take_batch */
static PyObject *take_batch(FastPath *way, PyObject *now_ns)
{
    PyObject *clients = MY(Sequencer, _waiting), *client;
    if (!has_items(clients))
        return Py_None;
    PyObject *frames = all_that_wait(way, whole(now_ns));
    if (frames == NULL)
        return SEND(way->Sequencer, take_batch, now_ns);
    for (Py_ssize_t i = 0; PyDict_Next(clients, &i, NULL, &client);) {
        SEND(OF(client, _Client, frames), clear);
        set(&OF(client, _Client, active_ns), now_ns);
        set_whole(&OF(client, _Client, passed_over), 0);
    }
    PyDict_Clear(clients);
    set_flag(&MY(Sequencer, is_quick), whole(MY(Sequencer, pending_bytes)) <= way->quick_bytes);
    set_whole(&MY(Sequencer, pending_bytes), 0);
    add_whole(&MY(Sequencer, batches), 1);
    WATCH(stamped, now_ns);
    PyObject *batch =
        TUPLE(WHOLE(way->batch_version), MY(Sequencer, rules_version), now_ns, joined(way, frames));
    return CALL(way->pack, batch);
}

/* Whether the leader has nothing to do but to propose what the clients have sent. */
static bool only_serves(const FastPath *way)
{
    return way->is_open && is_leader(way) && MY(Leadership, _transfer_to) == Py_None &&
           MY(Leadership, _stop) == Py_None && !is_true(MY(Leadership, _is_spaced)) &&
           whole(MY(RaftCore, stop_index)) == 0 &&
           whole(MY(Replica, rules)) >= whole(MY(Upgrades, oldest));
}

/* Leadership._propose_next */
void propose_next(FastPath *way)
{
    if (is_true(MY(Leadership, _in_flight)))
        return;
    PyObject *now_ns = only_serves(way) ? next_time(way) : NULL;
    if (now_ns == NULL || SEND(way->service, urgent_command, now_ns) != Py_None ||
        SEND(way->service, has_timer) != Py_False) {
        SEND(way->Leadership, _propose_next);
        return;
    }
    set(&MY(Sequencer, rules_version), MY(Replica, rules));
    PyObject *payload = take_batch(way, now_ns);
    if (payload == Py_None)
        return;
    double proposed_s = read_clock(way, way->monotonic);
    add_timing(way, way->wait_timings, proposed_s - real(MY(Leadership, _first_waiting_s)));
    set_flag(&MY(Leadership, _in_flight), true);
    set_real(&MY(Leadership, _proposed_s), proposed_s);
    set(&MY(Leadership, _first_waiting_s), MY(Leadership, _proposed_s));
    propose(way, payload);
    if (!is_true(MY(ClientPort, is_reading)) &&
        whole(MY(Sequencer, pending_bytes)) <= whole(MY(Sequencer, _max_pending_bytes)) / 2)
        SEND(way->ClientPort, resume_reading);
}

/* Leadership.committed */
void batch_committed(FastPath *way)
{
    if (!is_true(MY(Leadership, _in_flight)) || whole(RAFT(raftCommitIndex)) != last_index(way)) {
        SEND(way->Leadership, committed);
        return;
    }
    double now_s = read_clock(way, way->monotonic);
    set(&MY(Leadership, _is_quick), MY(Sequencer, is_quick));
    set_flag(&MY(Leadership, _in_flight), false);
    set_real(&MY(Leadership, _counted_s), now_s);
    set(&MY(Leadership, _counted_proposed_s), MY(Leadership, _proposed_s));
    add_timing(way, way->replicate_timings, now_s - real(MY(Leadership, _proposed_s)));
    propose_next(way);
}

/* Leadership.may_take_long */
bool may_take_long(FastPath *way)
{
    bool is_slow = is_true(MY(Leadership, _service_is_slow)) || !is_true(MY(Leadership, _is_quick));
    if (whole(MY(Replica, applied_commands)) >= whole(MY(Leadership, _ask_service_at)))
        is_slow = SEND(way->Leadership, may_take_long) == Py_True;
    return is_slow || WATCH(may_take_long) == Py_True;
}

/* Sequencer.measured */
void learn_costs(FastPath *way, PyObject *frames, const int64_t *costs_ns, int64_t total_ns)
{
    int64_t of_frames_ns = 0;
    for (Py_ssize_t i = 0; i < PyTuple_GET_SIZE(frames); i++)
        of_frames_ns += costs_ns[i];
    double factor = Py_MAX((double)(total_ns - way->fixed_ns) / (double)Py_MAX(of_frames_ns, 1), 1);
    for (Py_ssize_t i = 0; i < PyTuple_GET_SIZE(frames); i++) {
        PyObject *frame = PyTuple_GET_ITEM(frames, i);
        PyObject *client =
            PyDict_GetItem(MY(Sequencer, _clients), OF(frame, ClientFrame, client_id));
        if (client == NULL)
            continue;
        Text start;
        double cost_ns = factor * (double)costs_ns[i];
        double count =
            (double)count_of_commands(text_of_bytes(OF(frame, ClientFrame, commands)), &start);
        PyObject *shape = BYTES(start.at, (Py_ssize_t)start.size);
        PyObject *past = PyDict_GetItem(OF(client, _Client, costs), shape);
        if (past) {
            cost_ns += way->weight_of_the_past * real(PyTuple_GET_ITEM(past, 0));
            count += way->weight_of_the_past * real(PyTuple_GET_ITEM(past, 1));
        }
        put(OF(client, _Client, costs), shape, TUPLE(REAL(cost_ns), REAL(count)));
    }
}
