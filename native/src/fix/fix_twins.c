/* The twins of a FIX gateway's turn: a read becomes commands, and a batch of events becomes records
 * in the stores and bytes on the sockets. */
#include "fix_frames.h"
#include "fix_store.h"
#include "gateway/gateways.h"
#include "gateway/order_entry.h"

static const wide NS_PER_SECOND = 1000000000;

/* The fields of a run in client_session.Unanswered, and two of store.Numbering. */
enum { RUN_COUNT, RUN_LAST_NUMBER, RUN_LAST_SEQ, RUN_RECEIVED_NS };
enum { VERSION = 0, IS_VERSION_OPEN = 3 };

/* --- the message log -------------------------------------------------------------------------- */

/* message_log.files.Kind, and the size of ENTRY there. */
enum { LOGGED_IN, LOGGED_OUT };
enum { ENTRY_BYTES = 13 };

/* ConnectionLog.sent, and ConnectionLog.received for whole messages without a password. */
static void log_messages(Ref log, uint8_t kind, Text data, wide now_ns)
{
    if (is_none(log))
        return;
    Ref pending = GET(log, pending), entries = GET(pending, entries);
    size_t size = length_of(entries);
    if ((wide)size >= GET_INT(pending, limit_bytes)) {
        ADD_INT(pending, missed_bytes, data.size);
        return;
    }
    if (!instance_of(entries, &PyByteArray_Type))
        return;
    if (PyByteArray_Resize(entries.object, (Py_ssize_t)(size + ENTRY_BYTES + data.size)) < 0) {
        log.call->failed = true;
        return;
    }
    uint8_t *at = (uint8_t *)PyByteArray_AS_STRING(entries.object) + size;
    *at++ = kind;
    for (int shift = 0; shift < 64; shift += 8)
        *at++ = (uint8_t)((uint64_t)now_ns >> shift);
    for (int shift = 0; shift < 32; shift += 8)
        *at++ = (uint8_t)(data.size >> shift);
    memcpy(at, data.at, data.size);
}

/* --- requests --------------------------------------------------------------------------------- */

/* RateLimit._room_at */
static wide room_at(Ref limit, wide now_ns)
{
    wide passed_ns = now_ns - GET_INT(limit, _last_ns), most = GET_INT(limit, _room_max);
    wide room = GET_INT(limit, _room) + Py_MAX(0, passed_ns) * GET_INT(limit, per_s);
    return Py_MIN(most, room);
}

/* RateLimit.take_allowed */
static void take_allowed(Ref limit, wide count, wide now_ns)
{
    if (count) {
        PUT_INT(limit, _room, room_at(limit, now_ns) - count * NS_PER_SECOND);
        PUT_INT(limit, _last_ns, now_ns);
    }
}

/* Whether nothing of earlier reads waits in a connection or its decoder. */
static bool is_drained(Ref connection, Ref decoder)
{
    return !HAS(connection, _unread) && !HAS(connection, _inbox) &&
           !HAS(connection, _reads_later) && !HAS(connection, is_reading_paused) &&
           !HAS(decoder, _buffer) && !HAS(decoder, _long) && !HAS(decoder, _resyncing) &&
           !HAS(decoder, _search_from);
}

/* The conditions of Trading.take_frequent, ClientSession.receive_frequent and
 * FixSession.allowance for `count` requests, without the rate limits. */
static bool accepts(Ref entry, Ref session, Ref fix, wide count)
{
    Ref settings = GET(entry, settings);
    wide next_in = GET_INT(fix, next_in), unanswered = GET_INT(GET(session, unanswered), count);
    return is_named(GET(fix, state), "active") && next_in > GET_INT(GET(fix, _gap), highest) &&
           next_in > GET_INT(GET(session, store), highest_answered) &&
           !HAS(GET(entry, outage), is_long) &&
           unanswered + count <= GET_INT(settings, max_pending_per_session) &&
           GET_INT(GET(entry, queue), pending) + count <= GET_INT(settings, max_pending);
}

