/* The frequent events about orders become rows of the store. Mapper in posttrade/store/mapping.py
 * is the reference, and rows.py beside it has the columns.
 *
 * The core asks Python for the texts that repeat, such as firms and origins, once for each
 * different question, and copies the packed answers into the rows. texts.c makes the others. */
#include "base/names.h"
#include "base/output.h"
#include "base/wire.h"
#include "records.h"
#include "texts.h"

enum { LONGEST_TEXT = 500, ASKED_FIELDS = 5, ARRAY_32 = 0xdd, ARRAY_32_SIZE = 5 };
enum { LONGEST_FACT = 240, CANCEL_REJECTED_FIELDS = 12 };

typedef enum { FIRM, ORIGIN, ATTRIBUTES, REQUEST_ATTRIBUTES, PARTIES, REJECTED_HOLDER, FIELDS } Question;

/* In the order of the result of `finish`. */
typedef enum {
    ORDER_EVENTS,
    ORDERS,
    EXECUTIONS,
    TRADES,
    ORDER_ATTRIBUTES,
    REQUEST_PARTIES,
    CANCEL_REJECTS,
    FIX_FIELDS,
    EARLIER_ORDERS,
    TABLES
} Table;

static const size_t WIDTHS[TABLES] = {22, 29, 17, 15, 6, 6, 12, 4, 29};

/* Packed values in an Output, which may move. */
typedef struct {
    size_t start, size;
} Span;

/* An order's row so far. `head` is in `heads`, and the other spans are in ORDER_EVENTS. */
typedef struct {
    Span head, name, state, terms;
    int64_t order_id, reason, last_seq, last_ns;
    bool is_new;
} OrderRow;

typedef struct {
    PyObject_HEAD
    PyObject *answer, *orders_of_python;
    Names questions; /* the target is the place of the answer in `answers` */
    Output question, answers;
    Output text; /* of the column that is being made */
    Names order_ids; /* the target is the place in `orders` */
    OrderRow *orders;
    size_t orders_room;
    Output heads, tables[TABLES];
    size_t row_counts[TABLES];
    int64_t day, time_ns, first_order_id; /* of the current call */
} OrderRows;

/* --- reading ---------------------------------------------------------------------------------- */

/* The fields behind oms.events.OrderFields. */
typedef enum {
    END,
    MEMO,
    TERMS_FIELD,
    LINK,
    PREVENTED,
    FORMER_NAME,
    CHANGED_QTY,
    LAST_PRICE,
    MATCH_NUMBER,
    LIQUIDITY,
    FEE,
    REASON,
    FOUND,
    LIMIT_FIELD,
    FAILED_ORDER,
    ECHO
} Field;

typedef struct {
    size_t required;
    Field fields[9];
} Layout;

static const Layout LAYOUTS[] = {
    [ORDER_ACCEPTED] = {0, {MEMO, TERMS_FIELD, LINK}},
    [ORDER_EXECUTED] =
        {4, {CHANGED_QTY, LAST_PRICE, MATCH_NUMBER, LIQUIDITY, TERMS_FIELD, FEE, LINK, ECHO}},
    [ORDER_CANCELED] =
        {3, {FORMER_NAME, CHANGED_QTY, REASON, PREVENTED, TERMS_FIELD, LINK, MEMO, ECHO}},
    [ORDER_REPLACED] = {1, {FORMER_NAME, MEMO, TERMS_FIELD, LINK, ECHO}},
    [ORDER_REJECTED] = {3, {REASON, FOUND, LIMIT_FIELD, MEMO, TERMS_FIELD, LINK, FAILED_ORDER}},
    [ORDER_REDUCED] = {1, {CHANGED_QTY, PREVENTED, TERMS_FIELD, LINK, REASON, ECHO}},
    [ORDER_TRIGGERED] = {0, {TERMS_FIELD, LINK, ECHO}},
    [ORDER_ACTIVATED] = {0, {TERMS_FIELD, LINK, ECHO}},
    [ORDER_RESTATED] = {1, {CHANGED_QTY, TERMS_FIELD, LINK, ECHO}},
};

