/* The store as Python sees it. native/core.pyi describes the methods, and oms/state/compact.py
 * makes a book, names and lists of orders out of them. */
#include "base/wire.h"
#include "rules/listings.h"
#include "snapshot.h"

/* --- arguments: each function returns false with an exception --------------------------------- */

static bool has_arguments(Py_ssize_t count, Py_ssize_t needed)
{
    if (count != needed)
        PyErr_Format(PyExc_TypeError, "%zd arguments are needed, not %zd", needed, count);
    return count == needed;
}

static bool as_number(PyObject *argument, uint64_t below, uint64_t *number)
{
    bool fits = true;
    wide value = argument ? number_of(argument, &fits) : -1;
    *number = (uint64_t)value;
    if (fits && value >= 0 && value < below)
        return true;
    BROKEN("%R is not a number from 0 to %llu", argument, (unsigned long long)(below - 1));
    return false;
}

static bool as_order(PyObject *argument)
{
    if (PyObject_TypeCheck(argument, layout.Order))
        return true;
    PyErr_Format(PyExc_TypeError, "an Order is needed, not %s", Py_TYPE(argument)->tp_name);
    return false;
}

/* A method whose first argument is the number of a session, a pool or a set. Each book has two
 * pools and two sets: 2 * book and the number after it. */
#define METHOD_OF(function, arguments, below, Type, name, found)                                   \
    static PyObject *function##_body(Store *, uint32_t, Type *, PyObject *const *);                \
    static PyObject *function(Store *store, PyObject *const *args, Py_ssize_t count)               \
    {                                                                                              \
        uint64_t number;                                                                           \
        if (!has_arguments(count, 1 + arguments) || !as_number(args[0], below, &number))           \
            return NULL;                                                                           \
        Type *subject = found;                                                                     \
        if (subject == NULL)                                                                       \
            return BROKEN("session %u is removed", (uint32_t)number);                              \
        return function##_body(store, (uint32_t)number, subject, args + 1);                        \
    }                                                                                              \
    static PyObject *function##_body(Store *store UNUSED, uint32_t number UNUSED,                  \
                                     Type *name UNUSED, PyObject *const *args UNUSED)
#define UNUSED __attribute__((unused))
#define OF_SESSION(function, arguments)                                                            \
    METHOD_OF(function, arguments, store->session_names.count, SessionOrders, session,             \
              store->sessions[number]->object ? store->sessions[number] : NULL)
#define OF_POOL(function, arguments)                                                               \
    METHOD_OF(function, arguments, 2 * store->symbols.count, Pool, pool,                           \
              &store->books[number / 2]->pools[number % 2])
#define OF_SET(function, arguments)                                                                \
    METHOD_OF(function, arguments, 2 * store->symbols.count, OrderSet, set,                        \
              &store->books[number / 2]->sets[number % 2])

static PyObject *order_or_none(Store *store, uint32_t slot)
{
    return slot == NO_SLOT ? Py_NewRef(Py_None) : materialize(store, slot);
}

/* --- sessions and books come ------------------------------------------------------------------ */

/* `*keeper` owns the bytes of `*text`. */
static bool copy_text(PyObject *str, Text *text, PyObject **keeper)
{
    if (!text_of_str(str, text, keeper))
        return false;
    if (*keeper == NULL)
        *keeper = Py_NewRef(str);
    return true;
}

/* Give a new name the next number. */
static PyObject *enlist(Names *names, Text name)
{
    uint32_t number = (uint32_t)names->count, entry = names_add(names, name, name_hash(name));
    *target_of(names, entry) = number;
    return new_unsigned(number);
}

static bool is_instance(PyObject *object, PyTypeObject *class)
{
    if (!PyObject_TypeCheck(object, class))
        PyErr_Format(PyExc_TypeError, "a %s is needed", class->tp_name);
    return !PyErr_Occurred();
}

/* The Session keeps the object alive. */
static bool read_mandate(PyObject *object, Mandate *mandate)
{
    mandate->object = object;
    return is_instance(object, layout.Mandate) &&
           copy_text(FIELD(account_of(mandate), Account, account), &mandate->account,
                     &mandate->keeper);
}

static PyObject *add_session(Store *store, PyObject *object)
{
    SessionOrders session = {0};
    if (!is_instance(object, layout.Session) ||
        !copy_text(FIELD(object, Session, name), &session.name, &session.keeper) ||
        !read_mandate(object, &session.own))
        return NULL;
    Names *known = &store->session_names;
    uint32_t entry = names_find(known, session.name, name_hash(session.name));
    size_t number = entry == NO_ENTRY ? known->count : *target_of(known, entry);
    if (entry != NO_ENTRY && store->sessions[number]->object)
        return BROKEN("session %R is there already", FIELD(object, Session, name));
    session.object = Py_NewRef(object);
    RESERVE(store->sessions, store->sessions_room, number + 1);
    store->sessions[number] = memcpy(allocated(malloc(sizeof session)), &session, sizeof session);
    return entry == NO_ENTRY ? enlist(known, session.name) : new_unsigned(number);
}

OF_SESSION(add_mandate, 1)
{
    Mandate mandate = {0};
    if (!read_mandate(args[0], &mandate))
        return NULL;
    if (mandate_named(session, mandate.account)) {
        Py_DECREF(mandate.keeper);
        return BROKEN("session %u has this account already", number);
    }
    size_t place = session->accounts.count;
    RESERVE(session->further, session->further_room, place + 1);
    session->further[place] = memcpy(allocated(malloc(sizeof mandate)), &mandate, sizeof mandate);
    return enlist(&session->accounts, mandate.account);
}

