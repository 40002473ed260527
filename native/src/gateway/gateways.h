/* The functions of the FIX and OUCH gateways. native/core.pyi has their contracts.
 *
 * Each handles what it is sure of and stops at anything else, which Python then handles or refuses.
 * So no function here decides that a message is wrong. */
#pragma once

#include "codecs/events.h"
#include "ouch/ouch_orders.h"
#include "templates.h"

PyObject *fix_frames(PyObject *module, PyObject *args);
PyObject *fix_commands(PyObject *module, PyObject *args);
PyObject *fix_routed_commands(PyObject *module, PyObject *args);
PyObject *fix_reports(PyObject *module, PyObject *args);
PyObject *fix_stored_frames(PyObject *module, PyObject *args);

PyObject *ouch_commands(PyObject *module, PyObject *args);
PyObject *ouch_answers(PyObject *module, PyObject *args);

/* The same work on C values, for these functions and for the twins (base/twins.h). Python's `learn`
 * may raise an exception in those that take templates. */

/* gateway.fix.session_layer.session.Allowance */
typedef struct {
    unsigned long long next_in;
    long long earliest_ns, latest_ns;
    Py_ssize_t orders, cancels;
} Allowance;

/* gateway.fix.application.request_templates.Translator; its values are borrowed. */
typedef struct {
    Templates *templates;
    Text rules, session, account;
    PyObject *symbols; /* by ISIN */
} Translator;

/* The state of a session (ClientSession.report_frequent), and what has been made for it. */
typedef struct {
    Text begin, comp_ids, sending_time;
    unsigned long long next_out, last_event_seq, store_size;
    Py_ssize_t room; /* messages that may still go to the socket */
    Output records, offsets, frames;
} Outlet;

/* The same for an OUCH session (Outbound.add_frequent). */
typedef struct {
    Text codes;
    OuchOrders *orders;
    unsigned long long time_ns, message_bytes;
    Output packets, ends;
} Answers;

/* Both remove at most `most` requests from the start of `data`, and return their number. */
Py_ssize_t translate_fix(const Translator *translator, Text *data, Py_ssize_t most,
                         Allowance *allowance, Output *commands);
Py_ssize_t translate_ouch(Templates *templates, Text *data, Py_ssize_t most, size_t longest,
                          uint64_t days_before, Output *commands);

/* Both return the place at which they have stopped. */
Py_ssize_t report_fix(Outlet *outlet, Templates *templates, const Events *events, Py_ssize_t place,
                      uint64_t time_ns, uint64_t now_ns);
Py_ssize_t answer_ouch(Answers *answers, const Events *events, Py_ssize_t place);

/* Whether `codes` has the size of the tables. */
bool has_codes(const Answers *answers);

/* Add the functions for Python and their types to the module. */
bool add_gateways(PyObject *module);

/* The bytes from `start` to before `stop`, as far as they exist. */
static inline Text slice_of(PyObject *bytes, Py_ssize_t start, Py_ssize_t stop)
{
    stop = Py_MAX(0, Py_MIN(stop, PyBytes_GET_SIZE(bytes)));
    start = Py_MAX(0, Py_MIN(start, stop));
    return (Text){text_of_bytes(bytes).at + start, (size_t)(stop - start)};
}

static inline Text text_between(const uint8_t *start, const uint8_t *end)
{
    return (Text){start, (size_t)(end - start)};
}

static inline Text text_behind(Text text, size_t size)
{
    return (Text){text.at + size, text.size - size};
}

static inline uint8_t *write_text(uint8_t *at, Text text)
{
    return store_bytes(at, text.at, text.size);
}

/* For how many events from `place` on to reserve room at once. The next one may be for Python, so
 * the number has a bound. */
static inline size_t expected_events(const Events *events, Py_ssize_t place)
{
    return (size_t)place < events->count ? Py_MIN(events->count - (size_t)place, 1024) : 0;
}

static inline bool is_digit(uint8_t byte)
{
    return byte >= '0' && byte <= '9';
}

/* For "O&" of PyArg_ParseTuple: events that came in a frame, a str of ASCII as a Text, and a
 * Translator. */
int numbered_events(PyObject *object, void *events);
int ascii_text(PyObject *object, void *text);
int fix_translator(PyObject *object, void *translator);
