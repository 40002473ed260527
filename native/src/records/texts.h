/* The texts of the store that differ from order to order. posttrade/store/values.py is the
 * reference. Each function appends the characters of its text. */
#pragma once

#include "attribution.h"
#include "base/output.h"

#define LITERAL(text) ((Text){(const uint8_t *)(text), sizeof(text) - 1})

enum { TERMS_FIELDS = 11, LINK_NUMBERS = 4 };

/* oms.linked_orders.Link. `list_id` must be plain in JSON. */
typedef struct {
    bool exists;
    Text list_id;
    int64_t numbers[LINK_NUMBERS];
} Link;

/* The `found` or the `limit` of a rejection. */
typedef struct {
    bool is_number;
    int64_t number;
    Text text;
} Fact;

/* values.capacity_and_parties, for a memo whose parties were read. */
void add_parties_text(Output *text, const Attribution *attribution);

/* values.fields_text, for a memo with further fields that were read. */
void add_fields_text(Output *text, const Attribution *attribution);

/* values.terms_text. `terms` is a packed array of 1 to TERMS_FIELDS integers. */
void add_terms_text(Output *text, Text terms, const Link *link);

/* values.detail, before it is cut. */
void add_detail_text(Output *text, Fact found, Fact limit);
