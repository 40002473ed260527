/* The twins of cluster/client.py: commands leave in a frame, and frames of events become batches.
 */
#include "base/twins.h"
#include "codecs/events.h"

enum { LENGTH_SIZE = 4, FRAME_HEAD = LENGTH_SIZE + 4 * LONGEST_HEAD };

/* --- commands --------------------------------------------------------------------------------- */

/* With _admit and ClientQueue.add_packed, for commands that fit into the open frame. */
static bool submit_packed(Ref client, const Ref *values)
{
    Ref commands = values[0], queue = GET(client, _queue);
    wide count = int_of(values[1]);
    if (count <= 0 || is_named(GET(client, _state), "refused") ||
        GET_INT(queue, pending) + count > GET_INT(client, _max_pending) ||
        GET_INT(queue, _parts_count) + count > int_of(GLOBAL(client, COMMANDS_PER_FRAME)))
        return false;
    if (!HAS(client, _flush_scheduled)) {
        PUT(client, _flush_scheduled, Py_True);
        CALL(client, _call_soon, GET(client, _flush).object);
    }
    append_to(GET(queue, _parts), commands.object);
    ADD_INT(queue, _parts_count, count);
    wide last_number = GET_INT(queue, answered) + ADD_INT(queue, pending, count);
    return give_back(client, as_int(client, last_number));
}

/* ClientQueue._end_frame: the open commands as a msgpack array. */
static Ref take_commands(Ref queue, size_t count)
{
    Text parts = text_of(take_joined(GET(queue, _parts)));
    Output array = {0};
    uint8_t *at = write_array(begin_output(&array, LONGEST_HEAD + parts.size), count);
    end_output(&array, store_bytes(at, parts.at, parts.size));
    PUT_INT(queue, _parts_count, 0);
    return hold_output(queue, &array);
}

/* cluster.codec.frame((_SUBMIT, first_number, commands)) */
static Ref submit_frame(Ref commands, uint64_t first_number)
{
    Text text = text_of(commands);
    Output frame = {0};
    uint8_t *start = begin_output(&frame, FRAME_HEAD + text.size), *body = start + LENGTH_SIZE;
    uint8_t *at = write_unsigned(write_array(body, 3), (uint64_t)int_of(GLOBAL(commands, _SUBMIT)));
    at = write_bin(write_unsigned(at, first_number), text);
    store_big(start, (uint64_t)(at - body), LENGTH_SIZE);
    end_output(&frame, at);
    return hold_output(commands, &frame);
}

/* With ClientQueue.pack and _send, for one frame and a connected leader. */
static bool flush(Ref client, const Ref *Py_UNUSED(values))
{
    Ref leader = GET(client, _leader), queue = GET(client, _queue);
    Ref transport = is_none(leader) ? leader : GET(leader, transport);
    wide count = GET_INT(queue, _parts_count);
    if (is_none(transport) || count == 0 || HAS(queue, _unsent))
        return false;
    PUT(client, _flush_scheduled, Py_False);
    wide last = GET_INT(queue, answered) + GET_INT(queue, pending), first = last - count + 1;
    Ref commands = take_commands(queue, (size_t)count), sent_s = CALL(client, _clock_s);
    Ref made = new_instance(GLOBAL(client, SubmitFrame)), trace = GET(client, trace);
    PUT_INT(made, first_number, first);
    PUT_INT(made, last_number, last);
    PUT(made, commands, commands.object);
    PUT(made, sent_s, sent_s.object);
    CALL(GET(queue, _frames), append, made.object);
    CALL(transport, write, submit_frame(commands, (uint64_t)first).object);
    if (HAS(trace, under_way))
        CALL(trace, sent, as_int(client, first), sent_s.object);
    return true;
}

/* --- events ----------------------------------------------------------------------------------- */

/* ClientQueue.answer, and the round trips of the frames that it completes. */
static void answer(Ref client, Ref queue, wide number, double arrived_s)
{
    wide newly = number - GET_INT(queue, answered);
    if (newly > 0) {
        PUT_INT(queue, answered, number);
        ADD_INT(queue, pending, -newly);
    }
    Ref frames = GET(queue, _frames);
    while (length_of(frames) && GET_INT(item_at(frames, 0), last_number) <= number) {
        double sent_s = float_of(GET(CALL(frames, popleft), sent_s));
        CALL(GET(client, round_trips), add, as_float(client, arrived_s - sent_s));
    }
}

