#include "terms.h"

/* An iceberg displays at least this part of its quantity. */
enum { DISPLAYS_MAX = 20 };

enum { KEPT_BITS = 16, ALL_SAID = (1 << TERMS_FIELDS) - 1 };

static TermsChange read_fields(Reader *reader, bool is_change)
{
    static const uint32_t highest[TERMS_FIELDS + 1] = {
        [TERM_DISPLAY_QTY] = UINT32_MAX,      [TERM_DISPLAY_RANGE] = UINT32_MAX,
        [TERM_INSTRUCTIONS] = UINT32_MAX,     [TERM_SELF_TRADE_GROUP] = UINT16_MAX,
        [TERM_SELF_TRADE_ACTION] = UINT8_MAX, [TERM_SIDE] = UINT8_MAX,
    };
    uint32_t values[TERMS_FIELDS + 1] = {0};
    uint16_t said = is_change ? 0 : ALL_SAID;
    size_t count = read_array(reader);
    if (count > (size_t)TERMS_FIELDS + is_change)
        count = fail(reader);
    for (size_t i = 0; i < count; i++) {
        if (is_change && read_nil(reader))
            continue;
        uint64_t value = read_unsigned(reader);
        values[i] = (uint32_t)(value <= highest[i] ? value : fail(reader));
        said |= (uint16_t)(1 << i);
    }
    uint32_t kept = is_change ? values[TERM_INSTRUCTIONS] >> KEPT_BITS : 0;
    uint32_t instructions = values[TERM_INSTRUCTIONS] - (kept << KEPT_BITS);
    if (instructions & ~(uint32_t)(HIDDEN | POST_ONLY))
        fail(reader);
    Terms terms = {.display_qty = values[TERM_DISPLAY_QTY],
                   .display_range = values[TERM_DISPLAY_RANGE],
                   .instructions = (uint8_t)instructions,
                   .self_trade_group = (uint16_t)values[TERM_SELF_TRADE_GROUP],
                   .self_trade_action = (uint8_t)values[TERM_SELF_TRADE_ACTION]};
    return (TermsChange){terms, said, (uint8_t)kept, (uint8_t)values[TERM_SIDE]};
}

TermsChange read_whole_terms(Reader *reader)
{
    return read_fields(reader, false);
}

TermsChange read_terms_change(Reader *reader)
{
    return read_fields(reader, true);
}

Terms changed_terms(const Terms *terms, const TermsChange *change)
{
    Terms after = *terms;
    const Terms *values = &change->values;
    if (change->said & 1 << TERM_DISPLAY_QTY)
        after.display_qty = values->display_qty;
    if (change->said & 1 << TERM_DISPLAY_RANGE)
        after.display_range = values->display_range;
    if (change->said & 1 << TERM_INSTRUCTIONS)
        after.instructions = values->instructions | (terms->instructions & change->kept);
    if (change->said & 1 << TERM_SELF_TRADE_GROUP)
        after.self_trade_group = values->self_trade_group;
    if (change->said & 1 << TERM_SELF_TRADE_ACTION)
        after.self_trade_action = values->self_trade_action;
    return after;
}

bool terms_equal(const Terms *one, const Terms *other)
{
    return one->display_qty == other->display_qty && one->display_range == other->display_range &&
           one->instructions == other->instructions && one->peg == other->peg &&
           one->peg_offset == other->peg_offset &&
           one->self_trade_group == other->self_trade_group &&
           one->self_trade_action == other->self_trade_action;
}

static bool display_passes(const Terms *terms, uint64_t leaves_qty, uint32_t lot_size)
{
    if (terms->display_qty == 0)
        return terms->display_range == 0;
    return !is_hidden(terms) && terms->display_range < terms->display_qty &&
           terms->display_qty % lot_size == 0 && terms->display_range % lot_size == 0 &&
           (uint64_t)terms->display_qty * DISPLAYS_MAX >= leaves_qty;
}

bool terms_pass(const Terms *terms, bool can_rest, uint64_t leaves_qty, uint32_t lot_size)
{
    int action = terms->self_trade_action;
    return !(terms->instructions & ~(HIDDEN | POST_ONLY)) &&
           (can_rest || !(terms->instructions || terms->display_qty)) &&
           display_passes(terms, leaves_qty, lot_size) &&
           (terms->self_trade_group ? action >= CANCEL_NEWEST && action <= DECREMENT : !action);
}

uint8_t *write_terms(uint8_t *at, const Terms *terms)
{
    const uint32_t values[TERMS_FIELDS] = {
        [TERM_DISPLAY_QTY] = terms->display_qty,
        [TERM_DISPLAY_RANGE] = terms->display_range,
        [TERM_INSTRUCTIONS] = terms->instructions,
        [TERM_SELF_TRADE_GROUP] = terms->self_trade_group,
        [TERM_SELF_TRADE_ACTION] = terms->self_trade_action,
    };
    at = write_array(at, TERMS_FIELDS);
    for (int i = 0; i < TERMS_FIELDS; i++)
        at = write_unsigned(at, values[i]);
    return at;
}
