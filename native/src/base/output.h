/* A bytes object that grows while it is written. */
#pragma once

#include "common.h"

/* All zeros is an empty one. */
typedef struct {
    PyObject *bytes;
    size_t size;
    size_t expected; /* its size in the end, if the writer can estimate that */
} Output;

/* Where to write the next bytes, `most` at most. Earlier bytes may move. */
static inline uint8_t *begin_output(Output *output, size_t most)
{
    size_t needed = output->size + most;
    if (unlikely(output->bytes == NULL))
        output->bytes =
            allocated(PyBytes_FromStringAndSize(NULL, (Py_ssize_t)(needed + output->expected)));
    else if (unlikely(needed > (size_t)PyBytes_GET_SIZE(output->bytes)) &&
             _PyBytes_Resize(&output->bytes, (Py_ssize_t)(2 * needed)) < 0)
        allocated(NULL);
    return (uint8_t *)PyBytes_AS_STRING(output->bytes) + output->size;
}

static inline void end_output(Output *output, const uint8_t *end)
{
    output->size = (size_t)(end - (uint8_t *)PyBytes_AS_STRING(output->bytes));
}

static inline void add_output(Output *output, Text text)
{
    end_output(output, store_bytes(begin_output(output, text.size), text.at, text.size));
}

/* An item of a Python array "Q". */
static inline void add_array_item(Output *output, uint64_t item)
{
    add_output(output, (Text){(const uint8_t *)&item, sizeof item});
}

/* The bytes that were written, as a new reference. The output cannot be used afterwards. */
static inline PyObject *finish_output(Output *output)
{
    if (output->bytes == NULL)
        return allocated(PyBytes_FromStringAndSize("", 0));
    if (_PyBytes_Resize(&output->bytes, (Py_ssize_t)output->size) < 0)
        allocated(NULL);
    return output->bytes;
}