/* Stands for all removed sessions, whose names keep their numbers. */
static SessionOrders removed_session;

static void free_session(SessionOrders *session)
{
    if (session == &removed_session)
        return;
    Py_DECREF(session->object);
    Py_DECREF(session->keeper);
    Py_DECREF(session->own.keeper);
    for (size_t i = 0; i < session->accounts.count; i++) {
        Py_DECREF(session->further[i]->keeper);
        free(session->further[i]);
    }
    free(session->further);
    names_free(&session->accounts);
    names_free(&session->names);
    free(session->open);
    free(session->closed);
    free(session);
}

OF_SESSION(remove_session, 0)
{
    if (session->names.count || session->open_count || session->closed_first < session->closed_used)
        return BROKEN("session %u has names or orders", number);
    store->sessions[number] = &removed_session;
    free_session(session);
    Py_RETURN_NONE;
}

static PyObject *add_book(Store *store, PyObject *object)
{
    Book book = {.number = (uint32_t)store->symbols.count};
    if (!is_instance(object, layout.Listing) ||
        !copy_text(FIELD(object, Listing, symbol), &book.symbol, &book.keeper))
        return NULL;
    if (store->symbols.count > UINT16_MAX ||
        names_find(&store->symbols, book.symbol, name_hash(book.symbol)) != NO_ENTRY)
        return BROKEN("symbol %R is there already, or one too many",
                      FIELD(object, Listing, symbol));
    book.object = Py_NewRef(object);
    RESERVE(store->books, store->books_room, store->symbols.count + 1);
    store->books[store->symbols.count] = memcpy(allocated(malloc(sizeof book)), &book, sizeof book);
    return enlist(&store->symbols, book.symbol);
}

/* --- names ------------------------------------------------------------------------------------ */

/* The entry of a name, NO_ENTRY if it is not used. With `adds` it is used afterwards. */
static bool look_up(Names *names, PyObject *name, bool adds, uint32_t *entry)
{
    Text text;
    PyObject *keeper;
    if (!text_of_str(name, &text, &keeper))
        return false;
    uint64_t hash = name_hash(text);
    *entry = names_find(names, text, hash);
    if (adds && *entry == NO_ENTRY)
        names_add(names, text, hash);
    Py_XDECREF(keeper);
    return true;
}

OF_SESSION(use_name, 1)
{
    uint32_t entry;
    return look_up(&session->names, args[0], true, &entry) ? PyBool_FromLong(entry == NO_ENTRY)
                                                           : NULL;
}

OF_SESSION(has_name, 1)
{
    uint32_t entry;
    return look_up(&session->names, args[0], false, &entry) ? PyBool_FromLong(entry != NO_ENTRY)
                                                            : NULL;
}

OF_SESSION(target, 1)
{
    uint32_t entry;
    if (!look_up(&session->names, args[0], false, &entry))
        return NULL;
    uint32_t found = entry == NO_ENTRY ? NAMES_NO_ORDER : *target_of(&session->names, entry);
    return found < FIRST_SLOT ? new_unsigned(found) : materialize(store, found);
}

OF_SESSION(bind, 2)
{
    uint32_t entry;
    uint64_t value;
    if (!look_up(&session->names, args[0], false, &entry))
        return NULL;
    if (entry == NO_ENTRY)
        return BROKEN("the name %R was not used", args[0]);
    if (PyLong_Check(args[1]) ? !as_number(args[1], FIRST_SLOT, &value) : !as_order(args[1]))
        return NULL;
    if (!PyLong_Check(args[1])) {
        value = slot_for(store, args[1]);
        if (record_at(store, (uint32_t)value)->flags & NAMED &&
            *target_of(&session->names, entry) != value)
            return BROKEN("the order that gets the name %R has another one", args[0]);
    }
    set_target(store, number, entry, (uint32_t)value);
    Py_RETURN_NONE;
}

OF_SESSION(name_count, 0)
{
    return new_unsigned(session->names.count);
}

OF_SESSION(target_bytes, 0)
{
    const Names *names = &session->names;
    PyObject *bytes = allocated(PyBytes_FromStringAndSize(NULL, (Py_ssize_t)names->count));
    char *at = PyBytes_AS_STRING(bytes);
    for (size_t entry = FIRST_ENTRY; entry < names->end; entry = entry_after(names, entry))
        *at++ = (char)target_byte(*target_of(names, (uint32_t)entry));
    return bytes;
}

/* The place to go on from is one that an earlier call of the same day has returned, or 0. */
OF_SESSION(names_part, 2)
{
    uint64_t entry, most;
    if (!as_number(args[0], Py_MAX(session->names.end, FIRST_ENTRY) + 1, &entry) ||
        !as_number(args[1], UINT32_MAX, &most))
        return NULL;
    return pack_names(&session->names, Py_MAX(entry, FIRST_ENTRY), most);
}

OF_SESSION(last_names, 1)
{
    uint64_t most;
    size_t entry = FIRST_ENTRY;
    if (!as_number(args[0], UINT32_MAX, &most))
        return NULL;
    for (size_t left = session->names.count; left > most; left--)
        entry = entry_after(&session->names, entry);
    return pack_names(&session->names, entry, most);
}

OF_SESSION(load_names_part, 2)
{
    if (!is_instance(args[0], &PyBytes_Type) || !is_instance(args[1], &PyBytes_Type) ||
        !load_names(&session->names, text_of_bytes(args[0]), text_of_bytes(args[1])))
        return NULL;
    Py_RETURN_NONE;
}

