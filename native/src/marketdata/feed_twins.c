/* The twins that publish and keep the messages of the feed. */
#include "base/twins.h"
#include "codecs/codecs.h"

static void append_int(Ref array, wide value)
{
    CALL(array, append, as_int(array, value));
}

/* With _Block.append, for the blocks of one chunk. */
static bool store_messages(Ref store, const Ref *values)
{
    const Blocks *blocks = (const Blocks *)values[0].object;
    Ref block = GET(store, _open), payload = GET(block, payload);
    if (!Py_IS_TYPE(values[0].object, &BlocksType) || !PyByteArray_Check(payload.object) ||
        blocks->count == 0 || blocks->count > int_of(GLOBAL(store, _MESSAGES_PER_CHUNK)))
        return false;
    append_int(GET(block, _firsts), GET_INT(block, end));
    append_int(GET(block, _offsets), length_of(payload));
    Ref framed = hold(store, new_bytes(blocks->bytes, blocks->bytes + blocks->size));
    CALL(payload, extend, framed.object);
    ADD_INT(block, end, blocks->count);
    ADD_INT(store, next_sequence_number, blocks->count);
    if (length_of(payload) >= int_of(GLOBAL(store, BLOCK_BYTES)))
        CALL(store, flush);
    return true;
}

/* For a delivery that follows the last one and has room. */
static bool note_arrival(Ref arrivals, const Ref *values)
{
    Ref firsts = GET(arrivals, _firsts);
    if (int_of(values[0]) != GET_INT(arrivals, _end) ||
        length_of(firsts) >= 2 * int_of(GLOBAL(arrivals, DELIVERIES_KEPT)))
        return false;
    CALL(firsts, append, values[0].object);
    Ref now_ns = CALL(arrivals, _clock_ns);
    CALL(GET(arrivals, _times_ns), append, now_ns.object);
    ADD_INT(arrivals, _end, int_of(values[1]));
    return true;
}

/* A send that fails is repeated by the method, which counts the error. */
static bool send_datagram(Ref sender, const Ref *values)
{
    CALL(GET(sender, _socket), sendto, values[0].object, values[1].object);
    if (sender.call->failed && PyErr_ExceptionMatches(PyExc_OSError)) {
        PyErr_Clear();
        return sender.call->failed = false;
    }
    ADD_INT(sender, sent, 1);
    return true;
}

/* With ItchPublisher._send. */
static void send_on_line(Ref publisher, Ref datagrams, Ref line)
{
    Ref groups = GET(publisher, _groups), unicast = GET(publisher, _unicast);
    Ref sender = GET(publisher, _sender);
    for (size_t i = 0; i < length_of(datagrams); i++) {
        PyObject *datagram = item_at(datagrams, i).object;
        if (!is_none(groups))
            CALL(sender, send, datagram, item_at(groups, (size_t)int_of(line)).object);
        if (!is_none(unicast))
            CALL(unicast, send, datagram, line.object);
    }
    PUT(publisher, _last_sent_s, CALL(publisher, _clock_s).object);
}

/* With ItchFeed.messages, for a batch of frequent events that continues the feed and its date. */
static bool publish_batch(Ref publisher, const Ref *values)
{
    const int64_t ns_per_day = 86400 * INT64_C(1000000000);
    Ref feed = GET(publisher, feed), store = GET(publisher, _store), line = GET(publisher, _line);
    Ref events = GET(values[0], events), dates = GET(GET(feed, dates), _entries);
    int64_t time_ns = (int64_t)GET_INT(values[0], time_ns);
    wide first = GET_INT(feed, next_sequence_number);
    if (!PyObject_TypeCheck(events.object, &EventsType) || time_ns < 0 || length_of(dates) == 0 ||
        GET_INT(item_at(dates, length_of(dates) - 1), day) != time_ns / ns_per_day ||
        HAS(feed, _day_starts) || first != GET_INT(store, next_sequence_number))
        return false;
    Feed names = {(uint64_t)(time_ns % ns_per_day), GET(feed, _stocks).object,
                  GET(feed, _locates).object};
    const Events *packed = (const Events *)events.object;
    Blocks *messages = (Blocks *)hold(feed, (PyObject *)new_blocks()).object;
    if (add_itch_messages(&names, packed, 0, messages) < packed->count)
        return false;
    if (messages->count > 0 && !is_none(line)) {
        Text session = text_of(GET(publisher, _session));
        Py_ssize_t limit = (Py_ssize_t)GET_INT(publisher, _max_payload);
        Ref datagrams = hold(feed, datagrams_of(session, (uint64_t)first, messages, limit));
        if (is_none(datagrams))
            return false;
        send_on_line(publisher, datagrams, line);
    }
    if (messages->count > 0) {
        PUT_INT(feed, next_sequence_number, first + messages->count);
        CALL(store, append, (PyObject *)messages);
    }
    return true;
}

const TwinEntry feed_twins[] = {
    {"marketdata.publisher.ItchPublisher.on_batch", publish_batch, 1},
    {"marketdata.publisher.LineSender.send", send_datagram, 2},
    {"marketdata.message_store.MessageStore.append", store_messages, 1},
    {"marketdata.arrivals.Arrivals.note", note_arrival, 2},
    {0},
};
