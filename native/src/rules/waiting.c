/* The frequent commands in the lines of oms.state.waiting_commands.Waiting. oms.dispatch.Dispatcher
 * is the reference. A waiting command stays msgpack, and Python's containers are the only state. */
#include "run.h"

static struct {
    PyObject *deque, *heappush, *heappop, *append, *popleft, *no_symbol;
} python;

static PyObject *imported(const char *module_name, const char *name)
{
    PyObject *module = PyImport_ImportModule(module_name);
    PyObject *found = module ? PyObject_GetAttrString(module, name) : NULL;
    Py_XDECREF(module);
    return found;
}

bool prepare_waiting(void)
{
    return (python.deque = imported("collections", "deque")) &&
           (python.heappush = imported("heapq", "heappush")) &&
           (python.heappop = imported("heapq", "heappop")) &&
           (python.append = PyObject_GetAttrString(python.deque, "append")) &&
           (python.popleft = PyObject_GetAttrString(python.deque, "popleft")) &&
           (python.no_symbol = PyUnicode_FromString(""));
}

static bool call_with(PyObject *function, PyObject *first, PyObject *second)
{
    return returned(PyObject_Vectorcall(function, (PyObject *[]){first, second}, 2, NULL));
}

bool some_wait(PyObject *state)
{
    bool fits = true;
    PyObject *waiting = FIELD(state, ExchangeState, waiting);
    return NUMBER(FIELD(state, ExchangeState, work), Work, busy) ||
           NUMBER(waiting, Waiting, count) || HAS_ITEMS(waiting, Waiting, paused) ||
           HAS_ITEMS(waiting, Waiting, reserved);
}

/* --- the instrument of a command -------------------------------------------------------------- */

/* The instrument of a command, and the order that it is about. Either may be NULL. */
typedef struct {
    PyObject *listing;
    const Record *order;
} Subject;

static bool has_access_rule(const Store *store, uint32_t book)
{
    return book != NO_BOOK && FIELD(store->books[book]->object, Listing, access) != Py_None;
}

/* Dispatcher._symbol_for. False: only Python can find it, or the command may have to wait for a
 * delayed order. */
static bool find_subject(Run *run, const Command *command, Subject *subject)
{
    Store *store = run->store;
    const SessionOrders *session = store->sessions[command->session];
    PyObject *access = FIELD(run->state, ExchangeState, fair_access);
    PyObject *delayed = FIELD(access, FairAccess, of_sessions);
    if (has_items(delayed) && PyDict_GetItem(delayed, FIELD(session->object, Session, name)))
        return false;
    uint32_t book = command->book;
    uint32_t slot = has_original(command) ? original_of(store, command) : NO_SLOT;
    if (slot >= FIRST_SLOT && !is_fixed_stop(store, slot) && !is_compact(store, slot))
        return false;
    subject->order = slot >= FIRST_SLOT ? record_at(store, slot) : NULL;
    bool is_open = subject->order && subject->order->flags & OPEN;
    bool states_symbol = !command->is_numbered || !has_original(command);
    if (is_by_id(command) ? !is_open : states_symbol && book == NO_BOOK)
        return false;
    if (book == NO_BOOK && subject->order)
        book = subject->order->book;
    subject->listing = book == NO_BOOK ? NULL : store->books[book]->object;
    return !has_access_rule(store, book) &&
           !(subject->order && has_access_rule(store, subject->order->book));
}

/* Dispatcher._is_busy */
static bool is_busy(PyObject *waiting, PyObject *listing)
{
    bool fits = true;
    PyObject *reserved = FIELD(waiting, Waiting, reserved);
    return listing && (NUMBER(listing, Listing, busy_jobs) != 0 ||
                       PyDict_GetItem(reserved, FIELD(listing, Listing, symbol)));
}

/* oms.members.MemberCommand.cancels_one */
static bool cancels_an_open_order(const Command *command, const Record *order)
{
    if (order == NULL || !(order->flags & OPEN))
        return false;
    if (command->kind == CANCEL_ORDER)
        return order->book == command->book;
    return command->kind == CANCEL_ORDER_BY_ID ||
           (command->kind == REDUCE_NUMBERED_ORDER && command->quantity == 0);
}

/* --- joining a line --------------------------------------------------------------------------- */

/* Waiting._count */
static void count(PyObject *waiting, PyObject *symbol, int change)
{
    bool fits = true;
    SET_NUMBER(waiting, Waiting, count, NUMBER(waiting, Waiting, count) + change);
    if (PyUnicode_GET_LENGTH(symbol) > 0)
        add_to_count(FIELD(waiting, Waiting, lines), symbol, change);
}

