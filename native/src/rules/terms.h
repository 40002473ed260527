/* The terms that a compact order can have: oms/terms.py is the reference. An order with a stop
 * price, a minimum quantity or an expire time is always a Python object. */
#pragma once

#include "base/msgpack.h"
#include "base/wire.h"

/* Places in the array of a command or an event. A numbered replace may add the side. */
enum {
    TERM_DISPLAY_QTY = 2,
    TERM_DISPLAY_RANGE = 3,
    TERM_INSTRUCTIONS = 5,
    TERM_PEG = 6,
    TERM_PEG_OFFSET = 7,
    TERM_SELF_TRADE_GROUP = 8,
    TERM_SELF_TRADE_ACTION = 9,
    TERMS_FIELDS = 11,
    TERM_SIDE = TERMS_FIELDS,
    LONGEST_TERMS = 1 + TERMS_FIELDS * LONGEST_HEAD,
};

typedef struct {
    uint32_t display_qty, display_range;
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
TermsChange read_terms_change(Reader *reader);

/* oms.terms.change_terms */
Terms changed_terms(const Terms *terms, const TermsChange *change);

bool terms_equal(const Terms *one, const Terms *other);

/* oms.trading.terms_checks.refusal_of_terms finds nothing, for a market or a limit order. */
bool terms_pass(const Terms *terms, bool can_rest, uint64_t leaves_qty, uint32_t lot_size);

/* The order is not pegged. */
uint8_t *write_terms(uint8_t *at, const Terms *terms);

static inline bool is_hidden(const Terms *terms)
{
    return terms->instructions & HIDDEN || terms->peg;
}

static inline bool is_plain_at_rest(const Terms *terms)
{
    return terms->display_qty == 0 && !is_hidden(terms);
}

static inline bool may_rest(uint64_t time_in_force)
{
    return time_in_force == DAY || time_in_force == GTC;
}
