/* The steps that the twins of the FIX and OUCH gateways share. `entry` is a BaseOrderEntry. */
#pragma once

#include "base/twins.h"
#include "codecs/events.h"

/* cluster.client.EventBatch */
enum { BATCH_TIME_NS, BATCH_LAST_EVENT_SEQ, BATCH_ANSWERED, BATCH_EVENTS };

/* The events, if they came packed in a frame; else NULL. */
static inline const Events *numbered(Ref events)
{
    const Events *found = (const Events *)events.object;
    bool is_packed = PyObject_TypeCheck(events.object, &EventsType);
    return is_packed && (found->numbers || found->count == 0) ? found : NULL;
}

/* Submit packed commands, and note the sampled ones. Returns the number of the last. */
static inline Ref submit_traced(Ref entry, Ref session, Ref commands, wide count, Ref received_ns)
{
    Ref queue = GET(entry, queue);
    PyObject *how_many = as_int(entry, count);
    Ref last_number = CALL(queue, submit_packed, commands.object, how_many);
    if (int_of(last_number) >= GET_INT(GET(queue, trace), next_number))
        CALL(entry, trace, queue.object, last_number.object, how_many, received_ns.object,
             GET(session, connection).object);
    return last_number;
}

/* Count a batch, and return gateway.audience.events_by_reader. */
static inline Ref sort_batch(Ref entry, Ref events)
{
    Ref counters = GET(entry, counters), nobody = hold(entry, PyList_New(0));
    ADD_INT(counters, batches, 1);
    ADD_INT(counters, events, length_of(events));
    return CALL(events, deliver, as_int(entry, 0), GET(entry, audience).object, nobody.object,
                (PyObject *)Py_TYPE(events.object));
}

static inline void observe_latency(Ref entry, wide latency_ns)
{
    CALL(entry, observe_latency_s, as_float(entry, (double)latency_ns / 1e9));
}