/* ClientSession.receive_frequent: the commands of all `count` frames, or None. */
static Ref receive_all(Ref session, Ref fix, Text frames, Py_ssize_t count, wide now_ns)
{
    Ref orders = GET(fix, _limit), cancels = GET(fix, _cancel_limit);
    wide tolerance_ns = GET_INT(fix, _tolerance_ns), per_s = GET_INT(orders, per_s);
    Ref given = GET(session, translator);
    Translator translator;
    fix.call->failed = fix.call->failed || !fix_translator(given.object, &translator);
    if (fix.call->failed || per_s > NS_PER_SECOND) /* its bucket may exceed 64 bits */
        return none(fix);
    Allowance allowance = {(uint64_t)GET_INT(fix, next_in), (int64_t)(now_ns - tolerance_ns),
                           (int64_t)(now_ns + tolerance_ns), count, count};
    if (per_s) {
        allowance.orders = (Py_ssize_t)(room_at(orders, now_ns) / NS_PER_SECOND);
        allowance.cancels = (Py_ssize_t)(room_at(cancels, now_ns) / NS_PER_SECOND);
    }
    Allowance left = allowance;
    Output output = {.expected = frames.size / 2};
    bool is_whole =
        !fix.call->failed && translate_fix(&translator, &frames, count, &left, &output) == count;
    Ref commands = hold_output(fix, &output);
    if (!is_whole)
        return none(fix);
    ADD_INT(fix, next_in, count);
    PUT_INT(fix, _last_received_ns, now_ns);
    PUT_INT(fix, _test_sent_ns, 0);
    if (per_s) {
        take_allowed(orders, allowance.orders - left.orders, now_ns);
        take_allowed(cancels, allowance.cancels - left.cancels, now_ns);
    }
    return commands;
}

/* The end of Trading.take_frequent. */
static void submit(Ref entry, Ref session, Ref commands, wide count, Ref received_ns)
{
    Ref last_number = submit_traced(entry, session, commands, count, received_ns);
    Ref unanswered = GET(session, unanswered), counters = GET(entry, counters);
    PyObject *last_seq = as_int(entry, GET_INT(GET(session, fix), next_in) - 1);
    Ref run = TUPLE(entry, as_int(entry, count), last_number.object, last_seq, received_ns.object);
    CALL(GET(unanswered, _runs), append, run.object);
    ADD_INT(unanswered, count, count);
    add_key(GET(entry, waiting), session.object);
    ADD_INT(counters, messages_in, count);
    ADD_INT(counters, commands, count);
    ADD_INT(counters, compiled_in, count);
}

/* With drain() and OrderEntry.take, for a read that consists of whole frequent requests. */
static bool data_received(Ref connection, const Ref *values)
{
    if (!HAS(connection, core_reads) || HAS(connection, closing_since_ns) ||
        !PyBytes_Check(values[0].object))
        return false;
    Ref fix = GET(connection, session), decoder = GET(connection, _decoder);
    Ref log = GET(connection, log);
    Text data = text_of(values[0]), rest = data;
    if (is_none(fix) || !is_drained(connection, decoder) ||
        (!is_none(log) && HAS(log, unfinished)) ||
        (wide)data.size > int_of(GLOBAL(connection, _PIECE_BYTES)))
        return false;
    Py_ssize_t count = skip_frames(&rest, (Py_ssize_t)GET_INT(decoder, _max_message_bytes));
    Ref entry = GET(connection, _endpoint);
    Ref session = value_for(GET(entry, sessions), GET(fix, peer).object);
    if (count == 0 || rest.size > 0 || !accepts(entry, session, fix, count))
        return false;
    Ref now_ns = CALL(entry, clock_ns);
    Ref commands = receive_all(session, fix, data, count, int_of(now_ns));
    if (is_none(commands))
        return false;
    log_messages(log, LOGGED_IN, data, int_of(now_ns));
    submit(entry, session, commands, count, now_ns);
    return true;
}

/* --- reports ---------------------------------------------------------------------------------- */

/* The templates for a session without notes; None until Python has made them. */
static Ref report_templates(Ref entry, Ref session, Ref store)
{
    Ref numbering = GET(store, numbering), notes = GET(session, notes);
    if (!is_none(GET(session, opening)) || item_at(numbering, IS_VERSION_OPEN).object != Py_False ||
        HAS(notes, _texts) || HAS(notes, copies) || HAS(GET(session, settings), copied_accounts))
        return none(entry);
    Ref custom_tags = GET(GET(session, settings), custom_tags);
    Ref key = TUPLE(entry, item_at(numbering, VERSION).object, custom_tags.object, Py_False);
    return value_for(GET(entry, _report_templates), key.object);
}

