/* The commands of one log entry, from their bytes to the bytes of their events:
 * oms.dispatch.Dispatcher is the reference. */
#include "accounts.h"
#include "run.h"

/* So many commands are read, and their memory is fetched, before the first one is carried out. */
enum { COMMANDS_AHEAD = 32 };

/* Returns true. */
static bool load(Run *run)
{
    bool fits = true;
    PyObject *state = run->state, *ledger = FIELD(state, ExchangeState, ledger);
    run->now_ns = (int64_t)NUMBER(state, ExchangeState, last_time_ns);
    run->days_before = (uint64_t)NUMBER(state, ExchangeState, days_before);
    run->last_offset =
        (uint64_t)NUMBER(state, ExchangeState, last_order_reference_number) - run->store->base;
    run->last_match =
        (uint64_t)NUMBER(FIELD(state, ExchangeState, match_numbers), MatchNumbers, last);
    run->some_wait = some_wait(state);
    run->touched = ledger == Py_None ? NULL : FIELD(ledger, Ledger, touched);
    run->fits = fits && run->last_offset < HIGHEST_OFFSET - UINT32_MAX;
    return true;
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
    static PyObject *popleft;
    bool ok = returned(PySequence_InPlaceConcat(made, run->traded));
    while (ok && count > most && PyObject_Length(made) > 1) {
        PyObject *oldest = PyObject_CallMethodNoArgs(made, interned(&popleft, "popleft"));
        count -= oldest ? number_of(PyTuple_GET_ITEM(oldest, 1), &fits) : 0;
        ok = returned(oldest);
    }
    SET_NUMBER(trades, Trades, _count, count);
    return ok && PyList_SetSlice(run->traded, 0, PY_SSIZE_T_MAX, NULL) == 0;
}

static void save_counters(Run *run)
{
    if (run->fits) {
        SET_NUMBER(run->state, ExchangeState, last_order_reference_number,
                   run->store->base + run->last_offset);
        SET_NUMBER(FIELD(run->state, ExchangeState, match_numbers), MatchNumbers, last,
                   run->last_match);
    }
}

static bool save(Run *run)
{
    save_counters(run);
    return PyList_GET_SIZE(run->traded) == 0 || remember_traded(run);
}

static bool is_execution(const Events *events, size_t place)
{
    Reader reader = read_event(events, place);
    read_array(&reader);
    return read_unsigned(&reader) == ORDER_EXECUTED;
}

/* Note what Trades.remember keeps of a command that has traded: its executions as
 * ((place, event), ...). */
