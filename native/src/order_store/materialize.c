#include "base/wire.h"
#include "rules/accounts.h"
#include "store.h"

/* All materialized orders are looked at when there are twice as many as after the last look, and so
 * many more. That costs O(1) for each order that is materialized. */
enum { MATERIALIZED_SPARE = 2048 };

static void keep_materialized(Store *store, uint32_t slot, PyObject *order)
{
    Record *record = record_at(store, slot);
    RESERVE(store->materialized, store->materialized_room, store->materialized_count + 1);
    record->flags = (uint16_t)((record->flags | MATERIALIZED) & ~(COUNTED | WITH_TERMS));
    record->flags &= (uint16_t)~OF_FURTHER_ACCOUNT;
    drop_echo(store, slot);
    record->materialized_place = (uint32_t)store->materialized_count;
    store->materialized[store->materialized_count++] = (Materialized){Py_NewRef(order), slot};
    SET_NUMBER(order, Order, record, slot);
}

void drop_materialized(Store *store, uint32_t slot)
{
    Record *record = record_at(store, slot);
    PyObject *order = materialized_order(store, record);
    Materialized last = store->materialized[--store->materialized_count];
    store->materialized[record->materialized_place] = last;
    record_at(store, last.slot)->materialized_place = record->materialized_place;
    record->flags &= (uint16_t)~MATERIALIZED;
    Py_CLEAR(FIELD(order, Order, record));
    Py_DECREF(order);
}

static void compact_if_due(Store *store)
{
    if (store->materialized_count >= store->compact_at + MATERIALIZED_SPARE)
        compact_all(store);
}

/* The position that holds an open order. NULL where none are counted. */
static PyObject *position_of_order(const Mandate *mandate, const Book *book)
{
    PyObject *guard = guard_of(mandate);
    return guard ? position_of(guard, FIELD(book->object, Listing, symbol)) : NULL;
}

static PyObject *new_terms(const Terms *terms)
{
    PyObject *tuple = allocated(layout.Terms->tp_alloc(layout.Terms, TERMS_FIELDS));
    SET_NUMBER(tuple, Terms, stop_price, terms->stop_price);
    SET_NUMBER(tuple, Terms, trail_amount, 0);
    SET_NUMBER(tuple, Terms, display_qty, terms->display_qty);
    SET_NUMBER(tuple, Terms, display_range, terms->display_range);
    SET_NUMBER(tuple, Terms, min_qty, 0);
    SET_NUMBER(tuple, Terms, instructions, terms->instructions);
    SET_NUMBER(tuple, Terms, peg, terms->peg);
    SET_NUMBER(tuple, Terms, peg_offset, terms->peg_offset);
    SET_NUMBER(tuple, Terms, self_trade_group, terms->self_trade_group);
    SET_NUMBER(tuple, Terms, self_trade_action, terms->self_trade_action);
    SET_NUMBER(tuple, Terms, expire_time_ns, terms->expire_time_ns);
    return tuple;
}

/* SpecialOrder.set_special_values */
static void set_special_fields(PyObject *order, const Special *special, PyObject *firm)
{
    const Terms *terms = &special->terms;
    FIELD(order, SpecialOrder, terms) = new_terms(terms);
    FIELD(order, SpecialOrder, self_trade_group) =
        terms->self_trade_group ? allocated(Py_BuildValue("Oi", firm, terms->self_trade_group))
                                : Py_NewRef(Py_None);
    SET_NUMBER(order, SpecialOrder, self_trade_action, terms->self_trade_action);
    SET_NUMBER(order, SpecialOrder, display_qty, terms->display_qty);
    SET_NUMBER(order, SpecialOrder, limit, special->limit);
    SET_NUMBER(order, SpecialOrder, shown_qty, special->shown_qty);
    SET_NUMBER(order, SpecialOrder, _stop_price, terms->stop_price);
    SET_NUMBER(order, SpecialOrder, _wanted_qty, 1);
    SET_OBJECT(order, SpecialOrder, is_hidden, is_hidden(terms) ? Py_True : Py_False);
    SET_OBJECT(order, SpecialOrder, has_minimum_qty, Py_False);
    SET_OBJECT(order, SpecialOrder, is_triggered, special->is_triggered ? Py_True : Py_False);
    SET_OBJECT(order, SpecialOrder, trail, Py_None);
}

