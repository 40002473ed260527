#include "accounts.h"
#include "store.h"
#include "wire.h"

/* All thawed orders are looked at when there are twice as many as after the last look, and so many
 * more. That costs O(1) for each order that is thawed. */
enum { THAWED_SPARE = 2048 };

static void keep_thawed(Store *store, uint32_t slot, PyObject *order)
{
    Record *record = record_at(store, slot);
    RESERVE(store->thawed, store->thawed_room, store->thawed_count + 1);
    record->flags = (uint8_t)((record->flags | THAWED) & ~COUNTED);
    record->thawed_place = (uint32_t)store->thawed_count;
    store->thawed[store->thawed_count++] = (Thawed){Py_NewRef(order), slot};
    SET_NUMBER(order, Order, record, slot);
}

void drop_thawed(Store *store, uint32_t slot)
{
    Record *record = record_at(store, slot);
    PyObject *order = thawed_order(store, record);
    Thawed last = store->thawed[--store->thawed_count];
    store->thawed[record->thawed_place] = last;
    record_at(store, last.slot)->thawed_place = record->thawed_place;
    record->flags &= (uint8_t)~THAWED;
    Py_CLEAR(FIELD(order, Order, record));
    Py_DECREF(order);
}

static void compact_if_due(Store *store)
{
    if (store->thawed_count >= store->compact_at + THAWED_SPARE)
        compact_all(store);
}

/* The position that holds an open order. NULL where none are counted. */
static PyObject *position_of_order(const SessionOrders *session, const Book *book)
{
    PyObject *guard = FIELD(session->object, Session, guard);
    return guard == Py_None ? NULL : position_of(guard, FIELD(book->object, Listing, symbol));
}

PyObject *thaw(Store *store, uint32_t slot)
{
    const Record *record = record_at(store, slot);
    if (record->flags & THAWED)
        return Py_NewRef(thawed_order(store, record));
    compact_if_due(store);
    const SessionOrders *session = store->sessions[record->session];
    const Book *book = store->books[record->book];
    PyObject *position = record->flags & COUNTED ? position_of_order(session, book) : NULL;
    if (record->flags & COUNTED && position == NULL)
        return BROKEN("the position of order %llu is gone", (unsigned long long)record->order_id);
    uint32_t leaves_qty = record->flags & BOOKED ? record->quantity - record->cum_qty : 0;
    PyObject *order = allocated(layout.order_class->tp_alloc(layout.order_class, 0));
    FIELD(order, Order, cl_ord_id) = allocated(new_str(name_of(&session->names, record->name)));
    SET_OBJECT(order, Order, owner, FIELD(session->object, Session, name));
    SET_OBJECT(order, Order, account,
               FIELD(FIELD(session->object, Session, account), Account, account));
    SET_OBJECT(order, Order, symbol, FIELD(book->object, Listing, symbol));
    SET_OBJECT(order, Order, level, record->flags & BOOKED ? (PyObject *)store : Py_None);
    SET_OBJECT(order, Order, _prev, Py_None);
    SET_OBJECT(order, Order, _next, Py_None);
    SET_OBJECT(order, Order, position, position ? position : Py_None);
    SET_NUMBER(order, Order, order_id, record->order_id);
    SET_NUMBER(order, Order, order_reference_number, record->reference);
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
    SET_NUMBER(order, Order, held_price, position ? record->price : 0);
    keep_thawed(store, slot, order);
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
    return record->flags & THAWED && thawed_order(store, record) == order ? (uint32_t)slot
                                                                          : NO_SLOT;
}

uint32_t slot_for(Store *store, PyObject *order)
{
    uint32_t slot = find_slot(store, order);
    if (slot == NO_SLOT) {
        compact_if_due(store);
        slot = new_slot(store);
        keep_thawed(store, slot, order);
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
        record->book = (uint16_t)*meaning_of(&store->symbols, entry);
    return entry != NO_ENTRY;
}

/* Whether `thaw` would give an open order the fields that it has now. Sets COUNTED. */
static bool rests_plainly(const Store *store, PyObject *order, Record *record)
{
    bool fits = true;
    wide leaves_qty = NUMBER(order, Order, leaves_qty);
    if (record->order_type != LIMIT || leaves_qty <= 0 ||
        leaves_qty != (wide)record->quantity - record->cum_qty ||
        record->price != store->levels.all[record->level].price ||
        (record->side == BUY) != !!(record->flags & BOOKED_AS_BID))
        return false;
    PyObject *position =
        position_of_order(store->sessions[record->session], store->books[record->book]);
    if (position)
        record->flags |= COUNTED;
    else if (FIELD(store->sessions[record->session]->object, Session, guard) != Py_None)
        return false;
    return FIELD(order, Order, position) == (position ? position : Py_None) &&
           NUMBER(order, Order, held_qty) == (position ? leaves_qty : 0) &&
           NUMBER(order, Order, held_price) == (position ? record->price : 0) && fits;
}

/* Copy a field of the Order; the order does not fit if the record cannot hold the value. */
#define COPY(target, name)                                                                         \
    do {                                                                                           \
        wide value = NUMBER(order, Order, name);                                                   \
        (target) = (uint64_t)value;                                                                \
        fits &= (target) == value;                                                                 \
    } while (0)

bool make_compact(Store *store, uint32_t slot)
{
    bool fits = true;
    Record record = *record_at(store, slot);
    PyObject *order = thawed_order(store, &record);
    int places = record.flags & IN_USE;
    if (Py_REFCNT(order) != 1 || !Py_IS_TYPE(order, layout.order_class) ||
        (places != (NAMED | OPEN | BOOKED) && places != (NAMED | CLOSED)))
        return false;
    uint64_t cum_value;
    COPY(record.order_id, order_id);
    COPY(record.reference, order_reference_number);
    COPY(record.price, price);
    COPY(record.quantity, quantity);
    COPY(record.cum_qty, cum_qty);
    COPY(record.group_id, group_id);
    COPY(record.side, side);
    COPY(record.order_type, order_type);
    COPY(record.time_in_force, time_in_force);
    COPY(record.status, ord_status);
    COPY(cum_value, cum_value);
    const SessionOrders *session = store->sessions[record.session];
    if (!fits || !cum_value != !record.cum_qty ||
        !find_book(store, FIELD(order, Order, symbol), &record) ||
        !str_is(FIELD(order, Order, cl_ord_id), name_of(&session->names, record.name)) ||
        !str_is(FIELD(order, Order, owner), session->name) ||
        !str_is(FIELD(order, Order, account), session->account))
        return false;
    /* No rule reads the position of a closed order: a snapshot does not keep it either. */
    if (places & OPEN
            ? record.book != record_at(store, slot)->book || !rests_plainly(store, order, &record)
            : NUMBER(order, Order, leaves_qty) != 0 || FIELD(order, Order, level) != Py_None)
        return false;
    drop_thawed(store, slot);
    record.flags &= (uint8_t)~THAWED;
    *record_at(store, slot) = record;
    if (cum_value)
        *cum_value_place(store, slot) = cum_value;
    return true;
}

void compact_all(Store *store)
{
    /* From the end, since the last one takes the place of one that is dropped. */
    for (size_t place = store->thawed_count; place-- > 0;)
        make_compact(store, store->thawed[place].slot);
    store->compact_at = 2 * store->thawed_count;
    if (store->thawed_room > 4 * (store->thawed_count + THAWED_SPARE)) {
        store->thawed_room = 2 * (store->thawed_count + THAWED_SPARE);
        store->thawed = allocated(realloc(store->thawed, store->thawed_room * sizeof(Thawed)));
    }
}
