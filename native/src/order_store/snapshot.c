#include "snapshot.h"

#include "rules/accounts.h"
#include "rules/margin.h"

enum { ROW_FIELDS = 17, SPECIAL_FIELDS = 5, FALSE = 0xc2, TRUE = 0xc3 };
enum { LONGEST_ROW = (ROW_FIELDS + SPECIAL_FIELDS + TERMS_FIELDS + 1) * LONGEST_HEAD };
enum { LONGEST_SIBLING = 64, FIRST_NOT_ASCII = 0x80 };

/* So many orders or names are fetched into the cache before they are used. */
enum { AHEAD = 16 };

typedef struct {
    uint8_t *bytes;
    size_t size, room;
} Buffer;

static uint8_t *room_for(Buffer *buffer, size_t most)
{
    RESERVE(buffer->bytes, buffer->room, buffer->size + most);
    return buffer->bytes + buffer->size;
}

static void written_to(Buffer *buffer, const uint8_t *end)
{
    buffer->size = (size_t)(end - buffer->bytes);
}

static bool refuse(const char *why)
{
    PyErr_SetString(PyExc_ValueError, why);
    return false;
}

/* --- names ------------------------------------------------------------------------------------ */

static bool is_sibling(Text name, Text before)
{
    if (name.size != before.size || name.size == 0 || name.size > LONGEST_SIBLING)
        return false;
    size_t last = name.size - 1;
    return name.at[last] < FIRST_NOT_ASCII &&
           texts_equal((Text){name.at, last}, (Text){before.at, last});
}

PyObject *pack_names(const Names *names, size_t entry, size_t most)
{
    most = Py_MIN(most, names->count);
    uint8_t *targets = allocated(malloc(most + 1));
    Buffer buffer = {0};
    written_to(&buffer, room_for(&buffer, LONGEST_HEAD) + LONGEST_HEAD);
    size_t count = 0;
    for (Text before = NO_TEXT; entry < names->end && count < most; count++) {
        Text name = name_of(names, (uint32_t)entry);
        uint8_t *at = room_for(&buffer, LONGEST_HEAD + name.size);
        written_to(&buffer, is_sibling(name, before) ? store_big(at, name.at[name.size - 1], 1)
                                                     : write_bin(at, name));
        targets[count] = target_byte(*target_of(names, (uint32_t)entry));
        entry += words_of_entry(name.size);
        before = name;
    }
    uint8_t head[LONGEST_HEAD];
    size_t head_size = (size_t)(write_array(head, count) - head);
    uint8_t *start = memcpy(buffer.bytes + LONGEST_HEAD - head_size, head, head_size);
    PyObject *answer = Py_BuildValue("NNn", new_bytes(start, buffer.bytes + buffer.size),
                                     new_bytes(targets, targets + count), (Py_ssize_t)entry);
    free(buffer.bytes);
    free(targets);
    return answer;
}

static bool is_target(uint8_t target)
{
    return target == NAMES_NO_ORDER || target == AN_ORDER || target == FILLED ||
           target == CANCELED || target == EXPIRED;
}

/* Read the name behind `before`. `room` takes the text of a sibling. */
static Text read_name(Reader *reader, Text before, uint8_t room[LONGEST_SIBLING])
{
    if (reader->at == reader->end || *reader->at >= FIRST_NOT_ASCII)
        return read_bin(reader);
    if (before.size == 0 || before.size > LONGEST_SIBLING) {
        fail(reader);
        return NO_TEXT;
    }
    memcpy(room, before.at, before.size);
    room[before.size - 1] = *reader->at++;
    return (Text){room, before.size};
}

static bool load_name(Names *names, Text name, uint64_t hash, uint8_t target)
{
    if (!is_target(target))
        return refuse("the target of a name is malformed");
    if (Py_MAX(names->end, FIRST_ENTRY) + words_of_entry(name.size) > UINT32_MAX)
        return refuse("a session has more than 16 GiB of names");
    if (!is_ascii(name) && !returned(new_str(name)))
        return false;
    if (names_find(names, name, hash) != NO_ENTRY)
        return refuse("a name was used twice");
    uint32_t entry = names_add(names, name, hash);
    *target_of(names, entry) = target;
    return true;
}