/* `state` is the packed fields from `side` to `ord_status`, and `terms` is a packed array. */
typedef struct {
    uint64_t kind;
    Text session, name, account, symbol, state, former_name, memo, terms;
    int64_t seq, order_id, side, changed_qty, last_price, match_number, liquidity, fee, reason;
    bool is_prevented, has_rejected_state;
    Link link;
    Fact found, limit;
} OrderEvent;

/* A text that values.storable leaves as it is. */
static Text read_storable(Reader *reader)
{
    Text text = read_str(reader);
    if (text.size > LONGEST_TEXT || !is_printable(text))
        fail(reader);
    return text;
}

/* A short array of integers; NO_TEXT for an empty one. */
static Text read_numbers(Reader *reader)
{
    const uint8_t *start = reader->at;
    size_t count = read_array(reader);
    if (count > TERMS_FIELDS)
        fail(reader);
    for (size_t i = 0; i < count && !reader->failed; i++)
        read_signed(reader);
    return count ? (Text){start, (size_t)(reader->at - start)} : NO_TEXT;
}

static Link read_link(Reader *reader)
{
    size_t count = read_array(reader);
    if (count == 0)
        return (Link){0};
    Link link = {.exists = true, .list_id = read_storable(reader)};
    for (size_t i = 0; i < LINK_NUMBERS; i++)
        link.numbers[i] = read_signed(reader);
    if (count != 1 + LINK_NUMBERS || !is_plain_in_json(link.list_id))
        fail(reader);
    return link;
}

/* Two such facts and their labels fit into LONGEST_TEXT. */
static Fact read_fact(Reader *reader)
{
    if (!starts_str(next_type(reader)))
        return (Fact){.is_number = true, .number = read_signed(reader)};
    Fact fact = {.text = read_storable(reader)};
    if (fact.text.size > LONGEST_FACT)
        fail(reader);
    return fact;
}

/* A number that mapping._safe leaves as it is. */
static int64_t read_safe(Reader *reader)
{
    int64_t number = read_signed(reader);
    return number == INT64_MIN ? (int64_t)fail(reader) : number;
}

static void read_field(Reader *reader, Field field, OrderEvent *event)
{
    switch (field) {
    case MEMO: event->memo = read_bin(reader); break;
    case TERMS_FIELD: event->terms = read_numbers(reader); break;
    case PREVENTED: event->is_prevented = read_numbers(reader).size > 0; break;
    case FORMER_NAME: event->former_name = read_storable(reader); break;
    case CHANGED_QTY: event->changed_qty = read_signed(reader); break;
    case LAST_PRICE: event->last_price = read_signed(reader); break;
    case MATCH_NUMBER: event->match_number = read_signed(reader); break;
    case LIQUIDITY: event->liquidity = read_signed(reader); break;
    case FEE: event->fee = read_signed(reader); break;
    case REASON: event->reason = read_safe(reader); break;
    case LINK: event->link = read_link(reader); break;
    case FOUND: event->found = read_fact(reader); break;
    case LIMIT_FIELD: event->limit = read_fact(reader); break;
    case FAILED_ORDER: read_str(reader).size ? fail(reader) : 0; break;
    case ECHO: read_bin(reader); break;
    case END: fail(reader); break;
    }
}

static void read_leading_fields(Reader *reader, OrderEvent *event)
{
    event->session = read_storable(reader);
    event->name = read_storable(reader);
    event->order_id = read_signed(reader);
    event->account = read_storable(reader);
    event->symbol = read_storable(reader);
    const uint8_t *state = reader->at;
    event->side = read_safe(reader);
    for (int i = 1; i < ASKED_FIELDS; i++)
        read_safe(reader);
    int64_t cum_qty = read_signed(reader), leaves_qty = read_signed(reader);
    int64_t cum_value = read_signed(reader), ord_status = read_signed(reader);
    event->has_rejected_state = !cum_qty && !leaves_qty && !cum_value && ord_status == REJECTED;
    event->state = (Text){state, (size_t)(reader->at - state)};
    read_unsigned(reader); /* order_reference_number */
}