/* Order.level. The only compact open orders outside the book are pegged ones without a price, and
 * the stop order of the command at hand. */
static PyObject *level_of(const Store *store, const Record *record)
{
    if (record->flags & BOOKED)
        return (PyObject *)store;
    return record->flags & IN_PEGS ? FIELD(store->books[record->book]->object, Listing, pegs)
                                   : Py_None;
}

PyObject *materialize(Store *store, uint32_t slot)
{
    const Record *record = record_at(store, slot);
    if (record->flags & MATERIALIZED)
        return Py_NewRef(materialized_order(store, record));
    compact_if_due(store);
    const SessionOrders *session = store->sessions[record->session];
    const Book *book = store->books[record->book];
    const Mandate *mandate = mandate_at(store, slot);
    PyObject *position = record->flags & COUNTED ? position_of_order(mandate, book) : NULL;
    if (record->flags & COUNTED && position == NULL)
        return BROKEN("the position of order %llu is gone",
                      (unsigned long long)order_id_of(store, record));
    uint32_t leaves_qty = record->flags & OPEN ? leaves_of(record) : 0;
    PyTypeObject *class = record->flags & WITH_TERMS ? layout.SpecialOrder : layout.Order;
    PyObject *order = allocated(class->tp_alloc(class, 0));
    PyObject *account = account_of(mandate);
    if (record->flags & WITH_TERMS)
        set_special_fields(order, special_at(store, slot), FIELD(account, Account, firm));
    FIELD(order, Order, cl_ord_id) = allocated(new_str(name_of(&session->names, record->name)));
    SET_OBJECT(order, Order, owner, FIELD(session->object, Session, name));
    SET_OBJECT(order, Order, account, FIELD(account, Account, account));
    SET_OBJECT(order, Order, symbol, FIELD(book->object, Listing, symbol));
    SET_OBJECT(order, Order, level, level_of(store, record));
    SET_OBJECT(order, Order, echo,
               record->flags & WITH_ECHO ? *echo_place(store, slot)
                                         : Py_GetConstantBorrowed(Py_CONSTANT_EMPTY_BYTES));
    SET_OBJECT(order, Order, _prev, Py_None);
    SET_OBJECT(order, Order, _next, Py_None);
    SET_OBJECT(order, Order, position, position ? position : Py_None);
    SET_NUMBER(order, Order, order_id, order_id_of(store, record));
    SET_NUMBER(order, Order, order_reference_number, reference_of(store, record));
    SET_NUMBER(order, Order, side, record->side);
    SET_NUMBER(order, Order, order_type, record->order_type);
    SET_NUMBER(order, Order, time_in_force, record->time_in_force);
    SET_NUMBER(order, Order, price, record->price);
    SET_NUMBER(order, Order, quantity, record->quantity);
    SET_NUMBER(order, Order, leaves_qty, leaves_qty);
    SET_NUMBER(order, Order, cum_qty, record->cum_qty);
    SET_NUMBER(order, Order, cum_value, cum_value_at(store, slot));
    SET_NUMBER(order, Order, ord_status, record->status);
    SET_NUMBER(order, Order, group_id, record->group_id);
    SET_NUMBER(order, Order, number_key, 0);
    SET_NUMBER(order, Order, held_qty, position ? leaves_qty : 0);
    SET_NUMBER(order, Order, held_price, position ? held_price_of(store, slot) : 0);
    if (position)
        SET_NUMBER(order, Order, worst_price,
                   record->side == BUY ? (wide)held_price_of(store, slot)
                                       : -(wide)limit_at(store, slot));
    keep_materialized(store, slot, order);
    return order;
}

