/* The twins of an OUCH gateway's turn: a read becomes commands, and a batch of events becomes
 * packets in the streams and on the sockets. */
#include "fix/fix_store.h"
#include "gateway/gateways.h"
#include "gateway/order_entry.h"

/* --- requests --------------------------------------------------------------------------------- */

/* Whether nothing of earlier reads waits in a connection. */
static bool is_drained(Ref connection)
{
    return !HAS(connection, _raw) && !HAS(connection, _inbox) && !HAS(connection, _problem) &&
           !HAS(connection, _is_turn_scheduled) && !HAS(connection, _is_reading_paused) &&
           !HAS(GET(connection, _reader), _buffer);
}

/* With _turn and OuchOrderEntry.accept_frequent, for a read that consists of whole frequent
 * requests. */
static bool data_received(Ref connection, const Ref *values)
{
    if (!is_named(GET(connection, state), "active") || !PyBytes_Check(values[0].object) ||
        !is_drained(connection))
        return false;
    Ref entry = GET(connection, _gateway), settings = GET(entry, settings);
    Ref session = value_for(GET(entry, sessions), GET(connection, username).object);
    Text rest = text_of(values[0]);
    wide room = GET_INT(settings, max_pending) - GET_INT(GET(entry, queue), pending);
    wide per_frame = int_of(GLOBAL(entry, COMMANDS_PER_FRAME)), most = Py_MIN(room, per_frame);
    size_t longest = (size_t)GET_INT(settings, max_message_bytes);
    uint64_t days_before = (uint64_t)GET_INT(session, day) - 1;
    bool is_usual = is_none(GET(session, room_while_waiting)) &&
                    (wide)rest.size <= int_of(GLOBAL(entry, _BYTES_PER_TURN));
    Templates *templates = instance_of(GET(session, templates), &TemplatesType);
    if (!is_usual || templates == NULL)
        return false;
    Output output = {.expected = rest.size};
    wide count = translate_ouch(templates, &rest, (Py_ssize_t)most, longest, days_before, &output);
    Ref commands = hold_output(entry, &output), counters = GET(entry, counters);
    if (count == 0 || rest.size > 0)
        return false;
    Ref now_ns = CALL(entry, clock_ns);
    PUT(connection, last_received_ns, now_ns.object);
    Ref last_number = submit_traced(entry, session, commands, count, now_ns);
    CALL(GET(entry, _unanswered), append, TUPLE(entry, last_number.object, now_ns.object).object);
    ADD_INT(counters, messages_in, count);
    ADD_INT(counters, compiled_in, count);
    return true;
}

/* --- answers ---------------------------------------------------------------------------------- */

/* With MessageStream.add_packets. */
static bool add_frequent(Ref outbound, const Ref *values)
{
    Ref stream = values[1], all_ends = GET(stream, _ends);
    Answers answers = {.codes = text_of(GLOBAL(outbound, _CODES)),
                       .time_ns = (uint64_t)int_of(values[0]),
                       .message_bytes =
                           (uint64_t)int_of(item_at(all_ends, length_of(all_ends) - 1))};
    Py_ssize_t place = (Py_ssize_t)int_of(values[3]);
    const Events *events = numbered(values[2]);
    answers.orders = instance_of(GET(outbound, _orders), &OuchOrdersType);
    if (events == NULL || answers.orders == NULL || !has_codes(&answers))
        return false;
    place = answer_ouch(&answers, events, place);
    append_to(GET(stream, _new), hold_output(stream, &answers.packets).object);
    CALL(all_ends, frombytes, hold_output(stream, &answers.ends).object);
    return give_back(outbound, as_int(outbound, place));
}

/* _deliver, for a session of today whose events are all new. */
static bool deliver(Ref entry, Ref session, Ref events, PyObject *timestamp)
{
    if (HAS(session, is_partial) || numbered(events)->numbers[0] <= GET_INT(session, event_seq) ||
        GET_INT(session, day) < GET_INT(GET(entry, _days), today))
        return false;
    PUT(session, has_changed, Py_True);
    Ref place = CALL(GET(session, outbound), add_frequent, timestamp, GET(session, stream).object,
                     events.object, as_int(entry, 0));
    ADD_INT(GET(entry, counters), compiled_events, int_of(place));
    if (int_of(place) < (wide)length_of(events))
        CALL(entry, _convert, session.object, events.object, place.object, timestamp);
    CALL(entry, _send, session.object);
    return true;
}

