/* The passes of Memory.cut over all parties and pairs. Each object is a cache miss, and in these
 * loops the misses overlap. */
#include "surveillance.h"

typedef struct {
    wide rank;
    Py_ssize_t place;
} Ranked;

static int by_rank(const void *first, const void *second)
{
    const Ranked *one = first, *other = second;
    if (one->rank != other->rank)
        return one->rank < other->rank ? -1 : 1;
    return one->place < other->place ? -1 : 1;
}

/* memory._rank_of_pair */
static wide rank_of_pair(Watch *watch, PyObject *pair)
{
    bool is_notable = GET(AT(pair, Pair, today), Washes, count) > 0 || GET(pair, Pair, turns) > 1;
    PyObject *last = last_of(AT(pair, Pair, trades));
    wide latest = last ? GET(last, Trade, event_seq) : GET(pair, Pair, since_seq);
    return latest + ((wide)is_notable << 63);
}

static bool is_list_of(PyObject *list, PyTypeObject *class)
{
    bool is_of_class = PyList_CheckExact(list);
    for (Py_ssize_t i = 0; is_of_class && i < PyList_GET_SIZE(list); i++)
        is_of_class = Py_IS_TYPE(PyList_GET_ITEM(list, i), class);
    return is_of_class;
}

/* memory._places_by_rank */
PyObject *places_by_rank(PyObject *Py_UNUSED(module), PyObject *entries)
{
    bool are_pairs = is_list_of(entries, learned.Pair);
    if (!are_pairs && !is_list_of(entries, learned.Activity))
        Py_RETURN_NONE;
    Watch *watch = &(Watch){.fits = true};
    Py_ssize_t count = PyList_GET_SIZE(entries);
    Ranked *ranked = allocated(calloc((size_t)count + 1, sizeof *ranked));
    for (Py_ssize_t i = 0; i < count; i++) {
        PyObject *entry = PyList_GET_ITEM(entries, i);
        ranked[i].rank = are_pairs ? rank_of_pair(watch, entry) : GET(entry, Activity, first_seq);
        ranked[i].place = i;
    }
    qsort(ranked, (size_t)count, sizeof *ranked, by_rank);
    PyObject *places = watch->fits ? allocated(PyList_New(count)) : Py_NewRef(Py_None);
    for (Py_ssize_t i = 0; watch->fits && i < count; i++)
        PyList_SET_ITEM(places, i, new_number(ranked[i].place));
    free(ranked);
    return places;
}

/* memory._past_orders */
PyObject *count_past_orders(PyObject *Py_UNUSED(module), PyObject *activities)
{
    if (!is_list_of(activities, learned.Activity))
        return PyErr_Format(PyExc_TypeError, "a list of activities is needed");
    Py_ssize_t count = 0;
    for (Py_ssize_t i = 0; i < PyList_GET_SIZE(activities); i++) {
        PyObject *activity = PyList_GET_ITEM(activities, i);
        count += PyList_GET_SIZE(AT(activity, Activity, fills)) +
                 PyList_GET_SIZE(AT(activity, Activity, pulled)) +
                 PyTuple_GET_SIZE(AT(activity, Activity, withdrawn));
    }
    return new_number(count);
}