uint32_t find_slot(const Store *store, PyObject *order)
{
    bool fits = true;
    if (FIELD(order, Order, record) == NULL)
        return NO_SLOT;
    wide slot = NUMBER(order, Order, record);
    if (slot < FIRST_SLOT || slot >= FIRST_SLOT + (wide)store->slots_used)
        return NO_SLOT;
    const Record *record = record_at(store, (uint32_t)slot);
    return record->flags & MATERIALIZED && materialized_order(store, record) == order
               ? (uint32_t)slot
               : NO_SLOT;
}

uint32_t slot_for(Store *store, PyObject *order)
{
    uint32_t slot = find_slot(store, order);
    if (slot == NO_SLOT) {
        compact_if_due(store);
        slot = new_slot(store);
        keep_materialized(store, slot, order);
    }
    return slot;
}

static bool str_is(PyObject *str, Text text)
{
    Text found;
    PyObject *keeper = NULL;
    bool is_equal =
        PyUnicode_Check(str) && text_of_str(str, &found, &keeper) && texts_equal(found, text);
    Py_XDECREF(keeper);
    return is_equal;
}

/* Give a record the book of a symbol; false if there is none. */
static bool find_book(const Store *store, PyObject *symbol, Record *record)
{
    if (!PyUnicode_Check(symbol) || !PyUnicode_IS_ASCII(symbol))
        return false;
    Text text = {PyUnicode_DATA(symbol), (size_t)PyUnicode_GET_LENGTH(symbol)};
    uint32_t entry = names_find(&store->symbols, text, name_hash(text));
    if (entry != NO_ENTRY)
        record->book = (uint16_t)*target_of(&store->symbols, entry);
    return entry != NO_ENTRY;
}

/* Copy a field of an object; the order does not fit if the record cannot hold the value. */
#define COPY(target, object, Class, name) COPY_OFFSET(target, 0, object, Class, name)
#define COPY_OFFSET(target, base, object, Class, name)                                             \
    do {                                                                                           \
        wide value = NUMBER(object, Class, name) - (wide)(base);                                   \
        (target) = (int64_t)value;                                                                 \
        fits &= (target) == value;                                                                 \
    } while (0)

/* Copy the further fields of a SpecialOrder. False: `materialize` would not give them back. */
static bool copy_special_fields(PyObject *order, PyObject *firm, Special *special)
{
    bool fits = true;
    PyObject *terms = FIELD(order, SpecialOrder, terms);
    if (!Py_IS_TYPE(terms, layout.Terms) || NUMBER(terms, Terms, trail_amount) ||
        NUMBER(terms, Terms, min_qty) || IS_TRUE(order, SpecialOrder, has_minimum_qty) ||
        NUMBER(terms, Terms, stop_price) != NUMBER(order, SpecialOrder, _stop_price))
        return false;
    special->is_triggered = IS_TRUE(order, SpecialOrder, is_triggered);
    COPY(special->terms.expire_time_ns, terms, Terms, expire_time_ns);
    COPY(special->terms.stop_price, terms, Terms, stop_price);
    COPY(special->terms.display_qty, terms, Terms, display_qty);
    COPY(special->terms.display_range, terms, Terms, display_range);
    COPY(special->terms.instructions, terms, Terms, instructions);
    COPY(special->terms.peg, terms, Terms, peg);
    COPY(special->terms.peg_offset, terms, Terms, peg_offset);
    COPY(special->terms.self_trade_group, terms, Terms, self_trade_group);
    COPY(special->terms.self_trade_action, terms, Terms, self_trade_action);
    COPY(special->limit, order, SpecialOrder, limit);
    COPY(special->shown_qty, order, SpecialOrder, shown_qty);
    COPY(special->held_price, order, Order, held_price);
    PyObject *group = FIELD(order, SpecialOrder, self_trade_group);
    return fits && IS_TRUE(order, SpecialOrder, is_hidden) == is_hidden(&special->terms) &&
           (group == Py_None || PyUnicode_Compare(PyTuple_GET_ITEM(group, 0), firm) == 0);
}