/* _observe */
static void observe(Ref entry, wide answered)
{
    Ref groups = GET(entry, _unanswered);
    for (bool is_first = true;
         length_of(groups) && int_of(item_at(item_at(groups, 0), 0)) <= answered;
         is_first = false) {
        wide received_ns = int_of(item_at(CALL(groups, popleft), 1));
        if (is_first)
            observe_latency(entry, int_of(CALL(entry, clock_ns)) - received_ns);
    }
}

static bool on_batch(Ref entry, const Ref *values)
{
    Ref batch = values[0], events = item_at(batch, BATCH_EVENTS), session, own;
    wide day_ns = int_of(GLOBAL(entry, NS_PER_DAY)),
         time_ns = int_of(item_at(batch, BATCH_TIME_NS));
    if (numbered(events) == NULL || HAS(entry, is_abandoned) || day_ns == 0 || time_ns < 0)
        return false;
    PyObject *timestamp = as_int(entry, time_ns % day_ns);
    Ref parts = sort_batch(entry, events), answered = item_at(batch, BATCH_ANSWERED);
    for (Py_ssize_t at = 0; next_item(parts, &at, &session, &own);)
        if (!HAS(session, is_disabled) && !deliver(entry, session, own, timestamp))
            CALL(entry, _deliver_unsaved, session.object, own.object, timestamp);
    PUT(entry, last_event_seq, item_at(batch, BATCH_LAST_EVENT_SEQ).object);
    observe(entry, int_of(answered));
    if (HAS(entry, _opening) || HAS(entry, _stalled))
        CALL(entry, _resume_connections, answered.object);
    return true;
}

/* --- writes ----------------------------------------------------------------------------------- */

static bool send_new(Ref entry, const Ref *values)
{
    Ref session = values[0], flushed = CALL(GET(session, stream), flush);
    Ref count = item_at(flushed, 1), connection = GET(session, connection);
    ADD_INT(GET(entry, counters), messages_out, int_of(count));
    if (int_of(count) && !is_none(connection))
        CALL(connection, write_new, item_at(flushed, 0).object, count.object);
    return true;
}

static bool flush_stream(Ref stream, const Ref *Py_UNUSED(values))
{
    wide total = (wide)length_of(GET(stream, _ends)) - 1;
    wide count = total - GET_INT(stream, _written_count);
    if (count == 0)
        return false;
    Ref packets = take_joined(GET(stream, _new)), offset = GET(stream, _size);
    PyObject *file = item_at(GET(stream, _files), 0).object;
    wide size = text_of(packets).size;
    PUT_INT(stream, _written_count, total);
    if (written_by(CALL(GLOBAL(stream, os), pwrite, file, packets.object, offset.object)) < size)
        CALL(stream, _write, packets.object);
    uint32_t checksum = (uint32_t)GET_INT(stream, _checksum);
    PUT_INT(stream, _checksum, continue_crc32c(checksum, text_of(packets)));
    ADD_INT(stream, _size, size);
    return give_back(stream, TUPLE(stream, packets.object, as_int(stream, count)).object);
}

/* For a client that keeps up. */
static bool write_new(Ref connection, const Ref *values)
{
    Ref transport = GET(connection, transport), entry = GET(connection, _gateway);
    if (HAS(connection, _is_catching_up) || is_none(transport) || is_none(GET(connection, _stream)))
        return false;
    ADD_INT(connection, _next, int_of(values[1]));
    PUT(connection, _sent_ns, CALL(entry, clock_ns).object);
    CALL(transport, write, values[0].object);
    if (int_of(CALL(transport, get_write_buffer_size)))
        CALL(connection, _check_buffer, transport.object);
    return true;
}

const TwinEntry ouch_twins[] = {
    {"gateway.ouch.connection.Connection.data_received", data_received, 1},
    {"gateway.ouch.order_entry.OuchOrderEntry.on_batch", on_batch, 1},
    {"gateway.ouch.outbound.Outbound.add_frequent", add_frequent, 4},
    {"gateway.ouch.order_entry.OuchOrderEntry._send", send_new, 1},
    {"gateway.ouch.stream.MessageStream.flush", flush_stream, 0},
    {"gateway.ouch.connection.Connection.write_new", write_new, 2},
    {0},
};
