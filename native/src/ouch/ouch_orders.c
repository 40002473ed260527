#include "ouch_orders.h"

#include "base/output.h"

enum { FIRST_PLACES = 16 };

static Text name_of_order(const LiveOrder *order)
{
    return (Text){order->bytes, order->name_size};
}

/* The place that has this name, or the free one where it belongs. */
static LivePlace *place_for(const OuchOrders *orders, Text name, uint64_t hash)
{
    for (size_t at = hash;; at++) {
        LivePlace *place = &orders->places[at & orders->mask];
        if (place->order == NULL ||
            (place->hash == hash && texts_equal(name_of_order(place->order), name)))
            return place;
    }
}

static void resize(OuchOrders *orders, size_t size)
{
    LivePlace *old = orders->places;
    size_t old_size = old ? orders->mask + 1 : 0;
    orders->places = allocated(calloc(size, sizeof(LivePlace)));
    orders->mask = size - 1;
    for (size_t i = 0; i < old_size; i++) {
        size_t at = old[i].hash;
        while (old[i].order && orders->places[at & orders->mask].order)
            at++;
        if (old[i].order)
            orders->places[at & orders->mask] = old[i];
    }
    free(old);
}

LivePlace *find_live(const OuchOrders *orders, Text name)
{
    LivePlace *place = place_for(orders, name, name_hash(name));
    return place->order ? place : NULL;
}

void set_live(OuchOrders *orders, Text name, Text tail)
{
    if (2 * orders->count > orders->mask)
        resize(orders, 2 * (orders->mask + 1));
    LiveOrder *order = allocated(malloc(sizeof(LiveOrder) + name.size + tail.size));
    *order = (LiveOrder){(uint32_t)name.size, (uint32_t)tail.size};
    store_bytes(store_bytes(order->bytes, name.at, name.size), tail.at, tail.size);
    uint64_t hash = name_hash(name);
    LivePlace *place = place_for(orders, name, hash);
    orders->count += place->order == NULL;
    free(place->order);
    *place = (LivePlace){hash, order};
}

/* An order behind the gap moves into it if its search passes the gap. */
void remove_live(OuchOrders *orders, LivePlace *place)
{
    size_t mask = orders->mask, gap = (size_t)(place - orders->places);
    free(place->order);
    for (size_t at = (gap + 1) & mask; orders->places[at].order; at = (at + 1) & mask) {
        if (((at - orders->places[at].hash) & mask) >= ((at - gap) & mask)) {
            orders->places[gap] = orders->places[at];
            gap = at;
        }
    }
    orders->places[gap].order = NULL;
    orders->count--;
}

/* --- the type --------------------------------------------------------------------------------- */

static PyObject *orders_new(PyTypeObject *type, PyObject *Py_UNUSED(args),
                            PyObject *Py_UNUSED(options))
{
    OuchOrders *self = allocated(type->tp_alloc(type, 0));
    resize(self, FIRST_PLACES);
    return (PyObject *)self;
}

static void orders_dealloc(OuchOrders *self)
{
    for (size_t i = 0; i <= self->mask; i++)
        free(self->places[i].order);
    free(self->places);
    Py_TYPE(self)->tp_free(self);
}

/* NULL also with an exception, if the name is no str. */
static LivePlace *place_of_str(OuchOrders *self, PyObject *str)
{
    Text name;
    PyObject *keeper;
    LivePlace *place = text_of_str(str, &name, &keeper) ? find_live(self, name) : NULL;
    Py_XDECREF(keeper);
    return place;
}

static PyObject *new_tail(const LivePlace *place)
{
    Text tail = tail_of(place->order);
    return new_bytes(tail.at, tail.at + tail.size);
}

static int orders_contains(OuchOrders *self, PyObject *name)
{
    return place_of_str(self, name) ? 1 : PyErr_Occurred() ? -1 : 0;
}

static PyObject *orders_get(OuchOrders *self, PyObject *name)
{
    LivePlace *place = place_of_str(self, name);
    if (place == NULL && !PyErr_Occurred())
        PyErr_SetObject(PyExc_KeyError, name);
    return place ? new_tail(place) : NULL;
}

static int orders_set(OuchOrders *self, PyObject *str, PyObject *tail)
{
    Text name;
    PyObject *keeper;
    if (tail == NULL || !PyBytes_Check(tail)) {
        PyErr_Format(PyExc_TypeError, "a tail must be bytes; pop() removes an order");
        return -1;
    }
    if (!text_of_str(str, &name, &keeper))
        return -1;
    set_live(self, name, text_of_bytes(tail));
    Py_XDECREF(keeper);
    return 0;
}

static PyObject *orders_pop(OuchOrders *self, PyObject *args)
{
    PyObject *name, *otherwise;
    if (!PyArg_ParseTuple(args, "UO", &name, &otherwise))
        return NULL;
    LivePlace *place = place_of_str(self, name);
    PyObject *tail = place ? new_tail(place) : Py_NewRef(otherwise);
    if (place)
        remove_live(self, place);
    return tail;
}

/* A str or bytes in the format of marshal: its type, its size in little-endian order, its bytes. */
static void add_marshalled(Output *output, uint8_t type, Text text)
{
    uint8_t *at = store_big(begin_output(output, 5 + text.size), type, 1);
    at = store_big(at, __builtin_bswap32((uint32_t)text.size), 4);
    end_output(output, store_bytes(at, text.at, text.size));
}

static PyObject *orders_marshalled(OuchOrders *self, PyObject *Py_UNUSED(ignored))
{
    Output output = {0};
    add_output(&output, (Text){(const uint8_t *)"{", 1});
    for (size_t i = 0; i <= self->mask; i++) {
        if (self->places[i].order) {
            add_marshalled(&output, 'u', name_of_order(self->places[i].order));
            add_marshalled(&output, 's', tail_of(self->places[i].order));
        }
    }
    add_output(&output, (Text){(const uint8_t *)"0", 1});
    return finish_output(&output);
}

// clang-format off
PyTypeObject OuchOrdersType = {
    PyVarObject_HEAD_INIT(NULL, 0)
    .tp_name = "replicated_exchange.native.core.OuchOrders",
    .tp_basicsize = sizeof(OuchOrders),
    .tp_flags = Py_TPFLAGS_DEFAULT,
    .tp_new = orders_new,
    .tp_dealloc = (destructor)orders_dealloc,
    .tp_as_sequence = &(PySequenceMethods){.sq_contains = (objobjproc)orders_contains},
    .tp_as_mapping = &(PyMappingMethods){
        .mp_subscript = (binaryfunc)orders_get,
        .mp_ass_subscript = (objobjargproc)orders_set,
    },
    .tp_methods = (PyMethodDef[]){
        {"pop", METHOD(orders_pop), METH_VARARGS, NULL},
        {"marshalled", METHOD(orders_marshalled), METH_NOARGS, NULL},
        {0},
    },
};
