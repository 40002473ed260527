#include "terms.h"

/* An iceberg displays at least this part of its quantity. */
enum { DISPLAYS_MAX = 20 };

enum { KEPT_BITS = 16, ALL_SAID = (1 << TERMS_FIELDS) - 1 };

static TermsChange read_fields(Reader *reader, size_t most_fields, bool is_change)
{
    static const uint64_t highest[TERMS_FIELDS + 1] = {
        [TERM_STOP_PRICE] = HIGHEST_PRICE,    [TERM_DISPLAY_QTY] = UINT32_MAX,
        [TERM_DISPLAY_RANGE] = UINT32_MAX,    [TERM_INSTRUCTIONS] = UINT32_MAX,
        [TERM_SELF_TRADE_GROUP] = UINT16_MAX, [TERM_SELF_TRADE_ACTION] = UINT8_MAX,
        [TERM_EXPIRE_TIME] = INT64_MAX,       [TERM_SIDE] = UINT8_MAX,
    };
    uint64_t values[TERMS_FIELDS + 1] = {0};
    uint16_t said = is_change ? 0 : ALL_SAID;
    size_t count = read_array(reader);
    if (count > most_fields)
        count = fail(reader);
    for (size_t i = 0; i < count; i++) {
        if (is_change && read_nil(reader))
            continue;
        uint64_t value = read_unsigned(reader);
        values[i] = value <= highest[i] ? value : fail(reader);
        said |= (uint16_t)(1 << i);
    }
    uint64_t kept = is_change ? values[TERM_INSTRUCTIONS] >> KEPT_BITS : 0;
    uint64_t instructions = values[TERM_INSTRUCTIONS] - (kept << KEPT_BITS);
    if (instructions & ~(uint64_t)(HIDDEN | POST_ONLY))
        fail(reader);
    Terms terms = {.expire_time_ns = (int64_t)values[TERM_EXPIRE_TIME],
                   .stop_price = (uint32_t)values[TERM_STOP_PRICE],
                   .display_qty = (uint32_t)values[TERM_DISPLAY_QTY],
                   .display_range = (uint32_t)values[TERM_DISPLAY_RANGE],
                   .instructions = (uint8_t)instructions,
                   .self_trade_group = (uint16_t)values[TERM_SELF_TRADE_GROUP],
                   .self_trade_action = (uint8_t)values[TERM_SELF_TRADE_ACTION]};
    return (TermsChange){terms, said, (uint8_t)kept, (uint8_t)values[TERM_SIDE]};
}

TermsChange read_whole_terms(Reader *reader)
{
    return read_fields(reader, TERMS_FIELDS, false);
}

TermsChange read_terms_change(Reader *reader, size_t most_fields)
{
    return read_fields(reader, most_fields, true);
}

Terms changed_terms(const Terms *terms, const TermsChange *change)
{
    Terms after = *terms;
    const Terms *values = &change->values;
    if (change->said & 1 << TERM_STOP_PRICE)
        after.stop_price = values->stop_price;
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
    if (change->said & 1 << TERM_EXPIRE_TIME)
        after.expire_time_ns = values->expire_time_ns;
    return after;
}

bool terms_equal(const Terms *one, const Terms *other)
{
    return one->expire_time_ns == other->expire_time_ns && one->stop_price == other->stop_price &&
           one->display_qty == other->display_qty && one->display_range == other->display_range &&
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

static bool time_passes(const Terms *terms, const Circumstances *order)
{
    return order->time_in_force == GTD ? terms->expire_time_ns > order->now_ns
                                       : terms->expire_time_ns == 0;
}

static bool stop_passes(const Terms *terms, const Circumstances *order)
{
    if (!is_stop(order->order_type))
        return terms->stop_price == 0;
    return terms->stop_price > 0 && terms->stop_price % order->tick_size == 0 &&
           may_rest(order->time_in_force);
}

bool terms_pass(const Terms *terms, const Circumstances *order)
{
    int action = terms->self_trade_action;
    bool is_resting_limit = order->order_type == LIMIT && may_rest(order->time_in_force);
    return time_passes(terms, order) && stop_passes(terms, order) &&
           !(terms->instructions & ~(HIDDEN | POST_ONLY)) &&
           (is_resting_limit || !(terms->instructions || terms->display_qty)) &&
           display_passes(terms, order->leaves_qty, order->lot_size) &&
           (terms->self_trade_group ? action >= CANCEL_NEWEST && action <= DECREMENT : !action);
}

uint8_t *write_terms(uint8_t *at, const Terms *terms)
{
    const int64_t values[TERMS_FIELDS] = {
        [TERM_STOP_PRICE] = terms->stop_price,
        [TERM_DISPLAY_QTY] = terms->display_qty,
        [TERM_DISPLAY_RANGE] = terms->display_range,
        [TERM_INSTRUCTIONS] = terms->instructions,
        [TERM_PEG] = terms->peg,
        [TERM_PEG_OFFSET] = terms->peg_offset,
        [TERM_SELF_TRADE_GROUP] = terms->self_trade_group,
        [TERM_SELF_TRADE_ACTION] = terms->self_trade_action,
        [TERM_EXPIRE_TIME] = terms->expire_time_ns,
    };
    at = write_array(at, TERMS_FIELDS);
#pragma GCC unroll 11
    for (int i = 0; i < TERMS_FIELDS; i++)
        at = write_signed(at, values[i]);
    return at;
}