/* list(zip(flat[::2], flat[1::2])) for the events of a frame that has been checked. */
static Ref unpacked_events(Ref client, Text body, size_t count)
{
    Ref events = hold(client, PyList_New(0));
    if (count == 0)
        return events;
    Ref bytes = hold(client, new_bytes(body.at, body.at + body.size));
    Ref flat = item_at(RUN(GLOBAL(client, unpack), bytes.object), EVENT_FRAME_FIELDS - 1);
    for (size_t i = 0; i < count; i++)
        append_to(events,
                  TUPLE(flat, item_at(flat, 2 * i).object, item_at(flat, 2 * i + 1).object).object);
    return events;
}

/* ClusterClient._events for a frame from the leader whose events are all new. */
static bool take_events(Ref client, Text body)
{
    EventFrame frame = {.kind = (uint64_t)int_of(GLOBAL(client, _EVENTS))};
    PyTypeObject *class = instance_of(GLOBAL(client, NumberedEvents), &PyType_Type);
    Events *packed = class ? read_event_frame(class, body, &frame) : NULL;
    if (packed == NULL)
        return false;
    Ref events = hold(client, (PyObject *)packed), queue = GET(client, _queue);
    wide passed = GET_INT(client, last_event_seq);
    if (passed < 0 || (packed->count && packed->numbers[0] <= passed) ||
        frame.answered > GET_INT(queue, answered) + GET_INT(queue, pending))
        return false;
    if (!HAS(client, keeps_packed))
        events = unpacked_events(client, body, packed->count);
    PyObject *last_event_seq = as_int(client, Py_MAX(passed, frame.last_event_seq));
    PUT(client, last_event_seq, last_event_seq);
    Ref arrived_s = CALL(client, _clock_s);
    answer(client, queue, frame.answered, float_of(arrived_s));
    Ref batch = NAMED_TUPLE(GLOBAL(client, EventBatch), as_int(client, frame.time_ns),
                            last_event_seq, GET(queue, answered).object, events.object);
    CALL(client, _on_batch, batch.object);
    double taken_s = float_of(CALL(client, _clock_s)) - float_of(arrived_s);
    CALL(GET(client, batch_timings), add, as_float(client, taken_s));
    Ref trace = GET(client, trace);
    if (HAS(trace, under_way))
        CALL(trace, answered, as_int(client, frame.answered), arrived_s.object);
    return true;
}

/* The `except` clause of NodeLink._read. */
static void pass_on_error(Ref link)
{
    PyObject *type, *error, *traceback;
    if (!PyErr_ExceptionMatches(PyExc_Exception))
        return;
    PyErr_Fetch(&type, &error, &traceback);
    PyErr_NormalizeException(&type, &error, &traceback);
    if (traceback)
        PyException_SetTraceback(error, traceback);
    Py_XDECREF(traceback);
    Py_DECREF(type);
    link.call->failed = false;
    CALL(link, _handle_error, hold(link, error).object);
}

/* Takes whole frames of events, and leaves the bytes from any other frame on to NodeLink._read. */
static bool data_received(Ref link, const Ref *values)
{
    Ref client = GET(link, _client), splitter = GET(link, _reader);
    if (!PyBytes_Check(values[0].object) || HAS(splitter, _buffer))
        return false;
    PUT(link, _last_received_s, CALL(link, _time).object);
    PUT(link, has_answered, Py_True);
    Reader rest = reader_of(text_of(values[0]));
    while (rest.at < rest.end && GET(client, _leader).object == link.object) {
        Reader next = rest;
        Text body = read_content(&next, read_big(&next, LENGTH_SIZE));
        if (next.failed || (wide)body.size > GET_INT(splitter, _max_bytes) ||
            !take_events(client, body))
            break;
        rest = next;
    }
    if (link.call->failed)
        pass_on_error(link);
    else if (rest.at < rest.end)
        CALL(link, _read, hold(link, new_bytes(rest.at, rest.end)).object);
    return true;
}

const TwinEntry client_twins[] = {
    {"cluster.client.ClusterClient.submit_packed", submit_packed, 2},
    {"cluster.client.ClusterClient._flush", flush, 0},
    {"cluster.client.NodeLink.data_received", data_received, 1},
    {0},
};