OF_SESSION(next_day, 0)
{
    begin_day(store, number);
    Py_RETURN_NONE;
}

static PyObject *free_some_names(Store *store, PyObject *Py_UNUSED(ignored))
{
    while (store->retired_count > 0 && !names_free_some(&store->retired[store->retired_count - 1]))
        store->retired_count--;
    return PyBool_FromLong(store->retired_count > 0);
}

/* --- open and closed orders ------------------------------------------------------------------- */

/* NO_SLOT for anything that is not the order_id of an open order. */
static uint32_t open_slot(const SessionOrders *session, PyObject *argument)
{
    bool fits = true;
    wide order_id = number_of(argument, &fits);
    return fits && order_id > 0 ? open_slot_of(session, (uint64_t)order_id) : NO_SLOT;
}

OF_SESSION(open_order, 1)
{
    return order_or_none(store, open_slot(session, args[0]));
}

OF_SESSION(set_open, 2)
{
    uint64_t order_id;
    if (!as_number(args[0], UINT64_MAX, &order_id) || !as_order(args[1]))
        return NULL;
    uint32_t before = open_slot(session, args[0]), slot = find_slot(store, args[1]);
    if (slot != NO_SLOT && record_at(store, slot)->flags & OPEN)
        return slot == before ? Py_NewRef(Py_None) : BROKEN("order %R is open already", args[0]);
    if (before == NO_SLOT && open_place_of(session, order_id) < session->open_used)
        return BROKEN("order %R is opened after a later one", args[0]);
    slot = slot_for(store, args[1]);
    if (before == NO_SLOT) {
        add_open(store, number, slot, order_id);
        Py_RETURN_NONE;
    }
    Record *record = record_at(store, slot);
    record->session = number;
    record->open_place = record_at(store, before)->open_place;
    record->flags |= OPEN;
    session->open[record->open_place].slot = slot;
    set_expiry(store, before, 0);
    release(store, before, OPEN | COUNTED);
    Py_RETURN_NONE;
}

OF_SESSION(pop_open, 1)
{
    uint32_t slot = open_slot(session, args[0]);
    PyObject *order = order_or_none(store, slot);
    if (order && slot != NO_SLOT)
        remove_open(store, slot);
    return order;
}

OF_SESSION(open_count, 0)
{
    return new_unsigned(session->open_count);
}

static bool fits_choice(const Store *store, const Record *record, PyObject *symbol, Text text,
                        uint64_t side)
{
    bool fits = true;
    if (side && (NUMBER_OF_ORDER(record, record->side, side) == BUY) != (side == BUY))
        return false;
    if (text.size == 0)
        return true;
    if (record->flags & MATERIALIZED)
        return PyUnicode_Compare(FIELD(materialized_order(store, record), Order, symbol), symbol) ==
               0;
    return texts_equal(store->books[record->book]->symbol, text);
}

/* The name of an order's account, borrowed. */
static PyObject *account_name_at(const Store *store, uint32_t slot)
{
    const Record *record = record_at(store, slot);
    return record->flags & MATERIALIZED
               ? FIELD(materialized_order(store, record), Order, account)
               : FIELD(account_of(mandate_at(store, slot)), Account, account);
}

/* `account` is a str, and "" selects all. */
static bool fits_account(const Store *store, uint32_t slot, PyObject *account)
{
    return PyUnicode_GET_LENGTH(account) == 0 ||
           PyUnicode_Compare(account_name_at(store, slot), account) == 0;
}

OF_SESSION(open_ids, 4)
{
    uint64_t after, most, side;
    Text symbol;
    PyObject *keeper;
    if (!as_number(args[0], UINT64_MAX, &after) || !as_number(args[1], UINT64_MAX, &most) ||
        !as_number(args[3], SELL + 1, &side) || !text_of_str(args[2], &symbol, &keeper))
        return NULL;
    PyObject *found = allocated(PyList_New(0));
    for (size_t i = open_place_of(session, after + 1); i < session->open_used && most > 0; i++) {
        OpenOrder entry = session->open[i];
        if (entry.slot != NO_SLOT &&
            fits_choice(store, record_at(store, entry.slot), args[2], symbol, side)) {
            give_to_list(found, new_unsigned(entry.order_id));
            most--;
        }
    }
    Py_XDECREF(keeper);
    return found;
}

/* Session.look_through */
OF_SESSION(open_window, 6)
{
    uint64_t after, through, most, side;
    Text symbol;
    PyObject *keeper;
    if (!as_number(args[0], UINT64_MAX, &after) || !as_number(args[1], UINT64_MAX, &through) ||
        !as_number(args[2], UINT64_MAX, &most) || !as_number(args[4], SELL + 1, &side) ||
        !is_instance(args[5], &PyUnicode_Type) || !text_of_str(args[3], &symbol, &keeper))
        return NULL;
    PyObject *found = allocated(PyList_New(0));
    unsigned long long visited = 0, last = 0;
    for (size_t i = open_place_of(session, after + 1);
         i < session->open_used && visited < most && session->open[i].order_id <= through; i++) {
        OpenOrder entry = session->open[i];
        if (entry.slot == NO_SLOT)
            continue;
        visited++;
        last = entry.order_id;
        if (fits_choice(store, record_at(store, entry.slot), args[3], symbol, side) &&
            fits_account(store, entry.slot, args[5]))
            give_to_list(found, new_unsigned(entry.order_id));
    }
    Py_XDECREF(keeper);
    return Py_BuildValue("NKK", found, visited, last);
}

