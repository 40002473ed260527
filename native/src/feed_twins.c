/* The twins that keep the messages of the feed. */
#include "blocks.h"
#include "twins.h"

static void append_int(Ref array, wide value)
{
    CALL(array, append, as_int(array, value));
}

/* With _Block.append, for the blocks of one chunk. */
static bool store_messages(Ref store, const Ref *values)
{
    const Blocks *blocks = (const Blocks *)values[0].object;
    Ref block = GET(store, _open), payload = GET(block, payload);
    if (!Py_IS_TYPE(values[0].object, &BlocksType) || !PyByteArray_Check(payload.object) ||
        blocks->count == 0 || blocks->count > int_of(GLOBAL(store, _MESSAGES_PER_CHUNK)))
        return false;
    append_int(GET(block, _firsts), GET_INT(block, end));
    append_int(GET(block, _offsets), length_of(payload));
    Ref framed = hold(store, new_bytes(blocks->bytes, blocks->bytes + blocks->size));
    CALL(payload, extend, framed.object);
    ADD_INT(block, end, blocks->count);
    ADD_INT(store, next_sequence_number, blocks->count);
    if (length_of(payload) >= int_of(GLOBAL(store, BLOCK_BYTES)))
        CALL(store, flush);
    return true;
}

/* For a delivery that follows the last one and has room. */
static bool note_arrival(Ref arrivals, const Ref *values)
{
    Ref firsts = GET(arrivals, _firsts);
    if (int_of(values[0]) != GET_INT(arrivals, _end) ||
        length_of(firsts) >= 2 * int_of(GLOBAL(arrivals, DELIVERIES_KEPT)))
        return false;
    CALL(firsts, append, values[0].object);
    Ref now_ns = CALL(arrivals, _clock_ns);
    CALL(GET(arrivals, _times_ns), append, now_ns.object);
    ADD_INT(arrivals, _end, int_of(values[1]));
    return true;
}

const TwinEntry feed_twins[] = {
    {"marketdata.message_store.MessageStore.append", store_messages, 1},
    {"marketdata.arrivals.Arrivals.note", note_arrival, 2},
    {0},
};