static bool is_of_python(const OrderRows *self, int64_t order_id)
{
    if (PyDict_GET_SIZE(self->orders_of_python) == 0)
        return false;
    PyObject *key = allocated(PyLong_FromLongLong(order_id));
    bool is_in = PyDict_Contains(self->orders_of_python, key) != 0;
    Py_DECREF(key);
    return is_in;
}

/* False: the event is left to Python, as are duplicates and the events of earlier days' orders. */
static bool read_order_event(const OrderRows *self, const Events *events, size_t place,
                             OrderEvent *event)
{
    if (place >= events->count || events->numbers[place] > INT64_MAX)
        return false;
    Reader reader = read_event(events, place);
    size_t fields = read_array(&reader);
    *event = (OrderEvent){.kind = read_unsigned(&reader), .seq = (int64_t)events->numbers[place]};
    event->former_name = event->memo = event->terms = NO_TEXT;
    const Layout *layout = &LAYOUTS[event->kind < Py_ARRAY_LENGTH(LAYOUTS) ? event->kind : 0];
    if (layout->fields[0] == END || fields < ORDER_FIELDS + layout->required)
        return false;
    read_leading_fields(&reader, event);
    for (size_t i = 0; i < fields - ORDER_FIELDS && !reader.failed; i++)
        read_field(&reader, layout->fields[i], event);
    if (reader.failed)
        return false;
    if (event->kind == ORDER_REDUCED && (event->is_prevented || !event->link.exists))
        event->reason = 0;
    if (event->kind != ORDER_REJECTED)
        return event->order_id >= self->first_order_id && !is_of_python(self, event->order_id);
    bool is_duplicate = event->order_id != 0;
    event->order_id = -event->seq;
    return !is_duplicate && event->has_rejected_state;
}

/* --- writing ---------------------------------------------------------------------------------- */

static void add_number(Output *output, int64_t value)
{
    end_output(output, write_signed(begin_output(output, LONGEST_HEAD), value));
}

static Span span_since(const Output *output, size_t start)
{
    return (Span){start, output->size - start};
}

static Span add_text(Output *output, Text text)
{
    size_t start = output->size;
    end_output(output, write_str(begin_output(output, LONGEST_HEAD + text.size), text));
    return span_since(output, start);
}

static Span add_packed(Output *output, Text values)
{
    add_output(output, values);
    return span_since(output, output->size - values.size);
}

static Text text_in(const Output *output, Span span)
{
    return (Text){(const uint8_t *)PyBytes_AS_STRING(output->bytes) + span.start, span.size};
}

/* Move `self->text` into a row. */
static Span add_made_text(OrderRows *self, Output *row)
{
    Span whole = span_since(&self->text, 0);
    self->text.size = 0;
    return add_text(row, whole.size ? text_in(&self->text, whole) : NO_TEXT);
}

static Output *begin_row(OrderRows *self, Table table)
{
    Output *rows = &self->tables[table];
    uint8_t *at = begin_output(rows, ARRAY_32_SIZE + LONGEST_HEAD);
    if (self->row_counts[table]++ == 0)
        at += ARRAY_32_SIZE; /* finish_table writes the number of rows here */
    end_output(rows, write_array(at, WIDTHS[table]));
    return rows;
}

/* Most rows start with event_seq, day and time_ns. */
static Output *begin_row_of(OrderRows *self, Table table, const OrderEvent *event)
{
    Output *row = begin_row(self, table);
    add_number(row, event->seq);
    add_number(row, self->day);
    add_number(row, self->time_ns);
    return row;
}

/* --- questions -------------------------------------------------------------------------------- */

/* Keep Python's answer behind its size, and return its place. After an exception it is empty. */
static uint32_t fetch_answer(OrderRows *self, Text question)
{
    PyObject *answer = NULL;
    if (!PyErr_Occurred())
        answer = PyObject_CallFunction(self->answer, "y#", question.at, (Py_ssize_t)question.size);
    if (answer && !PyBytes_Check(answer))
        PyErr_Format(PyExc_TypeError, "an answer must be bytes");
    Reader reader = reader_of(PyErr_Occurred() ? NO_TEXT : text_of_bytes(answer));
    read_array(&reader);
    size_t place = self->answers.size, size = (size_t)(reader.end - reader.at);
    uint8_t *at = store_big(begin_output(&self->answers, 4 + size), size, 4);
    end_output(&self->answers, store_bytes(at, reader.at, size));
    Py_XDECREF(answer);
    return (uint32_t)place;
}