/* Session.count_orders */
OF_SESSION(count_open, 5)
{
    uint64_t after, through, side, count = 0;
    Text symbol;
    PyObject *keeper;
    if (!as_number(args[0], UINT64_MAX, &after) || !as_number(args[1], UINT64_MAX, &through) ||
        !as_number(args[3], SELL + 1, &side) || !is_instance(args[4], &PyUnicode_Type) ||
        !text_of_str(args[2], &symbol, &keeper))
        return NULL;
    bool takes_all = side == 0 && symbol.size == 0;
    size_t end = open_place_of(session, through + 1);
    for (size_t i = open_place_of(session, after + 1); i < end; i++) {
        uint32_t slot = session->open[i].slot;
        count += slot != NO_SLOT && fits_account(store, slot, args[4]) &&
                 (takes_all || fits_choice(store, record_at(store, slot), args[2], symbol, side));
    }
    Py_XDECREF(keeper);
    return new_unsigned(count);
}

OF_SESSION(close_open, 2)
{
    uint64_t kept;
    if (!as_order(args[0]) || !as_number(args[1], UINT32_MAX, &kept))
        return NULL;
    uint32_t slot = find_slot(store, args[0]);
    const Record *record = slot == NO_SLOT ? NULL : record_at(store, slot);
    if (!record || (record->flags & (NAMED | OPEN)) != (NAMED | OPEN) || record->session != number)
        return BROKEN("order %R is not open in its session", FIELD(args[0], Order, order_id));
    close_in_session(store, slot, kept);
    Py_RETURN_NONE;
}

OF_SESSION(append_closed, 1)
{
    if (!as_order(args[0]))
        return NULL;
    uint32_t slot = slot_for(store, args[0]);
    if (record_at(store, slot)->flags & CLOSED)
        return BROKEN("order %R is closed twice", FIELD(args[0], Order, order_id));
    add_closed(store, number, slot);
    Py_RETURN_NONE;
}

OF_SESSION(closed_order, 1)
{
    uint64_t place;
    if (!as_number(args[0], session->closed_used - session->closed_first, &place))
        return NULL;
    return materialize(store, session->closed[session->closed_first + place]);
}

OF_SESSION(find_closed, 1)
{
    bool fits = true;
    wide order_id = number_of(args[0], &fits);
    bool is_id = fits && order_id > 0;
    return order_or_none(store,
                         is_id ? closed_slot_of(store, session, (uint64_t)order_id) : NO_SLOT);
}

OF_SESSION(pop_closed, 0)
{
    if (session->closed_first == session->closed_used)
        return PyErr_Format(PyExc_IndexError, "the session has no closed order");
    PyObject *order = materialize(store, session->closed[session->closed_first]);
    if (order)
        release(store, take_closed(session), CLOSED);
    return order;
}

OF_SESSION(closed_count, 0)
{
    return new_unsigned(session->closed_used - session->closed_first);
}

/* --- pools ------------------------------------------------------------------------------------ */

static uint32_t slot_of_any(const Store *store, PyObject *order)
{
    return PyObject_TypeCheck(order, layout.Order) ? find_slot(store, order) : NO_SLOT;
}

static bool is_in_pool(const Store *store, uint32_t pool, uint32_t slot)
{
    const Record *record = slot < FIRST_SLOT ? NULL : record_at(store, slot);
    return record && record->flags & BOOKED &&
           2u * record->book + !!(record->flags & BOOKED_HIDDEN) == pool;
}

static bool as_resting(const Store *store, uint32_t pool, PyObject *order, uint32_t *slot,
                       uint64_t *leaves_qty)
{
    if (!as_order(order))
        return false;
    *slot = find_slot(store, order);
    if (is_in_pool(store, pool, *slot))
        return as_number(FIELD(order, Order, leaves_qty), (uint64_t)UINT32_MAX + 1, leaves_qty);
    BROKEN("order %R does not rest here", FIELD(order, Order, order_reference_number));
    return false;
}

OF_POOL(rest, 1)
{
    PyObject *order = args[0];
    uint64_t side, price, leaves_qty;
    if (!as_order(order) || !as_number(FIELD(order, Order, side), UINT8_MAX, &side) ||
        !as_number(FIELD(order, Order, price), UINT32_MAX, &price) ||
        !as_number(FIELD(order, Order, leaves_qty), (uint64_t)UINT32_MAX + 1, &leaves_qty))
        return NULL;
    PyObject *reference = FIELD(order, Order, order_reference_number);
    uint32_t slot = find_slot(store, order);
    if (FIELD(order, Order, level) != Py_None ||
        (slot != NO_SLOT && record_at(store, slot)->flags & BOOKED))
        return BROKEN("order %R rests already", reference);
    if (price == 0 || leaves_qty == 0)
        return BROKEN("order %R has no price or no quantity", reference);
    bool is_hidden = number % 2;
    if (!is_hidden && ladder_is_within(&pool->sides[side != BUY], side != BUY, (uint32_t)price))
        return BROKEN("order %R crosses the best opposite price", reference);
    add_to_book(store, number / 2, is_hidden, slot_for(store, order), side == BUY, (uint32_t)price,
                (uint32_t)leaves_qty);
    SET_OBJECT(order, Order, level, (PyObject *)store);
    Py_RETURN_NONE;
}

