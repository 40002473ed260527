/* The terms that a compact order can have: oms/terms.py is the reference. An order with a
 * trailing stop price or a minimum quantity is always a Python object. */
#pragma once

#include "base/msgpack.h"
#include "base/wire.h"

/* Places in the array of a command or an event. A numbered replace may add the side. */
enum {
    TERM_STOP_PRICE = 0,
    TERM_DISPLAY_QTY = 2,
    TERM_DISPLAY_RANGE = 3,
    TERM_INSTRUCTIONS = 5,
    TERM_PEG = 6,
    TERM_PEG_OFFSET = 7,
    TERM_SELF_TRADE_GROUP = 8,
    TERM_SELF_TRADE_ACTION = 9,
    TERM_EXPIRE_TIME = 10,
    TERMS_FIELDS = 11,
    TERM_SIDE = TERMS_FIELDS,
    LONGEST_TERMS = 1 + TERMS_FIELDS * LONGEST_HEAD,
};

typedef struct {
    int64_t expire_time_ns;
    uint32_t stop_price, display_qty, display_range;
    int32_t peg_offset;
    uint16_t self_trade_group;
    uint8_t self_trade_action, instructions, peg;
} Terms;

/* The terms of a command. `said` has a bit for each place that the command specifies; the other
 * terms, and the instructions in `kept`, stay as they are. `side` is 0 if it stays. */
typedef struct {
    Terms values;
    uint16_t said;
    uint8_t kept, side;
} TermsChange;

/* Both readers fail on a peg, and on terms that a record cannot hold. */
TermsChange read_whole_terms(Reader *reader);
TermsChange read_terms_change(Reader *reader, size_t most_fields);

/* oms.terms.change_terms */
Terms changed_terms(const Terms *terms, const TermsChange *change);

bool terms_equal(const Terms *one, const Terms *other);

/* What the terms of an order must agree with. */
typedef struct {
    uint64_t order_type, time_in_force, leaves_qty;
    uint32_t lot_size, tick_size;
    int64_t now_ns;
} Circumstances;

/* oms.trading.terms_checks.refusal_of_terms finds nothing, for an order that is not pegged. */
bool terms_pass(const Terms *terms, const Circumstances *order);

uint8_t *write_terms(uint8_t *at, const Terms *terms);

static inline bool is_hidden(const Terms *terms)
{
    return terms->instructions & HIDDEN || terms->peg;
}

static inline bool is_plain_at_rest(const Terms *terms)
{
    return terms->display_qty == 0 && !is_hidden(terms);
}

/* Whether each report about the order repeats its terms: oms.trading.reports.with_terms. */
static inline bool are_lasting(const Terms *terms)
{
    return terms->stop_price || terms->expire_time_ns;
}

static inline bool may_rest(uint64_t time_in_force)
{
    return time_in_force == DAY || time_in_force == GTC || time_in_force == GTD;
}

static inline bool is_stop(uint64_t order_type)
{
    return order_type == STOP || order_type == STOP_LIMIT;
}