/* SessionStore.append_reports and FixSession.send_stored. Returns the number of reports. */
static wide keep_reports(Ref store, Ref fix, Outlet *outlet, bool has_room)
{
    wide count = outlet->offsets.size / sizeof(uint64_t), size = outlet->records.size;
    Ref records = hold_output(fix, &outlet->records), offsets = hold_output(fix, &outlet->offsets);
    Ref frames = hold_output(fix, &outlet->frames);
    if (count == 0)
        return 0;
    ADD_INT(store, next_out, count);
    PUT_INT(store, last_event_seq, outlet->last_event_seq);
    CALL(GET(store, _offsets), frombytes, offsets.object);
    append_to(GET(store, _pending), records.object);
    ADD_INT(store, size, size);
    if (has_room)
        append_to(GET(fix, _frames), frames.object);
    if (HAS(fix, _is_logged_on))
        ADD_INT(fix, _new_count, count);
    return count;
}

/* With ClientSession.report_frequent. */
static bool report_frequent(Ref entry, const Ref *values)
{
    Ref session = values[0], store = GET(session, store), fix = GET(session, fix);
    Ref templates = report_templates(entry, session, store);
    const Events *events = numbered(values[1]);
    if (events == NULL || !Py_IS_TYPE(templates.object, &TemplatesType))
        return false;
    Ref header = GET(GET(fix, encoder), header);
    wide room = HAS(fix, _is_logged_on) ? GET_INT(fix, _piece_count) - GET_INT(fix, _new_count) : 0;
    Outlet outlet = {.begin = ascii_of(item_at(header, 0)),
                     .comp_ids = ascii_of(item_at(header, 1)),
                     .next_out = (uint64_t)GET_INT(store, next_out),
                     .last_event_seq = (uint64_t)GET_INT(store, last_event_seq),
                     .store_size = (uint64_t)GET_INT(store, size),
                     .room = (Py_ssize_t)room};
    Py_ssize_t place = (Py_ssize_t)int_of(values[2]);
    uint64_t time_ns = (uint64_t)int_of(values[3]), now_ns = (uint64_t)int_of(values[4]);
    if (!entry.call->failed)
        place = report_fix(&outlet, (Templates *)templates.object, events, place, time_ns, now_ns);
    ADD_INT(GET(entry, counters), compiled_out, keep_reports(store, fix, &outlet, room > 0));
    return give_back(entry, as_int(entry, place));
}

/* Unanswered.answer */
static wide remove_answered(Ref unanswered, wide answered)
{
    Ref runs = GET(unanswered, _runs);
    wide first_received_ns = 0;
    while (length_of(runs)) {
        Ref run = item_at(runs, 0), last = item_at(run, RUN_LAST_NUMBER);
        wide count = int_of(item_at(run, RUN_COUNT)), left = Py_MAX(0, int_of(last) - answered);
        if (left >= count)
            break;
        CALL(runs, popleft);
        Ref received_ns = item_at(run, RUN_RECEIVED_NS);
        first_received_ns = first_received_ns ? first_received_ns : int_of(received_ns);
        ADD_INT(unanswered, count, left - count);
        if (left) {
            PyObject *last_seq = item_at(run, RUN_LAST_SEQ).object;
            Ref rest = TUPLE(run, as_int(run, left), last.object, last_seq, received_ns.object);
            CALL(runs, appendleft, rest.object);
        }
    }
    return first_received_ns;
}

/* Unanswered.are_all_after */
static bool are_all_after(Ref unanswered, wide number)
{
    if (!HAS(unanswered, count))
        return false;
    Ref run = item_at(GET(unanswered, _runs), 0);
    return int_of(item_at(run, RUN_LAST_NUMBER)) - int_of(item_at(run, RUN_COUNT)) >= number;
}