bool load_names(Names *names, Text packed, Text targets)
{
    Reader reader = reader_of(packed);
    if (read_array(&reader) != targets.size)
        return refuse("a part has another number of names than of targets");
    struct {
        Text name;
        uint64_t hash;
        uint8_t room[LONGEST_SIBLING];
    } ring[AHEAD];
    Text name = NO_TEXT;
    for (size_t i = 0; i < targets.size + AHEAD && !reader.failed; i++) {
        size_t at = i % AHEAD;
        if (i >= AHEAD && !load_name(names, ring[at].name, ring[at].hash, targets.at[i - AHEAD]))
            return false;
        if (i < targets.size) {
            ring[at].name = name = read_name(&reader, name, ring[at].room);
            names_prefetch(names, ring[at].hash = name_hash(name));
        }
    }
    return (!reader.failed && reader.at == reader.end) || refuse("a part of names is malformed");
}

/* --- writing orders --------------------------------------------------------------------------- */

/* SpecialOrder.special_values */
static uint8_t *write_special(uint8_t *at, const Special *special)
{
    at = write_terms(write_array(at, SPECIAL_FIELDS), &special->terms);
    at = write_unsigned(write_unsigned(at, special->limit), special->shown_qty);
    at = write_unsigned(at, special->terms.stop_price);
    return store_big(at, special->is_triggered ? TRUE : FALSE, 1);
}

/* order_parts._row, for a compact order. */
static void write_row(const Store *store, uint32_t slot, Buffer *buffer)
{
    const Record *order = record_at(store, slot);
    Text name = name_of(&store->sessions[order->session]->names, order->name);
    Text account = order->flags & OF_FURTHER_ACCOUNT ? mandate_at(store, slot)->account : NO_TEXT;
    Text echo = echo_at(store, slot);
    size_t optional = echo.size > 0 ? 2 : account.size > 0;
    size_t texts = name.size + account.size + echo.size;
    uint8_t *at = room_for(buffer, LONGEST_ROW + 2 * LONGEST_HEAD + texts);
    at = write_array(at, ROW_FIELDS + optional);
    bool fits = true;
    wide place = NUMBER(store->sessions[order->session]->object, Session, place);
    at = write_bin(write_unsigned(at, (uint64_t)place), name);
    const int64_t fields[] = {
        (int64_t)order_id_of(store, order),
        (int64_t)order->reference_offset - (int64_t)order->id_offset,
        order->book,
        order->side,
        order->order_type,
        order->time_in_force,
        order->quantity,
        order->price,
        order->flags & OPEN ? leaves_of(order) : 0,
        order->cum_qty,
    };
#pragma GCC unroll 10
    for (size_t i = 0; i < Py_ARRAY_LENGTH(fields); i++)
        at = write_signed(at, fields[i]);
    at = write_unsigned(at, cum_value_at(store, slot));
    at = write_unsigned(write_unsigned(at, order->status), order->group_id);
    bool is_held = order->flags & COUNTED;
    at = write_signed(at, is_held ? (int64_t)held_price_of(store, slot) - order->price : 0);
    at =
        order->flags & WITH_TERMS ? write_special(at, special_at(store, slot)) : write_array(at, 0);
    at = optional > 0 ? write_str(at, account) : at;
    written_to(buffer, optional > 1 ? write_bin(at, echo) : at);
}

static bool write_object(PyObject *order, PyObject *pack_order, Buffer *buffer)
{
    PyObject *row = PyObject_CallOneArg(pack_order, order);
    if (row && !PyBytes_Check(row))
        Py_SETREF(row, PyErr_Format(PyExc_TypeError, "the row of an order must be bytes"));
    if (row) {
        Text text = text_of_bytes(row);
        written_to(buffer, store_bytes(room_for(buffer, text.size + 1), text.at, text.size));
    }
    return returned(row);
}

