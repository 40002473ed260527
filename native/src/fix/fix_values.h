/* Numbers, prices and times as FIX text (protocols/fix.py, oms/price.py).
 *
 * A parser accepts a part of what its reference accepts, with the same result. A writer needs
 * LONGEST_VALUE bytes of room. */
#pragma once

#include "base/common.h"
#include "fix_frames.h"
#include "gateway/gateways.h"

enum { LONGEST_VALUE = 32 };

/* 1 to `most_digits` digits, at most 19. */
bool parse_digits(Text text, size_t most_digits, uint64_t *number);

/* protocols.fix_validation._FLOAT without a sign */
bool is_decimal(Text text);

/* protocols.fix.parse_quantity without a sign */
bool parse_quantity(Text text, uint64_t *quantity);

/* protocols.fix.parse_fix_price */
bool parse_price(Text text, uint64_t *price);

/* protocols.fix.parse_utc_timestamp from 1970 to 2261 */
bool parse_timestamp(Text text, uint64_t *time_ns);

uint8_t *write_number(uint8_t *at, uint64_t number);

/* oms.price.format_price */
uint8_t *write_price(uint8_t *at, uint64_t price);

/* gateway.price_texts.average_text for a quantity above 0 */
uint8_t *write_average_price(uint8_t *at, uint64_t value, uint64_t quantity);

/* protocols.fix.format_utc_timestamp */
uint8_t *write_timestamp(uint8_t *at, uint64_t time_ns);

/* Read `tag=value|` from bytes that end with SOH. Returns the start of the next field; NULL
 * unless the field is as protocols.fix.parse_message wants it, with a printable value. */
static inline const uint8_t *split_field(const uint8_t *at, size_t *tag, Text *value)
{
    enum { TAG_DIGITS = 5 };
    const uint8_t *start = at;
    for (*tag = 0; is_digit(*at) && at - start < TAG_DIGITS; at++)
        *tag = 10 * *tag + (size_t)(*at - '0');
    if (*at != '=' || *tag == 0 || *start == '0')
        return NULL;
    start = ++at;
    while (*at >= ' ' && *at <= '~')
        at++;
    *value = text_between(start, at);
    return *at == SOH && at > start ? at + 1 : NULL;
}