OF_POOL(take_out, 1)
{
    uint32_t slot;
    uint64_t leaves_qty;
    if (!as_resting(store, number, args[0], &slot, &leaves_qty))
        return NULL;
    remove_from_book(store, slot, (uint32_t)leaves_qty);
    SET_OBJECT(args[0], Order, level, Py_None);
    return new_unsigned(leaves_qty);
}

OF_POOL(lower, 2)
{
    uint32_t slot;
    uint64_t leaves_qty, new_leaves_qty;
    if (!as_resting(store, number, args[0], &slot, &leaves_qty) ||
        !as_number(args[1], leaves_qty, &new_leaves_qty))
        return NULL;
    store->levels.all[record_at(store, slot)->level].quantity -= leaves_qty - new_leaves_qty;
    SET_NUMBER(args[0], Order, leaves_qty, new_leaves_qty);
    Py_RETURN_NONE;
}

OF_POOL(rests, 1)
{
    return PyBool_FromLong(is_in_pool(store, number, slot_of_any(store, args[0])));
}

OF_POOL(resting_count, 0)
{
    return new_unsigned(pool->count);
}

OF_POOL(best_price, 1)
{
    uint32_t price = best_price_of(pool, args[0] == Py_True);
    return price ? new_unsigned(price) : Py_NewRef(Py_None);
}

/* The best level if the price is None, else the first one at the price, or behind it. */
static bool as_level(const Pool *pool, PyObject *const *args, bool is_behind, uint32_t *level)
{
    bool is_buy = args[0] == Py_True;
    const Ladder *ladder = &pool->sides[is_buy];
    uint64_t price;
    if (args[1] == Py_None)
        *level = ladder->best;
    else if (!as_number(args[1], UINT32_MAX, &price))
        return false;
    else
        *level = is_behind ? ladder_behind(ladder, is_buy, (uint32_t)price)
                           : ladder_at_most(ladder, rank_of(is_buy, (uint32_t)price));
    return true;
}

OF_POOL(shares_within, 3)
{
    uint64_t limit, enough;
    if (!as_number(args[1], UINT32_MAX, &limit) || !as_number(args[2], INT64_MAX, &enough))
        return NULL;
    bool is_buy = args[0] == Py_True;
    uint32_t worst_rank = rank_of(is_buy, (uint32_t)limit);
    Totals totals = ladder_totals(&pool->sides[is_buy], &store->levels, worst_rank, enough);
    return Py_BuildValue("Kn", (unsigned long long)totals.shares, (Py_ssize_t)totals.levels);
}

/* oms.trading.mark_quotes.all_book_prices */
static PyObject *book_prices(Store *store, PyObject *const *args, Py_ssize_t count)
{
    uint64_t first, value, depth, mark;
    if (!has_arguments(count, 4) || !as_number(args[0], store->symbols.count + 1, &first) ||
        !as_number(args[2], UINT64_MAX, &value) || !as_number(args[3], UINT32_MAX, &depth))
        return NULL;
    if (!PyBytes_Check(args[1]))
        return BROKEN("the marks are no bytes");
    Text marks = text_of_bytes(args[1]);
    size_t books = marks.size / sizeof mark;
    if (marks.size % sizeof mark || books > store->symbols.count - first)
        return BROKEN("%zu bytes are not the marks of books", marks.size);
    uint32_t prices[2];
    PyObject *all = allocated(PyBytes_FromStringAndSize(NULL, (Py_ssize_t)(books * sizeof prices)));
    for (size_t i = 0; i < books; i++) {
        memcpy(&mark, marks.at + i * sizeof mark, sizeof mark);
        if (mark == 0) {
            Py_DECREF(all);
            return BROKEN("a mark is 0");
        }
        uint64_t shares = value / mark + (value % mark > 0);
        const Ladder *sides = store->books[first + i]->pools[false].sides;
        prices[0] = ladder_price_for(&sides[true], &store->levels, shares, depth);
        prices[1] = ladder_price_for(&sides[false], &store->levels, shares, depth);
        prices[1] = prices[1] ? prices[1] : HIGHEST_PRICE + 1;
        memcpy(PyBytes_AS_STRING(all) + i * sizeof prices, prices, sizeof prices);
    }
    return all;
}

OF_POOL(level_behind, 2)
{
    uint32_t level;
    return as_level(pool, args, true, &level) ? level_totals(&store->levels, level) : NULL;
}

OF_POOL(first_order, 2)
{
    uint32_t level;
    if (!as_level(pool, args, false, &level))
        return NULL;
    return order_or_none(store, level == NO_LEVEL ? NO_SLOT : store->levels.all[level].first);
}

OF_POOL(order_behind, 1)
{
    uint32_t slot;
    uint64_t leaves_qty;
    if (!as_resting(store, number, args[0], &slot, &leaves_qty))
        return NULL;
    return order_or_none(store, slot_behind(store, slot));
}

OF_POOL(slots_by_arrival, 0)
{
    uint32_t *found = slots_of_pool(store, pool);
    PyObject *slots = allocated(PyList_New((Py_ssize_t)pool->count));
    for (size_t i = 0; i < pool->count; i++)
        PyList_SET_ITEM(slots, (Py_ssize_t)i, new_unsigned(found[i]));
    free(found);
    return slots;
}

/* Count orders under (side, group). The reference to the group is stolen. */
static void count_in_group(PyObject *sizes, bool is_buy, PyObject *group, size_t count)
{
    PyObject *key = allocated(Py_BuildValue("iN", is_buy ? BUY : SELL, group));
    PyObject *before = PyDict_GetItem(sizes, key);
    PyObject *size = new_unsigned(count + (before ? PyLong_AsSize_t(before) : 0));
    if (PyDict_SetItem(sizes, key, size) < 0)
        allocated(NULL);
    Py_DECREF(key);
    Py_DECREF(size);
}