PyObject *pack_orders(Store *store, const uint32_t *slots, size_t count, size_t per_part,
                      PyObject *pack_order)
{
    PyObject *parts = allocated(PyList_New(0));
    Buffer buffer = {0};
    for (size_t i = 0; i < count; i++) {
        if (i + AHEAD < count) {
            const Record *later = record_at(store, slots[i + AHEAD / 2]);
            prefetch(record_at(store, slots[i + AHEAD]));
            prefetch(target_of(&store->sessions[later->session]->names, later->name));
        }
        if (i % per_part == 0)
            written_to(&buffer,
                       write_array(room_for(&buffer, LONGEST_HEAD), Py_MIN(per_part, count - i)));
        const Record *record = record_at(store, slots[i]);
        if (!(record->flags & MATERIALIZED)) {
            write_row(store, slots[i], &buffer);
        } else if (!write_object(materialized_order(store, record), pack_order, &buffer)) {
            Py_CLEAR(parts);
            break;
        }
        if ((i + 1) % per_part == 0 || i + 1 == count) {
            give_to_list(parts, new_bytes(buffer.bytes, buffer.bytes + buffer.size));
            buffer.size = 0;
        }
    }
    free(buffer.bytes);
    return parts;
}

/* --- loading orders --------------------------------------------------------------------------- */

typedef struct {
    Record record;
    Special special;
    Text bytes, name, account, echo;
    uint64_t hash, cum_value, leaves_qty;
    int64_t held_price;
    bool fits;
} Row;

static uint64_t read_up_to(Reader *reader, uint64_t highest)
{
    uint64_t value = read_unsigned(reader);
    return value <= highest ? value : fail(reader);
}

static int32_t read_offset(Reader *reader)
{
    if (reader->at == reader->end || !starts_negative(*reader->at))
        return (int32_t)read_up_to(reader, INT32_MAX);
    uint64_t amount = read_negative(reader);
    return -(int32_t)(amount <= INT32_MAX ? amount : fail(reader));
}

/* Fails on the values that `copy_special_fields` does not take. */
static void read_special(Reader *reader, Special *special)
{
    static const uint64_t highest[TERMS_FIELDS] = {
        [TERM_STOP_PRICE] = HIGHEST_PRICE,        [TERM_EXPIRE_TIME] = INT64_MAX,
        [TERM_DISPLAY_QTY] = UINT32_MAX,          [TERM_DISPLAY_RANGE] = UINT32_MAX,
        [TERM_INSTRUCTIONS] = HIDDEN | POST_ONLY, [TERM_PEG] = MIDPOINT_PEG,
        [TERM_SELF_TRADE_GROUP] = UINT16_MAX,     [TERM_SELF_TRADE_ACTION] = DECREMENT,
    };
    int64_t values[TERMS_FIELDS];
    if (read_array(reader) != TERMS_FIELDS)
        fail(reader);
    for (int i = 0; i < TERMS_FIELDS; i++)
        values[i] =
            i == TERM_PEG_OFFSET ? read_offset(reader) : (int64_t)read_up_to(reader, highest[i]);
    special->terms = (Terms){.expire_time_ns = values[TERM_EXPIRE_TIME],
                             .stop_price = (uint32_t)values[TERM_STOP_PRICE],
                             .display_qty = (uint32_t)values[TERM_DISPLAY_QTY],
                             .display_range = (uint32_t)values[TERM_DISPLAY_RANGE],
                             .instructions = (uint8_t)values[TERM_INSTRUCTIONS],
                             .peg = (uint8_t)values[TERM_PEG],
                             .peg_offset = (int32_t)values[TERM_PEG_OFFSET],
                             .self_trade_group = (uint16_t)values[TERM_SELF_TRADE_GROUP],
                             .self_trade_action = (uint8_t)values[TERM_SELF_TRADE_ACTION]};
    special->limit = (uint32_t)read_up_to(reader, HIGHEST_PRICE);
    special->shown_qty = (uint32_t)read_up_to(reader, UINT32_MAX);
    uint64_t stop_price = read_unsigned(reader), is_triggered = read_big(reader, 1);
    special->is_triggered = is_triggered == TRUE;
    if (stop_price != special->terms.stop_price || (is_triggered != TRUE && is_triggered != FALSE))
        fail(reader);
}