/* Mapper._answer: packed values, which are valid until the next question. */
static Text ask(OrderRows *self, Question subject, Text name, Text bytes)
{
    self->question.size = 0;
    uint8_t *start = begin_output(&self->question, 4 * LONGEST_HEAD + name.size + bytes.size);
    uint8_t *end =
        write_bin(write_str(write_unsigned(write_array(start, 3), subject), name), bytes);
    Text question = {start, (size_t)(end - start)};
    uint64_t hash = name_hash(question);
    uint32_t entry = names_find(&self->questions, question, hash);
    if (entry == NO_ENTRY) {
        entry = names_add(&self->questions, question, hash);
        *target_of(&self->questions, entry) = fetch_answer(self, question);
    }
    const uint8_t *answer =
        text_in(&self->answers, (Span){.start = *target_of(&self->questions, entry)}).at;
    return (Text){answer + 4, load_big(answer, 4)};
}

/* --- rows ------------------------------------------------------------------------------------- */

/* The columns session, firm, account and symbol. */
static void add_holder(OrderRows *self, Output *row, const OrderEvent *event)
{
    add_text(row, event->session);
    if (event->kind == ORDER_REJECTED) {
        add_packed(row, ask(self, REJECTED_HOLDER, event->session, event->account));
    } else {
        add_packed(row, ask(self, FIRM, event->account, NO_TEXT));
        add_text(row, event->account);
    }
    add_text(row, event->symbol);
}

static void add_parties(OrderRows *self, Output *row, const Attribution *attribution)
{
    if (attribution->has_unread_parties) {
        add_packed(row, ask(self, PARTIES, NO_TEXT, attribution->rest));
    } else {
        add_parties_text(&self->text, attribution);
        add_made_text(self, row);
    }
}

/* Mapper._fix_fields */
static void add_fix_fields(OrderRows *self, const OrderEvent *event, const Attribution *attribution)
{
    if (attribution->has_unread_parties) {
        Text text = ask(self, FIELDS, NO_TEXT, attribution->rest);
        if (text.size)
            add_packed(begin_row_of(self, FIX_FIELDS, event), text);
    } else if (attribution->field_count > 0) {
        add_fields_text(&self->text, attribution);
        add_made_text(self, begin_row_of(self, FIX_FIELDS, event));
    }
}

static bool is_entry(const OrderEvent *event)
{
    return event->kind == ORDER_ACCEPTED || event->kind == ORDER_REJECTED;
}

/* Mapper._origin and Mapper._attributes */
static void add_origin(OrderRows *self, Output *head, const OrderEvent *event)
{
    Attribution attribution;
    read_attribution(event->memo, &attribution);
    add_packed(head, ask(self, ORIGIN, event->session, attribution.rest));
    add_parties(self, head, &attribution);
    if (!starts_with(event->memo, FIX_MEMO))
        return;
    add_fix_fields(self, event, &attribution);
    Text values = ask(self, ATTRIBUTES, NO_TEXT, attribution.rest);
    if (values.size)
        add_packed(begin_row_of(self, ORDER_ATTRIBUTES, event), values);
}

/* Mapper._entered and Mapper._entered_earlier */
static Span add_head(OrderRows *self, const OrderEvent *event)
{
    Output *head = &self->heads;
    size_t start = head->size;
    add_number(head, event->order_id);
    add_number(head, self->day);
    add_number(head, event->seq);
    add_number(head, self->time_ns);
    add_holder(self, head, event);
    add_text(head, event->former_name.size ? event->former_name : event->name);
    if (is_entry(event))
        add_origin(self, head, event);
    else
        add_packed(head, LITERAL("\xa0\xa0\xa0\xa0\xa0")); /* 5 x "" */
    add_number(head, is_entry(event));
    return span_since(head, start);
}