/* Make a waiter the first of its session in Waiting._ready. */
static bool make_ready(PyObject *waiting, PyObject *name, PyObject *waiter)
{
    PyObject *first = allocated(PyTuple_Pack(2, FIELD(waiter, Waiter, number), name));
    bool ok = call_with(python.heappush, FIELD(waiting, Waiting, _ready), first);
    Py_DECREF(first);
    return ok;
}

static void report_of_session(Run *run, int kind, const SessionOrders *session)
{
    uint8_t *at = begin_event(run->events, 3 * LONGEST_HEAD + session->name.size);
    end_event(run->events,
              write_str(write_unsigned(write_array(at, 2), (uint64_t)kind), session->name));
}

/* Dispatcher._queue */
static bool join(Run *run, const Command *command, PyObject *symbol)
{
    bool fits = true, ok = true, is_told = false;
    const SessionOrders *session = run->store->sessions[command->session];
    PyObject *waiting = FIELD(run->state, ExchangeState, waiting);
    PyObject *name = FIELD(session->object, Session, name);
    PyObject *waiter = allocated(layout.Waiter->tp_alloc(layout.Waiter, WAITER_FIELDS));
    SET_NUMBER(waiting, Waiting, _last_number, NUMBER(waiting, Waiting, _last_number) + 1);
    SET_OBJECT(waiter, Waiter, number, FIELD(waiting, Waiting, _last_number));
    SET_OBJECT(waiter, Waiter, time_ns, FIELD(run->state, ExchangeState, last_time_ns));
    SET_OBJECT(waiter, Waiter, symbol, symbol);
    FIELD(waiter, Waiter, request) =
        new_bytes(command->bytes.at, command->bytes.at + command->bytes.size);
    PyObject *queues = FIELD(waiting, Waiting, queues), *queue = PyDict_GetItem(queues, name);
    if (queue) {
        PyObject *last = allocated(PySequence_GetItem(queue, -1));
        is_told = NUMBER(last, Waiter, time_ns) == run->now_ns;
        Py_DECREF(last);
    } else {
        queue = allocated(PyObject_CallNoArgs(python.deque));
        if (PyDict_SetItem(queues, name, queue) < 0)
            allocated(NULL);
        Py_DECREF(queue);
        ok = make_ready(waiting, name, waiter);
    }
    ok = ok && call_with(python.append, queue, waiter);
    Py_DECREF(waiter);
    count(waiting, symbol, 1);
    SET_OBJECT(session->object, Session, waits, Py_True);
    if (!is_told)
        report_of_session(run, SESSION_WAITS, session);
    return ok;
}

Outcome queue_if_needed(Run *run, const Command *command, Way *way)
{
    bool fits = true;
    Subject subject;
    if (!find_subject(run, command, &subject))
        return LEFT_TO_PYTHON;
    PyObject *waiting = FIELD(run->state, ExchangeState, waiting);
    PyObject *session = run->store->sessions[command->session]->object;
    PyObject *symbol = subject.listing ? FIELD(subject.listing, Listing, symbol) : python.no_symbol;
    bool has_others = PyDict_GetItem(FIELD(waiting, Waiting, lines), symbol) != NULL;
    bool has_line = has_others || is_busy(waiting, subject.listing);
    if (!has_line && !IS_TRUE(session, Session, waits))
        return handle(run, command);
    if (!has_line && cancels_an_open_order(command, subject.order)) {
        *way = AHEAD;
        return handle(run, command);
    }
    if (PyDict_GetItem(FIELD(waiting, Waiting, paused), FIELD(session, Session, name)))
        has_line = false;
    /* The first command of a line gives the instrument's job the next turn. */
    if ((has_line && !has_others) || NUMBER(waiting, Waiting, count) >= run->most_waiting)
        return LEFT_TO_PYTHON;
    if (!is_busy(waiting, subject.listing))
        SET_NUMBER(waiting, Waiting, owed, NEWCOMER_UNITS);
    return join(run, command, has_line ? symbol : python.no_symbol) ? QUEUED : RAISED;
}

/* --- leaving a line --------------------------------------------------------------------------- */

PyObject *first_waiter(Run *run, PyObject **name)
{
    bool fits = true;
    PyObject *waiting = FIELD(run->state, ExchangeState, waiting);
    PyObject *ready = FIELD(waiting, Waiting, _ready);
    if (NUMBER(waiting, Waiting, owed) <= 0 || PyList_GET_SIZE(ready) == 0) {
        SET_NUMBER(waiting, Waiting, owed, 0);
        return NULL;
    }
    *name = PyTuple_GET_ITEM(PyList_GET_ITEM(ready, 0), 1);
    return allocated(PySequence_GetItem(PyDict_GetItem(FIELD(waiting, Waiting, queues), *name), 0));
}

