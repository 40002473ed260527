/* Events become FIX messages and the records that store them.
 *
 * This file takes an event apart and fills in the template that Python has made for such events
 * (gateway/templates.h, gateway/fix/application/report_templates.py). */
#include "base/wire.h"
#include "fix_frames.h"
#include "fix_store.h"
#include "fix_values.h"
#include "gateway/gateways.h"
#include "ouch/ouch.h"

/* The values of an event fill the slots from 0 on. report_templates.py names the others. */
enum { EVENT_SEQ = SLOTS_OF_MESSAGE - 2, TRANSACT_TIME = SLOTS_OF_MESSAGE - 1 };

/* What stands for a variable in a key. Each is the start of a msgpack value that no key has. */
enum { A_NUMBER = 0xcf, A_REBATE = 0xca, A_STR = 0xc7, A_MEMO_WITH_NAME = 0xc8, A_MEMO = 0xc9 };
enum { A_FIX_MEMO = 0xc1 }; /* it also ends the fields of one */

enum { LONGEST_BODY = 2048, USUAL_RECORD = 320 };

/* --- events ----------------------------------------------------------------------------------- */

/* gateway.fix.drop_copy._secondary_cl_ord_id: the ClOrdID in the memo of an OUCH order. */
static Text name_in_memo(Text memo)
{
    uint8_t type = memo.size ? memo.at[0] : 0;
    size_t start = 1 + (type == 'O' ? ENTER_CODES : REPLACE_CODES);
    if ((type != 'O' && type != 'U') || memo.size <= start)
        return NO_TEXT;
    return without_blanks((Text){memo.at + start, Py_MIN(CL_ORD_ID_SIZE, memo.size - start)});
}

/* report_templates._IN_THE_KEY */
static bool is_in_the_key(size_t tag)
{
    return tag == 447 || tag == 452 || tag == 453 || tag == 802 || tag == 803 || tag == 2376;
}

/* The tags of a FIX memo go into the key, and most of its values get a slot each. Returns the next
 * slot. The reader fails unless all fields are as the gateway writes them. */
static size_t read_fix_memo(Reader *reader, Text memo, Message *message, size_t slot)
{
    const uint8_t *at = memo.at + 1, *end = memo.at + memo.size, *next;
    add_byte_to_key(message, A_FIX_MEMO);
    for (; at < end && end[-1] == SOH && slot < EVENT_SEQ; at = next) {
        size_t tag;
        Text value;
        if ((next = split_field(at, &tag, &value)) == NULL)
            break;
        add_to_key(message, text_between(at, is_in_the_key(tag) ? next : value.at));
        if (!is_in_the_key(tag))
            set_variable(message, slot++, value, 0);
    }
    add_byte_to_key(message, A_FIX_MEMO);
    if (at < end)
        fail(reader);
    return slot;
}

/* Numbers above 0, ASCII texts that are not empty, and memos are variables. Other values go into
 * the key as they are. Returns the next slot. */
static size_t read_value(Reader *reader, Message *message, size_t slot)
{
    const uint8_t *start = reader->at;
    if (*start < 0x80 || (*start >= 0xcc && *start <= 0xcf)) {
        uint64_t number = *start < 0x80 ? *reader->at++ : read_unsigned(reader);
        message->values[slot] = (Value){NO_TEXT, number};
        message->variables |= (uint64_t)(number > 0) << slot;
        add_byte_to_key(message, number > 0 ? A_NUMBER : 0);
        return slot + 1;
    }
    if ((*start & 0xe0) == 0xa0 || *start == 0xd9) {
        Text text = read_str(reader);
        if (text.size > 0 && is_ascii(text)) {
            set_variable(message, slot, text, 0);
            add_byte_to_key(message, A_STR);
            return slot + 1;
        }
    } else if (*start == 0xc4 || *start == 0xc5) {
        Text memo = read_bin(reader), name = name_in_memo(memo);
        if (memo.size > 1 && memo.at[0] == FIX_MEMO)
            return read_fix_memo(reader, memo, message, slot);
        if (!is_printable(name))
            fail(reader);
        if (name.size > 0)
            set_variable(message, slot, name, 0);
        add_byte_to_key(message, name.size > 0 ? A_MEMO_WITH_NAME : A_MEMO);
        return slot + 1;
    } else {
        skip_values(reader, 1);
    }
    add_to_key(message, text_between(start, reader->at));
    return slot + 1;
}

/* A number below 0 in an execution is a variable, too: its amount. */
static void read_rebate(Reader *reader, Message *message, size_t slot)
{
    set_variable(message, slot, NO_TEXT, read_negative(reader));
    add_byte_to_key(message, A_REBATE);
}

/* read_value for a run of numbers and short texts, which is most of an event. Returns the next
 * slot. It works on copies, because the compiler must assume that a byte of the key changes them.
 */