/* False: the row is malformed, or a value does not fit a record. */
static bool read_row(const Store *store, Reader *reader, uint64_t last_reference, Row *row)
{
    Record *order = &row->record;
    size_t fields = read_array(reader);
    if (fields < ROW_FIELDS || fields > ROW_FIELDS + 2)
        return false;
    order->session = (uint32_t)read_up_to(reader, UINT32_MAX);
    row->name = read_bin(reader);
    uint64_t order_id = read_up_to(reader, last_reference);
    uint64_t id_offset = order_id - store->base;
    order->id_offset = id_offset;
    order->reference_offset = id_offset + read_up_to(reader, last_reference - order_id);
    order->book = read_up_to(reader, UINT16_MAX);
    order->side = (uint8_t)read_up_to(reader, UINT8_MAX);
    order->order_type = read_up_to(reader, UINT8_MAX);
    order->time_in_force = read_up_to(reader, UINT8_MAX);
    order->quantity = (uint32_t)read_up_to(reader, UINT32_MAX);
    order->price = (uint32_t)read_up_to(reader, HIGHEST_PRICE);
    row->leaves_qty = read_up_to(reader, UINT32_MAX);
    order->cum_qty = (uint32_t)read_up_to(reader, UINT32_MAX);
    row->cum_value = read_up_to(reader, INT64_MAX);
    order->status = (uint8_t)read_up_to(reader, UINT8_MAX);
    order->group_id = read_up_to(reader, UINT16_MAX);
    row->held_price = (int64_t)order->price + read_offset(reader);
    size_t special_fields = read_array(reader);
    if (special_fields == SPECIAL_FIELDS) {
        order->flags = WITH_TERMS;
        read_special(reader, &row->special);
    } else if (special_fields != 0) {
        return false;
    }
    row->account = fields > ROW_FIELDS ? read_str(reader) : NO_TEXT;
    row->echo = fields > ROW_FIELDS + 1 ? read_bin(reader) : NO_TEXT;
    int side = order->side;
    return !reader->failed && order_id > store->base &&
           order->session < store->session_names.count && store->sessions[order->session]->object &&
           order->book < store->symbols.count && !row->cum_value == !order->cum_qty &&
           (side == BUY || side == SELL || side == SELL_SHORT || side == SELL_SHORT_EXEMPT) &&
           (order->order_type == PEGGED) == (row->special.terms.peg != 0) &&
           is_stop(order->order_type) == (row->special.terms.stop_price != 0) &&
           (is_stop(order->order_type) || !row->special.is_triggered);
}

static bool is_closed_record(const Row *row, uint32_t session)
{
    const Record *order = &row->record;
    bool is_ended = order->status == CANCELED || order->status == EXPIRED;
    return order->session == session && row->leaves_qty == 0 && row->held_price == order->price &&
           (order->order_type == LIMIT || order->order_type == MARKET ||
            order->order_type == PEGGED || is_stop(order->order_type)) &&
           (may_rest(order->time_in_force) || order->time_in_force == IOC ||
            order->time_in_force == FOK) &&
           (order->cum_qty == order->quantity ? order->status == FILLED : is_ended);
}

