/* Twins: C functions that run in place of Python methods (`native.twin`).
 *
 * A twin does the usual case of its method, on the same attributes of the same objects. So there is
 * one copy of the state, and the two forms can take turns at any call. For every other case a twin
 * returns false before it has changed anything, and the method runs. A subclass can replace a
 * method that has a twin, but an instance cannot. */
#pragma once

#include "attributes.h"

/* `values` are the method's arguments. A result other than None goes into `self.call->result`. */
typedef bool TwinFunction(Ref self, const Ref *values);

typedef struct {
    const char *method; /* with its module and class */
    TwinFunction *function;
    Py_ssize_t value_count;
} TwinEntry;

/* Each table ends with an empty entry. */
extern const TwinEntry client_twins[], fix_twins[], ouch_twins[], timing_twins[], feed_twins[];

extern PyTypeObject TwinType;

static inline bool give_back(Ref self, PyObject *result)
{
    self.call->result = result;
    return true;
}