static size_t read_plain_values(Reader *shared, Message *message, size_t slot)
{
    if (message->key_size + SLOTS_OF_MESSAGE > LONGEST_KEY)
        return slot;
    Reader reader = *shared;
    uint8_t *key = message->key + message->key_size;
    uint64_t variables = 0;
    for (; slot < EVENT_SEQ && reader.at < reader.end; slot++) {
        uint8_t type = *reader.at;
        if (type < 0x80 || (type >= 0xcc && type <= 0xcf)) {
            uint64_t number = read_unsigned(&reader);
            message->values[slot] = (Value){NO_TEXT, number};
            variables |= (uint64_t)(number > 0) << slot;
            *key++ = number > 0 ? A_NUMBER : 0;
            continue;
        }
        Text text = {reader.at + 1, type & 0x1f};
        if ((type & 0xe0) != 0xa0 || text.size > (size_t)(reader.end - text.at) || !is_ascii(text))
            break;
        reader.at = text.at + text.size;
        message->values[slot] = (Value){text, 0};
        variables |= (uint64_t)(text.size > 0) << slot;
        *key++ = text.size > 0 ? A_STR : type;
    }
    message->variables |= variables;
    message->key_size = (size_t)(key - message->key);
    *shared = reader;
    return slot;
}

/* The values get their slots in the order of their bytes, however the arrays are nested. The kind
 * of the event belongs to the key. */
static bool take_apart(Message *message)
{
    Reader reader = reader_of(message->bytes);
    read_array(&reader);
    bool is_execution = read_unsigned(&reader) == ORDER_EXECUTED;
    add_to_key(message, text_between(message->bytes.at, reader.at));
    for (size_t slot = 1;;) {
        slot = read_plain_values(&reader, message, slot);
        if (reader.at == reader.end)
            return !reader.failed;
        if ((*reader.at & 0xf0) == 0x90)
            add_byte_to_key(message, *reader.at++);
        else if (is_execution && starts_negative(*reader.at) && slot < EVENT_SEQ)
            read_rebate(&reader, message, slot++);
        else if (slot < EVENT_SEQ && *reader.at != 0xdc && *reader.at != 0xdd)
            slot = read_value(&reader, message, slot);
        else
            return false;
    }
}

/* --- messages --------------------------------------------------------------------------------- */

/* One end of a price band (texts._band). Returns NULL if the text is not `low-high`. */
static uint8_t *write_end_of_band(uint8_t *at, Text band, bool is_high)
{
    enum { MOST_DIGITS = 19 };
    const uint8_t *dash = band.size ? memchr(band.at, '-', band.size) : NULL;
    uint64_t low, high;
    if (dash == NULL || !parse_digits(text_between(band.at, dash), MOST_DIGITS, &low) ||
        !parse_digits(text_between(dash + 1, band.at + band.size), MOST_DIGITS, &high))
        return NULL;
    return write_price(at, is_high ? high : low);
}

/* A value that follows from several slots, or from a part of one (gateway.templates.Form). Returns
 * NULL if there is none. */
static uint8_t *write_derived(uint8_t *at, const Step *step, const Message *message)
{
    const Value *value = &message->values[step->slot];
    uint64_t rest;
    switch (step->form) {
    case AS_AVERAGE_PRICE:
        if (step->slot < 2 || !has_variable(message, step->slot - 2) || value[-2].number == 0)
            return NULL;
        return write_average_price(at, value->number, value[-2].number);
    case AS_CANCELED_QTY:
        if (step->slot + 2 >= EVENT_SEQ ||
            __builtin_sub_overflow(value->number, value[1].number, &rest) ||
            __builtin_sub_overflow(rest, value[2].number, &rest))
            return NULL;
        return write_number(at, rest);
    case AS_LOW_PRICE: return write_end_of_band(at, value->text, false);
    case AS_HIGH_PRICE: return write_end_of_band(at, value->text, true);
    default: return NULL;
    }
}

/* MsgType, and the fields behind the header. Returns NULL if they do not fit before `end`. */
static uint8_t *write_body(uint8_t *at, const uint8_t *end, const Template *template,
                           const Message *message)
{
    const Step *step = template->steps, *behind = step + template->step_count;
    for (; step < behind; step++) {
        const Value *value = &message->values[step->slot];
        Text constant = step->constant;
        if (constant.size + SHORT_CONSTANT + LONGEST_VALUE > (size_t)(end - at))
            return NULL;
        if (constant.size <= SHORT_CONSTANT)
            memcpy(at, constant.at, SHORT_CONSTANT); /* a fixed size needs no call */
        else
            memcpy(at, constant.at, constant.size);
        at += constant.size;
        switch (step->form) {
        case AS_TEXT:
            if (value->text.size > (size_t)(end - at))
                return NULL;
            at = write_text(at, value->text);
            break;
        case AS_NUMBER: at = write_number(at, value->number); break;
        case AS_PRICE: at = write_price(at, value->number); break;
        case AS_TIMESTAMP: at = write_timestamp(at, value->number); break;
        case AS_NOTHING: break;
        default:
            if ((at = write_derived(at, step, message)) == NULL)
                return NULL;
        }
    }
    return at;
}