/* The conditions of `rests_as_a_record`, and the checks of Python. */
static bool is_resting_record(const Store *store, const Row *row, const Destination *to)
{
    const Record *order = &row->record;
    const Special *special = &row->special;
    bool is_buy = order->side == BUY;
    const Ladder *opposite = &store->books[to->number]->pools[false].sides[!is_buy];
    return order->book == to->number && order->price > 0 && row->leaves_qty > 0 &&
           row->leaves_qty + order->cum_qty == order->quantity &&
           order->status == (order->cum_qty ? PARTIALLY_FILLED : NEW) &&
           may_rest(order->time_in_force) && is_hidden(&special->terms) == to->is_hidden &&
           (order->order_type == PEGGED
                ? row->held_price >= 0 && row->held_price <= HIGHEST_PRICE
                : (order->order_type == LIMIT ||
                   (order->order_type == STOP_LIMIT && special->is_triggered)) &&
                      row->held_price == order->price) &&
           (special->terms.display_qty
                ? !to->is_hidden && special->shown_qty > 0 && special->shown_qty <= row->leaves_qty
                : special->shown_qty == 0) &&
           (to->is_hidden || !ladder_is_within(opposite, !is_buy, order->price));
}

/* ExchangeState.tie_to_position, but for the margin, which Python sums up at the end. */
static bool hold(Store *store, uint32_t slot, PyObject *position)
{
    Record *order = record_at(store, slot);
    bool is_buy = order->side == BUY;
    Held held =
        held_at(is_buy, leaves_of(order), held_price_of(store, slot), limit_at(store, slot));
    order->flags |= COUNTED;
    return count_price(position, held) &&
           position_hold(position, is_buy, held.shares, held.shares * held.held_price);
}

typedef enum { LOADED, LEFT_TO_PYTHON, RAISED } Loading;

static Loading load_record(Store *store, Row *row, const Destination *to)
{
    Record *order = &row->record;
    if (!row->fits ||
        !(to->is_closed ? is_closed_record(row, to->number) : is_resting_record(store, row, to)))
        return LEFT_TO_PYTHON;
    SessionOrders *session = store->sessions[order->session];
    uint32_t entry = names_find(&session->names, row->name, row->hash);
    if (entry == NO_ENTRY || *target_of(&session->names, entry) != AN_ORDER)
        return LEFT_TO_PYTHON;
    const Mandate *mandate = mandate_named(session, row->account);
    if (mandate == NULL || (mandate == &session->own && row->account.size > 0))
        return LEFT_TO_PYTHON;
    PyObject *guard = to->is_closed ? NULL : guard_of(mandate);
    PyObject *symbol = FIELD(store->books[order->book]->object, Listing, symbol);
    PyObject *position = guard ? position_of(guard, symbol) : NULL;
    if (guard && position == NULL)
        return LEFT_TO_PYTHON;

    uint32_t slot = new_slot(store);
    *record_at(store, slot) = *order;
    set_mandate(store, slot, mandate);
    if (row->echo.size > 0)
        set_echo(store, slot, new_bytes(row->echo.at, row->echo.at + row->echo.size));
    if (row->cum_value)
        *cum_value_place(store, slot) = row->cum_value;
    row->special.held_price = position ? (uint32_t)row->held_price : 0;
    if (order->flags & WITH_TERMS)
        *special_place(store, slot) = row->special;
    set_target(store, order->session, entry, slot);
    if (to->is_closed) {
        add_closed(store, order->session, slot);
        return LOADED;
    }
    add_to_book(store, to->number, to->is_hidden, slot, order->side == BUY, order->price,
                leaves_of(order));
    if (!is_plain_at_rest(&row->special.terms))
        join_set(store, to->number, SPECIAL_SET, slot);
    set_expiry(store, slot, row->special.terms.expire_time_ns);
    if (row->special.terms.peg)
        join_set(store, to->number, PEG_SET, slot);
    return position == NULL || hold(store, slot, position) ? LOADED : RAISED;
}

/* Read rows and fetch their names. The reader fails only on bytes that are not msgpack. */
static void read_rows(const Store *store, Reader *reader, uint64_t last_reference, Row *rows,
                      size_t count)
{
    for (Row *row = rows; row < rows + count; row++) {
        Reader start = *reader;
        *row = (Row){0};
        row->fits = read_row(store, reader, last_reference, row);
        if (row->fits) {
            row->hash = name_hash(row->name);
            names_prefetch(&store->sessions[row->record.session]->names, row->hash);
        } else {
            *reader = start;
            skip_values(reader, 1);
        }
        row->bytes = (Text){start.at, (size_t)(reader->at - start.at)};
    }
    for (const Row *row = rows; row < rows + count; row++) {
        const Names *names = row->fits ? &store->sessions[row->record.session]->names : NULL;
        if (names && names->count > 0)
            prefetch(target_of(names, names_guess(names, row->hash)));
    }
}