/* Compact orders of one mandate and self-trade group. */
typedef struct {
    const Mandate *mandate;
    uint32_t group;
    size_t count;
} Tally;

static void count_tally(PyObject *sizes, bool is_buy, const Tally *tally)
{
    if (tally->count == 0)
        return;
    PyObject *account = account_of(tally->mandate);
    PyObject *group = Py_BuildValue("OI", FIELD(account, Account, firm), tally->group);
    count_in_group(sizes, is_buy, allocated(group), tally->count);
}

OF_POOL(group_sizes, 0)
{
    enum { TALLIES = 1024 };
    PyObject *sizes = allocated(PyDict_New());
    for (int is_buy = 0; is_buy < 2; is_buy++) {
        Tally tallies[TALLIES] = {0}; /* a cache that spares most orders the dict */
        for (uint32_t slot = first_of_side(store, pool, is_buy); slot != NO_SLOT;
             slot = slot_behind(store, slot)) {
            const Record *record = record_at(store, slot);
            if (record->flags & MATERIALIZED) {
                PyObject *order = materialized_order(store, record);
                PyObject *group = PyObject_TypeCheck(order, layout.SpecialOrder)
                                      ? FIELD(order, SpecialOrder, self_trade_group)
                                      : Py_None;
                if (group != Py_None)
                    count_in_group(sizes, is_buy, Py_NewRef(group), 1);
                continue;
            }
            uint32_t group = special_at(store, slot)->terms.self_trade_group;
            if (group == 0)
                continue;
            const Mandate *mandate = mandate_at(store, slot);
            Tally *tally = &tallies[(record->session + 37 * group) % TALLIES];
            if (tally->mandate != mandate || tally->group != group) {
                count_tally(sizes, is_buy, tally);
                *tally = (Tally){mandate, group, 0};
            }
            tally->count++;
        }
        for (size_t i = 0; i < TALLIES; i++)
            count_tally(sizes, is_buy, &tallies[i]);
    }
    return sizes;
}

OF_POOL(resting_order, 1)
{
    uint64_t slot;
    if (!as_number(args[0], FIRST_SLOT + (uint64_t)store->slots_used, &slot))
        return NULL;
    if (!is_in_pool(store, number, (uint32_t)slot))
        return BROKEN("the book has changed while its orders were read");
    return materialize(store, (uint32_t)slot);
}

/* --- sets ------------------------------------------------------------------------------------- */

static bool is_in_set(const Store *store, uint32_t set, uint32_t slot)
{
    const Record *record = slot == NO_SLOT ? NULL : record_at(store, slot);
    return record && record->flags & IN_SPECIAL << set % 2 && record->book == set / 2;
}

OF_SET(join, 1)
{
    if (!as_order(args[0]))
        return NULL;
    uint32_t slot = slot_for(store, args[0]);
    const Record *record = record_at(store, slot);
    if (record->flags & (BOOKED | IN_SPECIAL | IN_PEGS) && record->book != number / 2)
        return BROKEN("order %R is in another book", FIELD(args[0], Order, order_id));
    join_set(store, number / 2, number % 2, slot);
    Py_RETURN_NONE;
}

OF_SET(leave, 1)
{
    uint32_t slot = slot_of_any(store, args[0]);
    if (is_in_set(store, number, slot))
        leave_set(store, number % 2, slot);
    Py_RETURN_NONE;
}

OF_SET(is_member, 1)
{
    return PyBool_FromLong(is_in_set(store, number, slot_of_any(store, args[0])));
}

OF_SET(members, 1)
{
    PyObject *orders = allocated(PyList_New(0));
    for (uint32_t slot = set->first; slot; slot = links_at(store, slot, number % 2)->after) {
        if (args[0] == Py_False && record_at(store, slot)->flags & BOOKED)
            continue;
        PyObject *order = materialize(store, slot);
        if (order == NULL) {
            Py_DECREF(orders);
            return NULL;
        }
        give_to_list(orders, order);
    }
    return orders;
}

OF_SET(add_reserves, 2)
{
    bool fits = true;
    if (!PyDict_CheckExact(args[1]))
        return PyErr_Format(PyExc_TypeError, "a dict is needed");
    int place = BOOKED | (args[0] == Py_True ? BOOKED_AS_BID : 0);
    for (uint32_t slot = set->first; slot != NO_SLOT;
         slot = links_at(store, slot, (int)(number % 2))->after) {
        const Record *record = record_at(store, slot);
        if ((record->flags & (BOOKED | BOOKED_AS_BID | BOOKED_HIDDEN)) != place)
            continue;
        PyObject *order = record->flags & MATERIALIZED ? materialized_order(store, record) : NULL;
        wide shown_qty =
            order ? NUMBER(order, SpecialOrder, shown_qty) : special_at(store, slot)->shown_qty;
        wide leaves_qty = order ? NUMBER(order, Order, leaves_qty) : leaves_of(record);
        PyObject *price = new_unsigned(store->levels.all[record->level].price);
        PyObject *sum = shown_qty ? PyDict_GetItem(args[1], price) : NULL;
        sum = sum ? new_number(number_of(sum, &fits) + leaves_qty - shown_qty) : NULL;
        if (sum && PyDict_SetItem(args[1], price, sum) < 0)
            allocated(NULL);
        Py_XDECREF(sum);
        Py_DECREF(price);
    }
    Py_RETURN_NONE;
}

