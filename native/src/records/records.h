/* The frequent rows and counts of the post-trade process. native/core.pyi has the contracts.
 *
 * Rows are a msgpack array of arrays, whose values are texts and integers of 64 bits with a sign.
 */
#pragma once

#include "codecs/events.h"

extern PyTypeObject OrderRowsType;

PyObject *record_history(PyObject *module, PyObject *args);
PyObject *count_business(PyObject *module, PyObject *args);
PyObject *are_rows(PyObject *module, PyObject *args);
PyObject *connect_sqlite(PyObject *module, PyObject *args);
PyObject *step_sqlite(PyObject *module, PyObject *args);
PyObject *copy_data(PyObject *module, PyObject *rows);

static inline int64_t read_signed(Reader *reader)
{
    if (starts_negative(next_type(reader)))
        return (int64_t)-read_negative(reader);
    uint64_t value = read_unsigned(reader);
    return (int64_t)(value <= INT64_MAX ? value : fail(reader));
}