Outcome start_waiter(Run *run, PyObject *name, PyObject *waiter, Command *command)
{
    PyObject *waiting = FIELD(run->state, ExchangeState, waiting);
    PyObject *request = FIELD(waiter, Waiter, request), *symbol = FIELD(waiter, Waiter, symbol);
    if (!PyBytes_Check(request) || !run->fits ||
        PyDict_GetItem(FIELD(waiting, Waiting, paused), name) ||
        PyDict_GetItem(FIELD(waiting, Waiting, _stopped), symbol))
        return LEFT_TO_PYTHON;
    Reader reader = reader_of(text_of_bytes(request));
    Subject subject;
    read_command(run->store, &reader, command);
    PyObject *listing = PyDict_GetItem(FIELD(run->state, ExchangeState, listings), symbol);
    bool awaits_an_order = listing == NULL && PyUnicode_GET_LENGTH(symbol) > 0;
    if (command->kind == FOR_PYTHON || awaits_an_order || !find_subject(run, command, &subject) ||
        is_busy(waiting, subject.listing) || is_busy(waiting, listing))
        return LEFT_TO_PYTHON;
    Outcome outcome = handle(run, command);
    if (outcome == LEFT_TO_PYTHON || outcome == RAISED)
        return outcome;
    count(waiting, symbol, -1);
    PyObject *queue = PyDict_GetItem(FIELD(waiting, Waiting, queues), name);
    bool ok = returned(PyObject_CallOneArg(python.popleft, queue)) &&
              returned(PyObject_CallOneArg(python.heappop, FIELD(waiting, Waiting, _ready)));
    return ok ? outcome : RAISED;
}

/* A field of an event that is a number. */
static uint64_t field_of(const Run *run, size_t event, size_t place)
{
    Reader reader = read_event(run->events, event);
    read_array(&reader);
    skip_values(&reader, place);
    return read_unsigned(&reader);
}

/* oms.compiled.is_ordinary, for an instrument that collects no orders. */
static bool is_ordinary(const Run *run, const Command *command, size_t event)
{
    enum { ORDER_TYPE = 7, TIME_IN_FORCE = 8, REASON_OF_CHANGE = 9, REASON = ORDER_FIELDS };
    if (is_by_id(command) || event == run->events->count)
        return !is_by_id(command);
    uint64_t kind = field_of(run, event, 0);
    if (kind == ORDER_ACCEPTED || kind == ORDER_REPLACED)
        return !is_stop(field_of(run, event, ORDER_TYPE)) &&
               field_of(run, event, TIME_IN_FORCE) != GTD;
    if (kind != ORDER_REJECTED && kind != CANCEL_REJECTED)
        return true;
    uint64_t reason = field_of(run, event, kind == ORDER_REJECTED ? REASON : REASON_OF_CHANGE);
    return reason == TOO_LATE || reason == POST_ONLY_WOULD_TRADE;
}

void charge_waiter(Run *run, const Command *command, size_t first_event)
{
    bool fits = true;
    PyObject *waiting = FIELD(run->state, ExchangeState, waiting);
    if (!is_ordinary(run, command, first_event))
        SET_NUMBER(waiting, Waiting, owed,
                   NUMBER(waiting, Waiting, owed) - (COMMAND_UNITS - ORDINARY_UNITS));
}

bool end_waiter(Run *run, const Command *command)
{
    bool fits = true;
    const SessionOrders *session = run->store->sessions[command->session];
    PyObject *waiting = FIELD(run->state, ExchangeState, waiting);
    PyObject *name = FIELD(session->object, Session, name);
    PyObject *queues = FIELD(waiting, Waiting, queues), *queue = PyDict_GetItem(queues, name);
    SET_NUMBER(waiting, Waiting, owed, NUMBER(waiting, Waiting, owed) - ORDINARY_UNITS);
    if (PyObject_Length(queue) > 0) {
        PyObject *next = allocated(PySequence_GetItem(queue, 0));
        bool ok = make_ready(waiting, name, next);
        Py_DECREF(next);
        return ok;
    }
    SET_OBJECT(session->object, Session, waits, Py_False);
    report_of_session(run, SESSION_CONTINUES, session);
    run->some_wait = some_wait(run->state);
    return PyDict_DelItem(queues, name) == 0;
}