static void remember_trades(Run *run, size_t first_event)
{
    const Events *events = run->events;
    size_t executions = 0;
    for (size_t i = first_event; i < events->count; i++)
        executions += is_execution(events, i);
    size_t most = events_between(events, first_event, events->count).size +
                  (2 + executions) * (1 + LONGEST_HEAD);
    uint8_t few[4096], *packed = most <= sizeof few ? few : allocated(PyMem_Malloc(most));
    uint8_t *at = write_array(packed, executions);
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

/* Call Python between `save` and `load`. */
#define CALL_PYTHON(run, function, ...)                                                            \
    (save(run) && returned(PyObject_CallFunction((run)->function, __VA_ARGS__)) && load(run))

/* Where a command has started. */
typedef struct {
    size_t event;
    uint64_t last_match;
} Start;

static unsigned long long next_event_seq(const Run *run)
{
    return run->first_event_seq + run->events->count;
}

/* End a command that the core has carried out. Python does that if a meter must be read, other
 * orders may take turns, or the events count against the budget. */
static bool finish(Run *run, const Command *command, Start start, Outcome outcome, Way way)
{
    bool ok, is_touched = run->touched && PyList_GET_SIZE(run->touched) > 0;
    if (outcome == DONE && run->events->count - start.event <= run->few_events &&
        (!is_touched || accounts_are_below_alert(run->touched)))
        ok = (!is_touched || PyList_SetSlice(run->touched, 0, PY_SSIZE_T_MAX, NULL) == 0) &&
             (way != AFTER_WAITING || end_waiter(run, command));
    else
        ok = CALL_PYTHON(run, finish, "OnOOi", run->events, (Py_ssize_t)start.event,
                         run->store->sessions[command->session]->object,
                         outcome == UNSETTLED ? run->market.book->object : Py_None, (int)way);
    if (ok && run->last_match != start.last_match)
        remember_trades(run, start.event);
    return ok;
}

/* Carry out the waiting commands that the last command has let go ahead. */
static bool serve(Run *run)
{
    bool ok = true;
    for (PyObject *name, *waiter; ok && (waiter = first_waiter(run, &name)); Py_DECREF(waiter)) {
        Command command;
        Start start = {run->events->count, run->last_match};
        Outcome outcome = start_waiter(run, name, waiter, &command);
        if (outcome == LEFT_TO_PYTHON) {
            ok = CALL_PYTHON(run, serve, "OKi", run->events, next_event_seq(run),
                             !PyBytes_Check(FIELD(waiter, Waiter, request)));
        } else if ((ok = outcome != RAISED)) {
            charge_waiter(run, &command, start.event);
            ok = finish(run, &command, start, outcome, AFTER_WAITING);
        }
    }
    return ok;
}

static bool carry_out(Run *run, const Command *command)
{
    Start start = {run->events->count, run->last_match};
    Way way = AT_ONCE;
    /* The session may have become idle since the command was read. */
    bool is_ours = command->kind != FOR_PYTHON && run->store->sessions[command->session]->object;
    Outcome outcome = !is_ours || !run->fits ? LEFT_TO_PYTHON
                      : run->some_wait       ? queue_if_needed(run, command, &way)
                                             : handle(run, command);
    if (outcome == DONE || outcome == UNSETTLED)
        return finish(run, command, start, outcome, way);
    if (outcome == LEFT_TO_PYTHON &&
        !CALL_PYTHON(run, carry_out, "OKy#", run->events, next_event_seq(run), command->bytes.at,
                     (Py_ssize_t)command->bytes.size))
        return false;
    return outcome != RAISED && serve(run);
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

/* oms.compiled.core_bounds. False: Python has raised. */
static bool read_bounds(Run *run, PyObject *bounds)
{
    Py_ssize_t closed_kept, few_orders, few_pegs, few_events;
    int sweeps_plain_orders, counts_for_free, sums_small_trades, notes_self_trades;
    int has_one_band, one_firm_moves_marks, orders_keep_their_echo, cancel_may_omit_side;
    if (!PyArg_ParseTuple(bounds, "nnnnnpppppppp", &closed_kept, &few_orders, &few_pegs, &few_events,
                          &run->most_waiting, &sweeps_plain_orders, &counts_for_free,
                          &sums_small_trades, &notes_self_trades, &has_one_band,
                          &one_firm_moves_marks, &orders_keep_their_echo, &cancel_may_omit_side))
        return false;
    if (run->events->numbers || (closed_kept | few_orders | few_pegs | few_events) < 0)
        return PyErr_Format(PyExc_ValueError, "the events have numbers, or a bound is below 0");
    run->closed_kept = (size_t)closed_kept;
    run->few_orders = (size_t)few_orders;
    run->few_pegs = (size_t)few_pegs;
    run->few_events = (size_t)few_events;
    run->sweeps_plain_orders = sweeps_plain_orders;
    run->counts_for_free = counts_for_free;
    run->sums_small_trades = sums_small_trades;
    run->notes_self_trades = notes_self_trades;
    run->has_one_band = has_one_band;
    run->one_firm_moves_marks = one_firm_moves_marks;
    run->orders_keep_their_echo = orders_keep_their_echo;
    run->cancel_may_omit_side = cancel_may_omit_side;
    return true;
}

PyObject *store_apply(Store *store, PyObject *args)
{
    Run run = {.store = store};
    PyObject *commands, *bounds;
    unsigned long long first_event_seq;
    if (!PyArg_ParseTuple(args, "O!SO!KO!(OOOO)", layout.ExchangeState, &run.state, &commands,
                          &EventsType, &run.events, &first_event_seq, &PyTuple_Type, &bounds,
                          &run.carry_out, &run.serve, &run.finish, &run.refusal_of_hold) ||
        !read_bounds(&run, bounds))
        return NULL;
    run.first_event_seq = first_event_seq - run.events->count;
    run.traded = allocated(PyList_New(0));
    load(&run);
    RESERVE(run.events->bytes, run.events->room,
            run.events->size + 2 * (size_t)PyBytes_GET_SIZE(commands));
    Reader reader = reader_of(text_of_bytes(commands));
    bool ok = carry_out_all(&run, &reader);
    Py_DECREF(run.traded);
    free(run.reserves);
    free(run.pegs);
    return ok ? Py_NewRef(Py_None) : NULL;
}

PyObject *store_sweep(Store *store, PyObject *args)
{
    Run run = {.store = store};
    PyObject *bounds, *order;
    long long limit, now_ns;
    Py_ssize_t most;
    if (!PyArg_ParseTuple(args, "O!O!O!O!LnL", layout.ExchangeState, &run.state, &EventsType,
                          &run.events, &PyTuple_Type, &bounds, layout.Order, &order, &limit, &most,
                          &now_ns) ||
        !read_bounds(&run, bounds))
        return NULL;
    load(&run);
    run.now_ns = now_ns;
    bool can_run = run.fits && most > 0 && limit > 0 && limit <= UINT32_MAX;
    if (can_run && !sweep_for_python(&run, order, (uint32_t)limit, (size_t)most))
        return NULL;
    save_counters(&run);
    Py_RETURN_NONE;
}
