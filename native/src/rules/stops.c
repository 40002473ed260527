/* Stop orders that wait. They are Python objects in Listing.stops, which alone knows which of them
 * a trade triggers (matching/stop_orders.py). The core makes a record of one only for the time of
 * the command that enters, changes or cancels it. */
#include "run.h"

/* StopOrders.add or remove. False: Python has raised. */
static bool call_stops(const Store *store, uint32_t slot, PyObject *method, PyObject *order)
{
    PyObject *listing = store->books[record_at(store, slot)->book]->object;
    return returned(PyObject_CallMethodOneArg(FIELD(listing, Listing, stops), method, order));
}

bool let_stop_wait(Store *store, uint32_t slot)
{
    static PyObject *add;
    PyObject *order = materialize(store, slot);
    bool ok = order && call_stops(store, slot, interned(&add, "add"), order);
    Py_XDECREF(order);
    return ok;
}

bool is_fixed_stop(const Store *store, uint32_t slot)
{
    const Record *record = record_at(store, slot);
    if ((record->flags & (MATERIALIZED | IN_SPECIAL)) != (MATERIALIZED | IN_SPECIAL))
        return false;
    PyObject *order = materialized_order(store, record);
    return Py_IS_TYPE(order, layout.SpecialOrder) && FIELD(order, SpecialOrder, trail) == Py_None &&
           FIELD(order, Order, level) == FIELD(store->books[record->book]->object, Listing, stops);
}

bool take_stop(Store *store, uint32_t slot)
{
    static PyObject *remove;
    PyObject *order = materialized_order(store, record_at(store, slot));
    return call_stops(store, slot, interned(&remove, "remove"), order);
}
