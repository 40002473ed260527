/* The IDs that a common session has sent to one partition (gateway/fix/partitions/used_ids.py). */
#pragma once

#include "base/names.h"

typedef struct {
    PyObject ob_base;
    Names names;
} IdSet;

extern PyTypeObject IdSetType;

/* `sets` is a list with a list of IdSets for each partition. Add an ID to the first set of this
 * partition, unless a set of another partition has it. */
bool claim_id(PyObject *sets, Py_ssize_t partition, Text id);