/* For a session that is not being opened. */
static bool on_answered(Ref entry, const Ref *values)
{
    Ref session = values[0], unanswered = GET(session, unanswered);
    if (!is_none(GET(session, opening)))
        return false;
    wide received_ns = remove_answered(unanswered, int_of(values[1]));
    if (received_ns)
        observe_latency(entry, int_of(values[2]) - received_ns);
    if (!HAS(unanswered, count))
        CALL(GET(entry, waiting), pop, session.object, Py_None);
    return true;
}

/* Between two changes of the schedule. */
static bool on_batch(Ref entry, const Ref *values)
{
    Ref batch = values[0], events = item_at(batch, BATCH_EVENTS), periods = GET(entry, _periods);
    if (numbered(events) == NULL || HAS(entry, is_abandoned))
        return false;
    Ref now = CALL(entry, clock_ns), time = item_at(batch, BATCH_TIME_NS);
    if (int_of(now) < GET_INT(periods, from_ns) || int_of(now) >= GET_INT(periods, until_ns))
        return false;
    Ref touched = sort_batch(entry, events), session, own;
    for (Py_ssize_t at = 0; next_item(touched, &at, &session, &own);) {
        Ref place = CALL(entry, report_frequent, session.object, own.object, as_int(entry, 0),
                         time.object, now.object);
        if (int_of(place) < (wide)length_of(own))
            CALL(entry, _on_events, session.object, own.object, place.object, time.object,
                 now.object);
    }
    PUT(entry, last_event_seq, item_at(batch, BATCH_LAST_EVENT_SEQ).object);
    Ref waiting = CALL(GET(entry, waiting), copy), answered = item_at(batch, BATCH_ANSWERED);
    for (Py_ssize_t at = 0; next_item(waiting, &at, &session, &own);) {
        bool is_opening = !is_none(GET(session, opening));
        if (!is_opening && are_all_after(GET(session, unanswered), int_of(answered)))
            continue;
        add_key(touched, session.object);
        if (is_opening || !HAS(session, waits))
            CALL(entry, _on_answered, session.object, answered.object, now.object);
    }
    for (Py_ssize_t at = 0; next_item(touched, &at, &session, &own);)
        CALL(entry, flush, session.object, now.object);
    if (HAS(entry, stalled))
        CALL(entry, resume_stalled);
    return true;
}

/* --- writes ----------------------------------------------------------------------------------- */

/* The last message that need not be resent after a crash. */
static wide processed_through(Ref session)
{
    Ref unanswered = GET(session, unanswered);
    if (HAS(unanswered, count)) {
        Ref run = item_at(GET(unanswered, _runs), 0);
        return int_of(item_at(run, RUN_LAST_SEQ)) - int_of(item_at(run, RUN_COUNT));
    }
    wide unprocessed_from = GET_INT(session, unprocessed_from);
    return (unprocessed_from ? unprocessed_from : GET_INT(GET(session, fix), next_in)) - 1;
}

/* With SessionStore.append_received, unless something else waits for that number. */
static bool flush_session(Ref Py_UNUSED(entry), const Ref *values)
{
    Ref session = values[0], store = GET(session, store);
    wide through = processed_through(session);
    if (through != GET_INT(store, received_through)) {
        if (through < 0 || HAS(store, answered) || HAS(GET(session, notes), copies) ||
            HAS(session, news_logon_seq))
            return false;
        uint8_t record[RECEIVED_RECORD];
        write_received_record(record, (uint64_t)through);
        append_to(GET(store, _pending),
                  hold(store, new_bytes(record, record + sizeof record)).object);
        ADD_INT(store, size, sizeof record);
        PUT_INT(store, received_through, through);
    }
    CALL(store, flush);
    Ref connection = GET(session, connection);
    if (!is_none(connection))
        CALL(connection, flush, values[1].object);
    return true;
}

/* For a store that needs neither a sync nor a new file. */
static bool flush_store(Ref store, const Ref *Py_UNUSED(values))
{
    Ref pending = GET(store, _pending);
    if (length_of(pending) == 0)
        return true;
    if (HAS(store, _sync) || GET_INT(store, size) >= int_of(GLOBAL(store, FILE_BYTES)))
        return false;
    Ref data = take_joined(pending);
    wide size = written_by(CALL(GLOBAL(store, os), write, GET(store, _file).object, data.object));
    Text text = text_of(data);
    if (size < (wide)text.size)
        CALL(store, _write, hold(store, new_bytes(text.at + size, text.at + text.size)).object);
    return true;
}