static OrderRow *order_of(OrderRows *self, const OrderEvent *event)
{
    Text key = {(const uint8_t *)&event->order_id, sizeof event->order_id};
    uint64_t hash = name_hash(key);
    uint32_t entry = names_find(&self->order_ids, key, hash);
    if (entry == NO_ENTRY) {
        size_t place = self->order_ids.count;
        RESERVE(self->orders, self->orders_room, place + 1);
        self->orders[place] = (OrderRow){.order_id = event->order_id,
                                         .head = add_head(self, event),
                                         .is_new = is_entry(event)};
        entry = names_add(&self->order_ids, key, hash);
        *target_of(&self->order_ids, entry) = (uint32_t)place;
    }
    return &self->orders[*target_of(&self->order_ids, entry)];
}

/* Mapper._request */
static void add_request(OrderRows *self, const OrderEvent *event)
{
    if (!starts_with(event->memo, FIX_MEMO))
        return;
    Attribution attribution;
    read_attribution(event->memo, &attribution);
    add_fix_fields(self, event, &attribution);
    if (!names_a_role(event->memo))
        return;
    Output *row = begin_row_of(self, REQUEST_PARTIES, event);
    add_text(row, event->session);
    add_parties(self, row, &attribution);
    add_packed(row, ask(self, REQUEST_ATTRIBUTES, NO_TEXT, attribution.rest));
}

static void add_detail(OrderRows *self, Output *row, const OrderEvent *event)
{
    if (event->kind == ORDER_REJECTED || event->kind == CANCEL_REJECTED)
        add_detail_text(&self->text, event->found, event->limit);
    else if (event->kind == ORDER_REPLACED && starts_with(event->memo, OUCH_REPLACE_MEMO))
        add_output(&self->text, LITERAL("new priority"));
    else if (event->kind == ORDER_REDUCED && event->is_prevented)
        add_output(&self->text, LITERAL("self-trade prevention"));
    else if (event->kind == ORDER_REDUCED && event->link.exists)
        add_output(&self->text, LITERAL("with its list"));
    add_made_text(self, row);
}

/* The loop of Mapper.changes_of, and Mapper._rejected */
static void add_order_event(OrderRows *self, const OrderEvent *event)
{
    OrderRow *order = order_of(self, event);
    Output *row = begin_row_of(self, ORDER_EVENTS, event);
    add_number(row, event->order_id);
    add_number(row, (int64_t)event->kind);
    add_text(row, event->account);
    add_text(row, event->symbol);
    order->name = add_text(row, event->name);
    order->state = add_packed(row, event->state);
    add_number(row, event->changed_qty);
    Span former_name = add_text(row, event->former_name);
    add_number(row, event->reason);
    add_detail(self, row, event);
    if (event->terms.size) {
        add_terms_text(&self->text, event->terms, &event->link);
        order->terms = add_made_text(self, row);
    } else {
        add_text(row, NO_TEXT);
    }
    if (event->kind == ORDER_CANCELED && event->former_name.size)
        order->name = former_name;
    if (event->kind == ORDER_CANCELED || event->kind == ORDER_REJECTED)
        order->reason = event->reason;
    order->last_seq = event->seq;
    order->last_ns = self->time_ns;
    if (!is_entry(event))
        add_request(self, event);
}