OF_SET(member_count_of, 1)
{
    size_t count = 0;
    for (uint32_t slot = set->first; slot; slot = links_at(store, slot, number % 2)->after) {
        int is_equal = PyObject_RichCompareBool(account_name_at(store, slot), args[0], Py_EQ);
        if (is_equal < 0)
            return NULL;
        count += (size_t)is_equal;
    }
    return new_unsigned(count);
}

OF_SET(moving_pegs, 3)
{
    uint64_t after, bid, ask;
    if (!as_number(args[0], UINT64_MAX, &after) || !as_number(args[1], UINT32_MAX, &bid) ||
        !as_number(args[2], UINT32_MAX, &ask))
        return NULL;
    return pegs_that_may_move(store, store->books[number / 2], after, (uint32_t)bid, (uint32_t)ask);
}

OF_SET(move_pegs, 5)
{
    uint64_t after, bid, ask, most;
    if (!as_number(args[0], UINT64_MAX, &after) || !as_number(args[1], UINT32_MAX, &bid) ||
        !as_number(args[2], UINT32_MAX, &ask) || !as_number(args[4], UINT64_MAX, &most))
        return NULL;
    return move_some_pegs(store, store->books[number / 2], after, (uint32_t)bid, (uint32_t)ask,
                          args[3] == Py_True, most);
}

OF_SET(member_count, 0)
{
    return new_unsigned(set->count);
}

/* --- the orders of a snapshot ----------------------------------------------------------------- */

/* `args` are the rows per part and the function that packs an object. */
static PyObject *order_parts(Store *store, const uint32_t *slots, size_t count,
                             PyObject *const *args)
{
    uint64_t per_part;
    if (!as_number(args[0], UINT32_MAX, &per_part))
        return NULL;
    return pack_orders(store, slots, count, Py_MAX(per_part, 1), args[1]);
}

OF_POOL(resting_parts, 2)
{
    uint32_t *slots = slots_of_pool(store, pool);
    PyObject *parts = order_parts(store, slots, pool->count, args);
    free(slots);
    return parts;
}

OF_SESSION(closed_parts, 2)
{
    size_t count = session->closed_used - session->closed_first;
    return order_parts(store, count ? session->closed + session->closed_first : NULL, count, args);
}

/* `args` are the rows, the last reference number and the function that loads an object. */
static PyObject *load_part(Store *store, Destination to, PyObject *const *args)
{
    to.load_order = args[2];
    if (!is_instance(args[0], &PyBytes_Type) || !as_number(args[1], INT64_MAX, &to.last_reference))
        return NULL;
    return load_orders(store, text_of_bytes(args[0]), &to);
}

OF_POOL(load_resting, 3)
{
    return load_part(store, (Destination){.number = number / 2, .is_hidden = number % 2}, args);
}

OF_SESSION(load_closed, 3)
{
    return load_part(store, (Destination){.number = number, .is_closed = true}, args);
}

static PyObject *end_load(Store *store, PyObject *Py_UNUSED(ignored))
{
    return open_loaded(store) ? Py_NewRef(Py_None) : NULL;
}

/* --- the store -------------------------------------------------------------------------------- */

static PyObject *count_from(Store *store, PyObject *argument)
{
    uint64_t base;
    if (!as_number(argument, INT64_MAX - HIGHEST_OFFSET, &base))
        return NULL;
    if (store->slots_used > 0)
        return BROKEN("the base %R comes after the first order", argument);
    store->base = base;
    Py_RETURN_NONE;
}

static PyObject *note_expiry(Store *store, PyObject *const *args, Py_ssize_t count)
{
    uint64_t time_ns;
    if (!has_arguments(count, 2) || !as_order(args[0]) ||
        !as_number(args[1], (uint64_t)INT64_MAX + 1, &time_ns))
        return NULL;
    uint32_t slot = find_slot(store, args[0]);
    if (slot != NO_SLOT && record_at(store, slot)->flags & OPEN)
        set_expiry(store, slot, (int64_t)time_ns);
    else if (time_ns)
        return BROKEN("order %R expires, and is not open", FIELD(args[0], Order, order_id));
    Py_RETURN_NONE;
}

static PyObject *next_expiry(Store *store, PyObject *const *args, Py_ssize_t count)
{
    uint64_t time_ns, order_id;
    if (!has_arguments(count, 2) || !as_number(args[0], (uint64_t)INT64_MAX + 1, &time_ns) ||
        !as_number(args[1], UINT64_MAX, &order_id))
        return NULL;
    const Expiry *next = expiry_behind(&store->expiries, (Expiry){(int64_t)time_ns, order_id, 0});
    if (next == NULL)
        Py_RETURN_NONE;
    return Py_BuildValue("LKI", (long long)next->time_ns, (unsigned long long)next->order_id,
                         record_at(store, next->slot)->session);
}

static PyObject *expiry_count(Store *store, PyObject *Py_UNUSED(ignored))
{
    return new_unsigned(store->expiries.count);
}

static PyObject *compact(Store *store, PyObject *Py_UNUSED(ignored))
{
    compact_all(store);
    Py_RETURN_NONE;
}

static PyObject *most_orders(Store *store, PyObject *Py_UNUSED(ignored))
{
    size_t most = 0;
    for (size_t i = 0; i < store->symbols.count; i++) {
        const Book *book = store->books[i];
        size_t count = book->pools[false].count + book->sets[SPECIAL_SET].count;
        if (!IS_TRUE(book->object, Listing, is_plain))
            count += (size_t)PyDict_GET_SIZE(
                FIELD(FIELD(book->object, Listing, collected), OrderPool, _orders));
        most = Py_MAX(most, count);
    }
    return new_unsigned(most);
}