/* protocols.fix.FixEncoder.encode. The first byte of `body` is the MsgType. */
static uint8_t *write_frame(uint8_t *start, const Outlet *outlet, Text body)
{
    uint8_t digits[LONGEST_VALUE];
    Text seq = text_between(digits, write_number(digits, outlet->next_out));
    size_t body_length = strlen("35=\00152=\001") + outlet->comp_ids.size + seq.size +
                         outlet->sending_time.size + body.size;
    uint8_t *at = write_number(write_text(start, outlet->begin), body_length);
    at = store_big(store_bytes(at, "\00135=", 4), body.at[0], 1);
    at = write_number(write_text(at, outlet->comp_ids), outlet->next_out);
    at = store_big(write_text(store_bytes(at, "\00152=", 4), outlet->sending_time), SOH, 1);
    return write_trailer(store_bytes(at, body.at + 1, body.size - 1), start);
}

/* FixSession.send */
static void send_report(Outlet *outlet, Text body, uint64_t event_seq)
{
    add_array_item(&outlet->offsets, outlet->store_size + outlet->records.size);
    size_t header = outlet->begin.size + outlet->comp_ids.size + outlet->sending_time.size;
    uint8_t *record =
        begin_output(&outlet->records, RECORD_HEAD + header + body.size + 3 * LONGEST_VALUE);
    Text frame =
        text_between(record + RECORD_HEAD, write_frame(record + RECORD_HEAD, outlet, body));
    write_record_head(record, frame.size, outlet->next_out++, event_seq);
    end_output(&outlet->records, frame.at + frame.size);
    outlet->last_event_seq = event_seq;
    if (outlet->room-- > 0)
        add_output(&outlet->frames, frame);
}

/* OrderEntry._on_event. False leaves the event to Python. */
static bool report(Outlet *outlet, Templates *templates, Text event, uint64_t event_seq,
                   Text transact_time)
{
    if (event_seq <= outlet->last_event_seq)
        return true; /* stored before a crash */
    Message message;
    begin_message(&message, event);
    set_variable(&message, EVENT_SEQ, NO_TEXT, event_seq);
    set_variable(&message, TRANSACT_TIME, transact_time, 0);
    const Template *template = take_apart(&message) ? find_template(templates, &message) : NULL;
    uint8_t body[LONGEST_BODY];
    const uint8_t *end = template ? write_body(body, body + sizeof body, template, &message) : NULL;
    if (end == NULL || end == body)
        return false;
    send_report(outlet, text_between(body, end), event_seq);
    return true;
}

Py_ssize_t report_fix(Outlet *outlet, Templates *templates, const Events *events, Py_ssize_t place,
                      uint64_t time_ns, uint64_t now_ns)
{
    uint8_t times[2][LONGEST_VALUE];
    Text transact_time = text_between(times[0], write_timestamp(times[0], time_ns));
    outlet->sending_time = text_between(times[1], write_timestamp(times[1], now_ns));
    size_t expected = expected_events(events, place);
    outlet->records.expected = outlet->frames.expected = expected * USUAL_RECORD;
    outlet->offsets.expected = expected * sizeof(uint64_t);
    while ((size_t)place < events->count &&
           report(outlet, templates, events_between(events, (size_t)place, (size_t)place + 1),
                  events->numbers[place], transact_time))
        place++;
    outlet->sending_time = NO_TEXT;
    return place;
}

PyObject *fix_reports(PyObject *Py_UNUSED(module), PyObject *args)
{
    Templates *templates;
    Events *events;
    Py_ssize_t place;
    unsigned long long time_ns, now_ns;
    Outlet outlet = {0};
    if (!PyArg_ParseTuple(args, "O!O&nKK(O&O&)KKKn", &TemplatesType, &templates, numbered_events,
                          &events, &place, &time_ns, &now_ns, ascii_text, &outlet.begin, ascii_text,
                          &outlet.comp_ids, &outlet.last_event_seq, &outlet.next_out,
                          &outlet.store_size, &outlet.room))
        return NULL;
    place = report_fix(&outlet, templates, events, place, time_ns, now_ns);
    PyObject *made =
        Py_BuildValue("nKNNN", place, outlet.last_event_seq, finish_output(&outlet.records),
                      finish_output(&outlet.offsets), finish_output(&outlet.frames));
    if (PyErr_Occurred())
        Py_CLEAR(made);
    return made;
}
