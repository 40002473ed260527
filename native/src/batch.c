/* The commands of one log entry, from their bytes to the bytes of their events:
 * oms.dispatch.Dispatcher is the reference. */
#include "accounts.h"
#include "run.h"

/* So many commands are read, and their memory is fetched, before the first one is carried out. */
enum { COMMANDS_AHEAD = 32 };

static void load(Run *run)
{
    bool fits = true;
    PyObject *state = run->state, *ledger = FIELD(state, ExchangeState, ledger);
    run->now_ns = (int64_t)NUMBER(state, ExchangeState, last_time_ns);
    run->days_before = (uint64_t)NUMBER(state, ExchangeState, days_before);
    run->last_reference = (uint64_t)NUMBER(state, ExchangeState, last_order_reference_number);
    run->last_match =
        (uint64_t)NUMBER(FIELD(state, ExchangeState, match_numbers), MatchNumbers, last);
    PyObject *work = FIELD(state, ExchangeState, work);
    PyObject *waiting = FIELD(state, ExchangeState, waiting);
    run->lines = FIELD(waiting, Waiting, lines);
    run->some_wait = NUMBER(work, Work, busy) || NUMBER(waiting, Waiting, count) ||
                     HAS_ITEMS(waiting, Waiting, paused);
    run->touched = ledger == Py_None ? NULL : FIELD(ledger, Ledger, touched);
    run->fits = fits && run->last_reference < HIGHEST_REFERENCE - UINT32_MAX;
}

/* Trades.remember_all for the commands in `traded`, which is empty afterwards. */
static bool remember_traded(Run *run)
{
    bool fits = true;
    PyObject *trades = FIELD(run->state, ExchangeState, trades);
    PyObject *made = FIELD(trades, Trades, _made);
    wide count = NUMBER(trades, Trades, _count), most = NUMBER(trades, Trades, _events_kept);
    for (Py_ssize_t i = 0; i < PyList_GET_SIZE(run->traded); i++)
        count += number_of(PyTuple_GET_ITEM(PyList_GET_ITEM(run->traded, i), 1), &fits);
    PyObject *popleft = PyObject_GetAttrString(made, "popleft");
    bool ok = popleft && returned(PySequence_InPlaceConcat(made, run->traded));
    while (ok && count > most && PyObject_Length(made) > 1) {
        PyObject *oldest = PyObject_CallNoArgs(popleft);
        count -= oldest ? number_of(PyTuple_GET_ITEM(oldest, 1), &fits) : 0;
        ok = returned(oldest);
    }
    Py_XDECREF(popleft);
    SET_NUMBER(trades, Trades, _count, count);
    return ok && PyList_SetSlice(run->traded, 0, PY_SSIZE_T_MAX, NULL) == 0;
}

static bool save(Run *run)
{
    if (run->fits) {
        SET_NUMBER(run->state, ExchangeState, last_order_reference_number, run->last_reference);
        SET_NUMBER(FIELD(run->state, ExchangeState, match_numbers), MatchNumbers, last,
                   run->last_match);
    }
    return PyList_GET_SIZE(run->traded) == 0 || remember_traded(run);
}

static bool is_execution(const Events *events, size_t place)
{
    Reader reader = read_event(events, place);
    read_array(&reader);
    return read_unsigned(&reader) == ORDER_EXECUTED;
}

/* Note what Trades.remember keeps of a command that has made so many trades: its executions as
 * ((place, event), ...). */
static void remember_trades(Run *run, size_t first_event, size_t trades)
{
    const Events *events = run->events;
    size_t most = events_between(events, first_event, events->count).size +
                  (2 + 2 * trades) * (1 + LONGEST_HEAD);
    uint8_t few[4096], *packed = most <= sizeof few ? few : allocated(PyMem_Malloc(most));
    uint8_t *at = write_array(packed, 2 * trades);
    for (size_t i = first_event; i < events->count; i++) {
        if (!is_execution(events, i))
            continue;
        Text event = events_between(events, i, i + 1);
        at = store_bytes(write_unsigned(write_array(at, 2), i - first_event), event.at, event.size);
    }
    PyObject *made = allocated(PyTuple_New(4));
    PyTuple_SET_ITEM(made, 0, new_unsigned(run->first_event_seq + first_event));
    PyTuple_SET_ITEM(made, 1, new_unsigned(events->count - first_event));
    PyTuple_SET_ITEM(made, 2, new_unsigned(run->last_match));
    PyTuple_SET_ITEM(made, 3, new_bytes(packed, at));
    PyObject_GC_UnTrack(made);
    give_to_list(run->traded, made);
    if (packed != few)
        PyMem_Free(packed);
}