static PyObject *record_counts(Store *store, PyObject *Py_UNUSED(ignored))
{
    size_t in_use = 0;
    for (uint32_t i = 0; i < store->slots_used; i++)
        in_use += (record_at(store, FIRST_SLOT + i)->flags & IN_USE) != 0;
    return Py_BuildValue("nn", (Py_ssize_t)in_use, (Py_ssize_t)store->materialized_count);
}

static PyObject *store_new(PyTypeObject *type, PyObject *args, PyObject *keywords)
{
    if (layout.Order == NULL)
        return PyErr_Format(PyExc_RuntimeError, "call learn_classes before a Store is made");
    return PyType_GenericNew(type, args, keywords);
}

static int store_traverse(Store *store, visitproc visit, void *arg)
{
    for (size_t i = 0; i < store->materialized_count; i++)
        Py_VISIT(store->materialized[i].order);
    for (size_t i = 0; i < store->session_names.count; i++)
        Py_VISIT(store->sessions[i]->object);
    for (size_t i = 0; i < store->symbols.count; i++)
        Py_VISIT(store->books[i]->object);
    return 0;
}

/* Leaves an empty store. It is emptied before any object goes, since that may lead back here. */
static int store_clear(Store *self)
{
    Store store = *self;
    memset((char *)self + sizeof(PyObject), 0, sizeof(Store) - sizeof(PyObject));
    for (size_t i = 0; i < store.materialized_count; i++)
        Py_DECREF(store.materialized[i].order);
    for (size_t i = 0; i < store.session_names.count; i++)
        free_session(store.sessions[i]);
    for (size_t i = 0; i < store.symbols.count; i++) {
        Book *book = store.books[i];
        Py_DECREF(book->object);
        Py_DECREF(book->keeper);
        for (int each = 0; each < 4; each++)
            ladder_free(&book->pools[each / 2].sides[each % 2]);
        free(book);
    }
    for (uint32_t i = 0; i < store.slots_used; i++)
        drop_echo(&store, FIRST_SLOT + i);
    for (size_t i = 0; i < store.chunk_count; i++)
        free(store.chunks[i]);
    for (size_t i = 0; i < store.retired_count; i++)
        names_free(&store.retired[i]);
    names_free(&store.session_names);
    names_free(&store.symbols);
    expiries_free(&store.expiries);
    free(store.chunks);
    free(store.levels.all);
    free(store.sessions);
    free(store.books);
    free(store.materialized);
    free(store.retired);
    return 0;
}

static void store_dealloc(Store *store)
{
    PyObject_GC_UnTrack(store);
    store_clear(store);
    Py_TYPE(store)->tp_free(store);
}

#define FAST(function) {#function, METHOD(function), METH_FASTCALL, NULL}

// clang-format off
PyTypeObject StoreType = {
    PyVarObject_HEAD_INIT(NULL, 0)
    .tp_name = "replicated_exchange.native.core.Store",
    .tp_basicsize = sizeof(Store),
    .tp_flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_HAVE_GC,
    .tp_new = store_new,
    .tp_traverse = (traverseproc)store_traverse,
    .tp_clear = (inquiry)store_clear,
    .tp_dealloc = (destructor)store_dealloc,
    .tp_methods = (PyMethodDef[]){
        {"apply", METHOD(store_apply), METH_VARARGS, NULL},
        {"sweep", METHOD(store_sweep), METH_VARARGS, NULL},
        {"add_session", METHOD(add_session), METH_O, NULL}, FAST(remove_session),
        {"add_book", METHOD(add_book), METH_O, NULL},
        {"count_from", METHOD(count_from), METH_O, NULL},
        {"free_some_names", METHOD(free_some_names), METH_NOARGS, NULL},
        {"compact", METHOD(compact), METH_NOARGS, NULL},
        {"most_orders", METHOD(most_orders), METH_NOARGS, NULL},
        {"record_counts", METHOD(record_counts), METH_NOARGS, NULL},
        FAST(use_name), FAST(has_name), FAST(target), FAST(bind), FAST(name_count),
        FAST(target_bytes), FAST(names_part), FAST(last_names), FAST(load_names_part),
        FAST(next_day),
        FAST(open_order), FAST(set_open), FAST(pop_open), FAST(open_count), FAST(open_ids),
        FAST(open_window), FAST(count_open), FAST(add_mandate),
        FAST(close_open),
        FAST(append_closed), FAST(closed_order), FAST(find_closed), FAST(pop_closed),
        FAST(closed_count), FAST(note_expiry), FAST(next_expiry),
        {"expiry_count", METHOD(expiry_count), METH_NOARGS, NULL},
        FAST(rest), FAST(take_out), FAST(lower), FAST(rests), FAST(resting_count), FAST(best_price),
        FAST(level_behind), FAST(first_order), FAST(order_behind), FAST(slots_by_arrival),
        FAST(resting_order), FAST(shares_within), FAST(book_prices),
        FAST(join), FAST(leave), FAST(is_member), FAST(members), FAST(member_count),
        FAST(resting_parts), FAST(closed_parts), FAST(load_resting), FAST(load_closed),
        {"end_load", METHOD(end_load), METH_NOARGS, NULL},
        FAST(group_sizes), FAST(member_count_of), FAST(moving_pegs), FAST(add_reserves),
        FAST(move_pegs),
        {0},
    },
};