/* The flags of an open order in continuous trading, which say where it stands. */
static int places_of(const Record *record, const Special *special)
{
    const Terms *terms = &special->terms;
    int places = NAMED | OPEN | (terms->expire_time_ns ? EXPIRES : 0);
    if (is_stop(record->order_type) && !special->is_triggered)
        return places | IN_SPECIAL;
    int booked =
        BOOKED | (record->side == BUY ? BOOKED_AS_BID : 0) | (is_hidden(terms) ? BOOKED_HIDDEN : 0);
    return places | (record->price ? booked : 0) | (terms->peg ? IN_PEGS : 0) |
           (is_plain_at_rest(terms) ? 0 : IN_SPECIAL);
}

static bool has_type_of_a_record(const Record *record, const Special *special)
{
    if (special->terms.peg)
        return record->order_type == PEGGED;
    if (record->order_type == STOP)
        return !special->is_triggered;
    return (record->order_type == LIMIT || record->order_type == STOP_LIMIT) && record->price > 0;
}

/* Whether `materialize` would give an open order the fields that it has now. Sets COUNTED. */
static bool rests_as_a_record(const Store *store, PyObject *order, Record *record,
                              const Special *special, const Mandate *mandate)
{
    bool fits = true;
    wide leaves_qty = NUMBER(order, Order, leaves_qty);
    if (!has_type_of_a_record(record, special) || !may_rest(record->time_in_force) ||
        leaves_qty <= 0 || leaves_qty != (wide)record->quantity - record->cum_qty ||
        (record->flags & ~MATERIALIZED) != places_of(record, special) ||
        FIELD(order, Order, level) != level_of(store, record) ||
        (record->flags & BOOKED && record->price != store->levels.all[record->level].price))
        return false;
    PyObject *position = position_of_order(mandate, store->books[record->book]);
    if (position)
        record->flags |= COUNTED;
    else if (guard_of(mandate))
        return false;
    uint32_t held_price = record->order_type == LIMIT ? record->price : special->held_price;
    return FIELD(order, Order, position) == (position ? position : Py_None) &&
           NUMBER(order, Order, held_qty) == (position ? leaves_qty : 0) &&
           NUMBER(order, Order, held_price) == (position ? held_price : 0) && fits;
}

/* All that a compact order consists of. */
typedef struct {
    Record record;
    Special special;
    const Mandate *mandate;
    PyObject *echo; /* borrowed from the Order */
    uint64_t cum_value;
    bool has_terms;
} Fields;

const Mandate *mandate_of_order(const SessionOrders *session, PyObject *order)
{
    Text account;
    PyObject *keeper = NULL, *name = FIELD(order, Order, account);
    bool is_named = PyUnicode_Check(name) && text_of_str(name, &account, &keeper) && account.size;
    const Mandate *mandate = is_named ? mandate_named(session, account) : NULL;
    Py_XDECREF(keeper);
    return mandate;
}