PyObject *load_orders(Store *store, Text packed, const Destination *to)
{
    Reader reader = reader_of(packed);
    size_t count = read_array(&reader);
    uint64_t last_reference = Py_MIN(to->last_reference, store->base + HIGHEST_OFFSET);
    for (size_t done = 0; done < count && !reader.failed; done += AHEAD) {
        Row rows[AHEAD];
        size_t together = Py_MIN(count - done, AHEAD);
        read_rows(store, &reader, last_reference, rows, together);
        for (Row *row = rows; row < rows + together && !reader.failed; row++) {
            Loading loading = load_record(store, row, to);
            if (loading == RAISED ||
                (loading == LEFT_TO_PYTHON &&
                 !returned(PyObject_CallFunction(to->load_order, "y#", row->bytes.at,
                                                 (Py_ssize_t)row->bytes.size))))
                return NULL;
        }
    }
    if (reader.failed || reader.at != reader.end)
        return PyErr_Format(PyExc_ValueError, "a part of orders is malformed");
    return new_unsigned(count);
}

/* --- the end of a load ------------------------------------------------------------------------ */

static uint64_t reference_at(const Store *store, uint32_t slot)
{
    bool fits = true;
    const Record *record = record_at(store, slot);
    return (uint64_t)NUMBER_OF_ORDER(record, reference_of(store, record), order_reference_number);
}

/* Sort the orders by a number. False: two of them have the same. */
static bool sort_by(const Store *store, uint64_t (*number_at)(const Store *, uint32_t),
                    Keyed *orders, size_t count)
{
    for (size_t i = 0; i < count; i++)
        orders[i].key = number_at(store, orders[i].slot);
    sort_keyed(orders, count);
    for (size_t i = 1; i < count; i++)
        if (orders[i].key == orders[i - 1].key)
            return refuse("two open orders have the same number");
    return true;
}

static void add_all_open(Store *store, const Keyed *orders, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (i + AHEAD < count)
            prefetch(record_at(store, orders[i + AHEAD].slot));
        add_open(store, record_at(store, orders[i].slot)->session, orders[i].slot, orders[i].key);
    }
}

/* Let the members of all sets join again, in this order. */
static void join_again(Store *store, const Keyed *orders, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (i + AHEAD < count)
            prefetch(record_at(store, orders[i + AHEAD].slot));
        const Record *record = record_at(store, orders[i].slot);
        for (int set = 0; set < SETS; set++) {
            if (record->flags & IN_SPECIAL << set) {
                leave_set(store, set, orders[i].slot);
                join_set(store, record->book, set, orders[i].slot);
            }
        }
    }
}

bool open_loaded(Store *store)
{
    for (size_t i = 0; i < store->session_names.count; i++)
        if (store->sessions[i]->open_used > 0)
            return refuse("the store had open orders before the load");
    Keyed *orders = allocated(malloc(((size_t)store->slots_used + 1) * sizeof *orders));
    size_t count = 0;
    for (uint32_t slot = FIRST_SLOT; slot < FIRST_SLOT + store->slots_used; slot++)
        if ((record_at(store, slot)->flags & (NAMED | CLOSED)) == NAMED)
            orders[count++].slot = slot;
    Keyed *again = allocated(malloc((count + 1) * sizeof *again));
    memcpy(again, orders, count * sizeof *again);
    bool are_distinct =
        sort_by(store, order_id_at, orders, count) && sort_by(store, reference_at, again, count);
    if (are_distinct) {
        add_all_open(store, orders, count);
        join_again(store, again, count);
    }
    free(orders);
    free(again);
    return are_distinct;
}
