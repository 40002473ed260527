/* Events as msgpack, one behind the other. native/events.py makes a Python sequence of them. */
#pragma once

#include "base/msgpack.h"

typedef struct {
    PyObject_HEAD
    uint8_t *bytes;
    size_t size, room;
    size_t *ends; /* where each event ends in `bytes` */
    size_t count, ends_room;
    uint64_t *numbers; /* of each event, if they came in a frame; else NULL */
    size_t numbers_room;
    /* If set, `bytes` are a part of this object, `ends` follow `numbers` in one block of Python's
     * allocator, and no event can be added. */
    PyObject *piece;
} Events;

extern PyTypeObject EventsType;

/* A frame is [kind, time, last number, answered, [number, event, number, event ...]]. */
typedef struct {
    unsigned long long kind, time_ns, last_event_seq, answered;
} EventFrame;

enum { EVENT_FRAME_FIELDS = 5 };

/* The events of a frame of the kind `frame->kind`, whose other fields are filled in. NULL, without
 * an exception, for any other bytes. */
Events *read_event_frame(PyTypeObject *class, Text body, EventFrame *frame);

/* Where to write the next event, of `most` bytes at most. */
static inline uint8_t *begin_event(Events *events, size_t most)
{
    RESERVE(events->bytes, events->room, events->size + most);
    RESERVE(events->ends, events->ends_room, events->count + 1);
    return events->bytes + events->size;
}

static inline void end_event(Events *events, const uint8_t *end)
{
    events->size = (size_t)(end - events->bytes);
    events->ends[events->count++] = events->size;
}

static inline void add_event(Events *events, Text event)
{
    end_event(events, store_bytes(begin_event(events, event.size), event.at, event.size));
}

static inline void add_numbered_event(Events *events, uint64_t number, Text event)
{
    RESERVE(events->numbers, events->numbers_room, events->count + 1);
    events->numbers[events->count] = number;
    add_event(events, event);
}

/* The bytes of the events from `start` to before `stop`. */
static inline Text events_between(const Events *events, size_t start, size_t stop)
{
    if (start >= stop)
        return NO_TEXT;
    size_t from = start ? events->ends[start - 1] : 0;
    return (Text){events->bytes + from, events->ends[stop - 1] - from};
}

static inline Reader read_event(const Events *events, size_t place)
{
    return reader_of(events_between(events, place, place + 1));
}

/* The fields with which every event about an order starts (oms.events.OrderFields). */
typedef struct {
    Text name, symbol;
    uint64_t side, quantity, price, cum_qty, leaves_qty, reference;
} OrderFields;

/* Read them from an event whose kind has been read. */
static inline OrderFields read_order_fields(Reader *reader)
{
    OrderFields order;
    read_str(reader); /* owner */
    order.name = read_str(reader);
    read_unsigned(reader); /* order_id */
    read_str(reader);      /* account */
    order.symbol = read_str(reader);
    order.side = read_unsigned(reader);
    read_unsigned(reader); /* order_type */
    read_unsigned(reader); /* time_in_force */
    order.quantity = read_unsigned(reader);
    order.price = read_unsigned(reader);
    order.cum_qty = read_unsigned(reader);
    order.leaves_qty = read_unsigned(reader);
    read_unsigned(reader); /* cum_value */
    read_unsigned(reader); /* ord_status */
    order.reference = read_unsigned(reader);
    return order;
}