/* Mapper._cancel_rejected. False: the event is of another kind, or is left to Python. */
static bool take_cancel_reject(OrderRows *self, const Events *events, size_t place)
{
    if (place >= events->count || events->numbers[place] > INT64_MAX)
        return false;
    Reader reader = read_event(events, place);
    size_t fields = read_array(&reader);
    OrderEvent event = {.kind = read_unsigned(&reader), .seq = (int64_t)events->numbers[place]};
    if (event.kind != CANCEL_REJECTED || fields < CANCEL_REJECTED_FIELDS)
        return false;
    event.session = read_storable(&reader);
    event.name = read_storable(&reader);
    event.former_name = read_storable(&reader);
    event.order_id = read_safe(&reader);
    event.account = read_storable(&reader);
    event.symbol = read_storable(&reader);
    read_signed(&reader); /* ord_status */
    int64_t response_to = read_safe(&reader);
    event.reason = read_safe(&reader);
    event.found = read_fact(&reader);
    event.limit = read_fact(&reader);
    event.memo = fields > CANCEL_REJECTED_FIELDS ? read_bin(&reader) : NO_TEXT;
    if (reader.failed)
        return false;
    Output *row = begin_row_of(self, CANCEL_REJECTS, &event);
    add_number(row, event.order_id);
    add_text(row, event.session);
    add_text(row, event.account);
    add_text(row, event.symbol);
    add_text(row, event.name);
    add_text(row, event.former_name);
    add_number(row, response_to);
    add_number(row, event.reason);
    add_detail(self, row, &event);
    add_request(self, &event);
    return true;
}

/* Mapper._executed */
static void add_execution(OrderRows *self, const OrderEvent *side)
{
    add_order_event(self, side);
    Output *row = begin_row_of(self, EXECUTIONS, side);
    add_number(row, side->match_number);
    add_number(row, side->order_id);
    add_holder(self, row, side);
    add_text(row, side->name);
    add_number(row, side->side);
    add_number(row, side->changed_qty);
    add_number(row, side->last_price);
    add_number(row, side->liquidity);
    add_number(row, side->fee);
    add_number(row, 0);     /* is_busted */
    add_text(row, NO_TEXT); /* venue */
}

static bool removes(const OrderEvent *side)
{
    return removes_liquidity((uint64_t)side->liquidity);
}

static void add_trade_side(Output *row, const OrderEvent *side)
{
    add_number(row, side->seq);
    add_number(row, side->order_id);
    add_text(row, side->account);
}

static void add_trade(OrderRows *self, const OrderEvent *first, const OrderEvent *second)
{
    add_execution(self, first);
    add_execution(self, second);
    const OrderEvent *buy = second->side == BUY ? second : first;
    const OrderEvent *sell = second->side == BUY ? first : second;
    Output *row = begin_row(self, TRADES);
    add_number(row, second->match_number);
    add_number(row, self->day);
    add_number(row, first->seq);
    add_number(row, self->time_ns);
    add_text(row, second->symbol);
    add_number(row, second->changed_qty);
    add_number(row, second->last_price);
    add_number(row, removes(buy) ? BUY : removes(sell) ? SELL : 0);
    add_trade_side(row, buy);
    add_trade_side(row, sell);
    add_number(row, 0); /* is_busted */
}

/* Returns the number of events that have become rows: 0, 1, or the two sides of a trade. */
static size_t take_at(OrderRows *self, const Events *events, size_t place)
{
    OrderEvent event, other;
    if (!read_order_event(self, events, place, &event))
        return take_cancel_reject(self, events, place);
    if (event.kind != ORDER_EXECUTED) {
        add_order_event(self, &event);
        return 1;
    }
    if (!read_order_event(self, events, place + 1, &other) || other.kind != ORDER_EXECUTED ||
        other.match_number != event.match_number)
        return 0;
    add_trade(self, &event, &other);
    return 2;
}

static void add_order(OrderRows *self, const OrderRow *order)
{
    const Output *events = &self->tables[ORDER_EVENTS];
    Output *row = begin_row(self, order->is_new ? ORDERS : EARLIER_ORDERS);
    add_packed(row, text_in(&self->heads, order->head));
    add_packed(row, text_in(events, order->name));
    add_packed(row, text_in(events, order->state));
    add_number(row, order->reason);
    order->terms.size ? add_packed(row, text_in(events, order->terms)) : add_text(row, NO_TEXT);
    add_number(row, order->last_seq);
    add_number(row, order->last_ns);
}

static int by_order_id(const void *one, const void *other)
{
    int64_t first = (*(const OrderRow *const *)one)->order_id;
    int64_t second = (*(const OrderRow *const *)other)->order_id;
    return (first > second) - (first < second);
}