/* With FixSession.data_to_send, for a client that keeps up. */
static bool flush_connection(Ref connection, const Ref *values)
{
    Ref fix = GET(connection, session), transport = GET(connection, transport);
    if (!HAS(connection, core_writes) || is_none(fix) || is_none(transport) ||
        HAS(connection, _is_writing_paused) || HAS(connection, _writes_later) ||
        HAS(fix, is_behind) || HAS(fix, _resends))
        return false;
    wide count = GET_INT(fix, _new_count);
    if (count == 0 || count > GET_INT(fix, _piece_count))
        return count == 0;
    PUT_INT(fix, _new_count, 0);
    PUT_INT(fix, _last_sent_ns, int_of(values[0]));
    ADD_INT(GET(fix, _traffic), messages_out, count);
    ADD_INT(fix, _sent_through, count);
    Ref data = take_joined(GET(fix, _frames));
    CALL(transport, write, data.object);
    log_messages(GET(connection, log), LOGGED_OUT, text_of(data), int_of(values[0]));
    wide unsent = int_of(CALL(transport, get_write_buffer_size));
    if (unsent && unsent > GET_INT(GET(connection, _endpoint), write_buffer_bytes))
        CALL(connection, _write_later);
    return true;
}

/* --- time ------------------------------------------------------------------------------------- */

/* Whether FixSession.on_time has nothing to do in an active session. */
static bool is_in_time(Ref fix, wide now_ns)
{
    Ref gap = GET(fix, _gap);
    wide next_in = GET_INT(fix, next_in), heartbeat_ns = GET_INT(fix, heartbeat_ns);
    return next_in > GET_INT(gap, highest) && next_in > GET_INT(gap, asked_through) &&
           !HAS(gap, has_logout) && !HAS(fix, _test_sent_ns) &&
           5 * (now_ns - GET_INT(fix, _last_received_ns) + 1) <= 6 * heartbeat_ns &&
           now_ns - GET_INT(fix, _last_sent_ns) < heartbeat_ns;
}

static bool may_need_receipt(Ref entry, Ref session, wide now_ns)
{
    Ref receipt = GET(session, receipt), store = GET(session, store);
    wide every_ns = GET_INT(entry, receipt_ns);
    return every_ns > 0 && now_ns - GET_INT(receipt, asked_ns) >= every_ns &&
           (HAS(receipt, is_owed) || GET_INT(store, last_event_seq) > GET_INT(receipt, event_seq) ||
            HAS(store, further) || HAS(receipt, further));
}

/* For an active session in which nothing is due. */
static bool on_time_of(Ref entry, const Ref *values)
{
    Ref session = values[0], fix = GET(session, fix);
    wide now_ns = int_of(values[2]);
    wide backlog = GET_INT(GET(session, store), next_out) - 1 - GET_INT(fix, _sent_through);
    if (!is_named(GET(fix, state), "active") || HAS(values[1], is_reading_paused) ||
        backlog > GET_INT(GET(entry, settings), max_backlog_messages) || !is_in_time(fix, now_ns) ||
        may_need_receipt(entry, session, now_ns))
        return false;
    CALL(entry, flush, session.object, values[2].object);
    return true;
}

const TwinEntry fix_twins[] = {
    {"gateway.fix.connection.Connection.data_received", data_received, 1},
    {"gateway.fix.order_entry.OrderEntry.on_batch", on_batch, 1},
    {"gateway.fix.order_entry.OrderEntry.report_frequent", report_frequent, 5},
    {"gateway.fix.order_entry.OrderEntry._on_answered", on_answered, 3},
    {"gateway.fix.order_entry.OrderEntry.flush", flush_session, 2},
    {"gateway.fix.order_entry.OrderEntry._on_time_of", on_time_of, 3},
    {"gateway.fix.session_layer.store.SessionStore.flush", flush_store, 0},
    {"gateway.fix.connection.Connection.flush", flush_connection, 1},
    {0},
};