/* Read the Order of a materialized record. False: a record cannot hold it. */
static bool read_fields(const Store *store, uint32_t slot, Fields *fields)
{
    bool fits = true;
    *fields = (Fields){.record = *record_at(store, slot)};
    Record *record = &fields->record;
    PyObject *order = materialized_order(store, record);
    fields->has_terms = Py_IS_TYPE(order, layout.SpecialOrder);
    if (!(record->flags & NAMED) || !(fields->has_terms || Py_IS_TYPE(order, layout.Order)))
        return false;
    const SessionOrders *session = store->sessions[record->session];
    if ((fields->mandate = mandate_of_order(session, order)) == NULL)
        return false;
    PyObject *firm = FIELD(account_of(fields->mandate), Account, firm);
    if (fields->has_terms && !copy_special_fields(order, firm, &fields->special))
        return false;
    COPY_OFFSET(record->id_offset, store->base, order, Order, order_id);
    COPY_OFFSET(record->reference_offset, store->base, order, Order, order_reference_number);
    COPY(record->price, order, Order, price);
    COPY(record->quantity, order, Order, quantity);
    COPY(record->cum_qty, order, Order, cum_qty);
    COPY(record->group_id, order, Order, group_id);
    COPY(record->side, order, Order, side);
    COPY(record->order_type, order, Order, order_type);
    COPY(record->time_in_force, order, Order, time_in_force);
    COPY(record->status, order, Order, ord_status);
    COPY(fields->cum_value, order, Order, cum_value);
    fields->echo = FIELD(order, Order, echo);
    return fits && PyBytes_CheckExact(fields->echo) && !fields->cum_value == !record->cum_qty &&
           find_book(store, FIELD(order, Order, symbol), record) &&
           str_is(FIELD(order, Order, cl_ord_id), name_of(&session->names, record->name)) &&
           str_is(FIELD(order, Order, owner), session->name);
}

static void write_fields(Store *store, uint32_t slot, const Fields *fields, int flags)
{
    *record_at(store, slot) = fields->record;
    record_at(store, slot)->flags = (uint16_t)(flags | (fields->has_terms ? WITH_TERMS : 0));
    set_mandate(store, slot, fields->mandate);
    if (PyBytes_GET_SIZE(fields->echo) > 0)
        set_echo(store, slot, Py_NewRef(fields->echo));
    if (fields->cum_value)
        *cum_value_place(store, slot) = fields->cum_value;
    if (fields->has_terms)
        *special_place(store, slot) = fields->special;
}

uint32_t copy_to_record(Store *store, PyObject *order)
{
    bool fits = true;
    Fields fields;
    uint32_t slot = find_slot(store, order);
    if (slot == NO_SLOT || !read_fields(store, slot, &fields) ||
        NUMBER(order, Order, leaves_qty) != leaves_of(&fields.record))
        return NO_SLOT;
    slot = new_slot(store);
    write_fields(store, slot, &fields, 0);
    return slot;
}

bool make_compact(Store *store, uint32_t slot)
{
    bool fits = true;
    Fields fields;
    const Record *before = record_at(store, slot);
    PyObject *order = materialized_order(store, before);
    bool is_open = before->flags & OPEN;
    if (Py_REFCNT(order) != 1 || (!is_open && (before->flags & IN_USE) != (NAMED | CLOSED)) ||
        !read_fields(store, slot, &fields))
        return false;
    /* No rule reads the position of a closed order: a snapshot does not keep it either. */
    if (is_open
            ? fields.record.book != before->book ||
                  !rests_as_a_record(store, order, &fields.record, &fields.special, fields.mandate)
            : NUMBER(order, Order, leaves_qty) != 0 || FIELD(order, Order, level) != Py_None)
        return false;
    Py_INCREF(fields.echo); /* it outlives the Order */
    drop_materialized(store, slot);
    write_fields(store, slot, &fields, fields.record.flags & ~MATERIALIZED);
    Py_DECREF(fields.echo);
    return true;
}

void compact_all(Store *store)
{
    /* From the end, since the last one takes the place of one that is dropped. */
    for (size_t place = store->materialized_count; place-- > 0;)
        make_compact(store, store->materialized[place].slot);
    store->compact_at = 2 * store->materialized_count;
    if (store->materialized_room > 4 * (store->materialized_count + MATERIALIZED_SPARE)) {
        store->materialized_room = 2 * (store->materialized_count + MATERIALIZED_SPARE);
        store->materialized = allocated(
            realloc(store->materialized, store->materialized_room * sizeof(Materialized)));
    }
}