/* Rejected and earlier orders are sorted, so that the database visits each of their pages once. */
static void add_orders(OrderRows *self)
{
    const OrderRow **others = allocated(calloc(self->order_ids.count + 1, sizeof *others));
    size_t count = 0;
    for (size_t i = 0; i < self->order_ids.count; i++) {
        if (self->orders[i].is_new && self->orders[i].order_id > 0)
            add_order(self, &self->orders[i]);
        else
            others[count++] = &self->orders[i];
    }
    qsort(others, count, sizeof *others, by_order_id);
    for (size_t i = 0; i < count; i++)
        add_order(self, others[i]);
    free(others);
}

static PyObject *finish_table(OrderRows *self, Table table)
{
    PyObject *rows = finish_output(&self->tables[table]);
    if (self->row_counts[table])
        write_typed((uint8_t *)PyBytes_AS_STRING(rows), ARRAY_32, self->row_counts[table], 4);
    self->tables[table] = (Output){.expected = self->tables[table].size / 4 * 5};
    self->row_counts[table] = 0;
    return rows;
}

/* --- methods ---------------------------------------------------------------------------------- */

static PyObject *rows_take(OrderRows *self, PyObject *args)
{
    Events *events;
    Py_ssize_t start;
    long long time_ns, day, first_order_id;
    if (!PyArg_ParseTuple(args, "O!nLLL", &EventsType, &events, &start, &time_ns, &day,
                          &first_order_id))
        return NULL;
    self->time_ns = time_ns, self->day = day, self->first_order_id = first_order_id;
    size_t place = (size_t)start, taken;
    while (events->numbers && !PyErr_Occurred() && (taken = take_at(self, events, place)) > 0)
        place += taken;
    return PyErr_Occurred() ? NULL : PyLong_FromSize_t(place);
}

static PyObject *rows_forget(OrderRows *self, PyObject *Py_UNUSED(ignored))
{
    names_free(&self->questions);
    self->answers.size = 0;
    Py_RETURN_NONE;
}

static PyObject *rows_finish(OrderRows *self, PyObject *Py_UNUSED(ignored))
{
    add_orders(self);
    names_free(&self->order_ids);
    self->heads.size = 0;
    PyObject *tables = allocated(PyList_New(0));
    for (Table table = 0; table < TABLES; table++)
        give_to_list(tables, finish_table(self, table));
    return tables;
}

static PyObject *rows_new(PyTypeObject *type, PyObject *args, PyObject *Py_UNUSED(keywords))
{
    PyObject *answer, *orders_of_python;
    if (!PyArg_ParseTuple(args, "OO!", &answer, &PyDict_Type, &orders_of_python))
        return NULL;
    OrderRows *self = allocated(type->tp_alloc(type, 0));
    self->answer = Py_NewRef(answer);
    self->orders_of_python = Py_NewRef(orders_of_python);
    return (PyObject *)self;
}

static void rows_dealloc(OrderRows *self)
{
    names_free(&self->questions);
    names_free(&self->order_ids);
    free(self->orders);
    for (Table table = 0; table < TABLES; table++)
        Py_XDECREF(self->tables[table].bytes);
    Py_XDECREF(self->heads.bytes);
    Py_XDECREF(self->question.bytes);
    Py_XDECREF(self->answers.bytes);
    Py_XDECREF(self->text.bytes);
    Py_DECREF(self->answer);
    Py_DECREF(self->orders_of_python);
    Py_TYPE(self)->tp_free(self);
}

// clang-format off
PyTypeObject OrderRowsType = {
    PyVarObject_HEAD_INIT(NULL, 0)
    .tp_name = "replicated_exchange.native.core.OrderRows",
    .tp_basicsize = sizeof(OrderRows),
    .tp_flags = Py_TPFLAGS_DEFAULT,
    .tp_new = rows_new,
    .tp_dealloc = (destructor)rows_dealloc,
    .tp_methods = (PyMethodDef[]){
        {"take", METHOD(rows_take), METH_VARARGS, NULL},
        {"forget", METHOD(rows_forget), METH_NOARGS, NULL},
        {"finish", METHOD(rows_finish), METH_NOARGS, NULL},
        {0},
    },
};