static bool carry_out(Run *run, const Command *command)
{
    size_t first_event = run->events->count;
    uint64_t last_match = run->last_match;
    Outcome outcome =
        command->kind != FOR_PYTHON && run->fits ? handle(run, command) : LEFT_TO_PYTHON;
    if (outcome == RAISED)
        return false;
    bool is_touched = run->touched && PyList_GET_SIZE(run->touched) > 0;
    if (outcome == DONE && run->events->count - first_event <= run->few_events &&
        (!is_touched || accounts_are_below_alert(run->touched))) {
        if (run->last_match != last_match)
            remember_trades(run, first_event, run->last_match - last_match);
        return !is_touched || PyList_SetSlice(run->touched, 0, PY_SSIZE_T_MAX, NULL) == 0;
    }
    if (!save(run))
        return false;
    unsigned long long event_seq = run->first_event_seq + first_event;
    PyObject *result =
        outcome != LEFT_TO_PYTHON
            ? PyObject_CallFunction(run->finish, "OKnKOO", run->events, event_seq,
                                    (Py_ssize_t)first_event, (unsigned long long)last_match,
                                    run->store->sessions[command->session]->object,
                                    outcome == UNSETTLED ? run->market.book->object : Py_None)
            : PyObject_CallFunction(run->carry_out, "OKy#", run->events, event_seq,
                                    command->bytes.at, (Py_ssize_t)command->bytes.size);
    load(run);
    return returned(result);
}

static bool carry_out_all(Run *run, Reader *reader)
{
    Command commands[COMMANDS_AHEAD];
    for (size_t left = read_array(reader), count; left > 0 && !reader->failed; left -= count) {
        count = Py_MIN(left, (size_t)COMMANDS_AHEAD);
        for (size_t i = 0; i < count; i++)
            read_command(run->store, reader, &commands[i]);
        if (reader->failed)
            break;
        if (count > 1)
            prefetch_for(run->store, commands, count);
        for (size_t i = 0; i < count; i++)
            if (!carry_out(run, &commands[i]))
                return false;
    }
    if (!save(run))
        return false;
    if (reader->failed || reader->at != reader->end)
        PyErr_SetString(PyExc_ValueError, "the commands are not one msgpack array");
    return !PyErr_Occurred();
}

PyObject *store_apply(Store *store, PyObject *args)
{
    Run run = {.store = store};
    PyObject *commands;
    unsigned long long first_event_seq;
    Py_ssize_t closed_kept, few_orders, few_pegs, few_events;
    if (!PyArg_ParseTuple(args, "O!SO!K(nnnn)OO", layout.ExchangeState, &run.state, &commands,
                          &EventsType, &run.events, &first_event_seq, &closed_kept, &few_orders,
                          &few_pegs, &few_events, &run.carry_out, &run.finish))
        return NULL;
    if (run.events->numbers || (closed_kept | few_orders | few_pegs | few_events) < 0)
        return PyErr_Format(PyExc_ValueError, "the events have numbers, or a bound is below 0");
    run.first_event_seq = first_event_seq - run.events->count;
    run.closed_kept = (size_t)closed_kept;
    run.few_orders = (size_t)few_orders;
    run.few_pegs = (size_t)few_pegs;
    run.few_events = (size_t)few_events;
    run.traded = allocated(PyList_New(0));
    load(&run);
    RESERVE(run.events->bytes, run.events->room,
            run.events->size + 2 * (size_t)PyBytes_GET_SIZE(commands));
    Reader reader = reader_of(text_of_bytes(commands));
    bool ok = carry_out_all(&run, &reader);
    Py_DECREF(run.traded);
    free(run.reserves);
    return ok ? Py_NewRef(Py_None) : NULL;
}
