#include "texts.h"

#include "records.h"

/* The fields of oms.terms.Terms, and those of Link behind `list_id`. */
static const char *const TERMS_NAMES[TERMS_FIELDS] = {
    "stop_price",       "trail_amount",      "display_qty",    "display_range",
    "min_qty",          "instructions",      "peg",            "peg_offset",
    "self_trade_group", "self_trade_action", "expire_time_ns",
};
static const char *const LINK_NAMES[LINK_NUMBERS] = {"order_class", "role", "first_order_id",
                                                     "is_held"};

static void add_decimal(Output *text, int64_t number)
{
    uint8_t digits[20], *end = digits + sizeof digits, *at = end;
    uint64_t amount = number < 0 ? -(uint64_t)number : (uint64_t)number;
    do
        *--at = (uint8_t)('0' + amount % 10);
    while ((amount /= 10) > 0);
    if (number < 0)
        *--at = '-';
    add_output(text, (Text){at, (size_t)(end - at)});
}

/* Nothing separates the first item of a JSON array or object from its bracket. */
static void separate(Output *text)
{
    char last = PyBytes_AS_STRING(text->bytes)[text->size - 1];
    if (last != '[' && last != '{')
        add_output(text, LITERAL(","));
}

static void add_member(Output *text, const char *name, int64_t number)
{
    separate(text);
    add_output(text, LITERAL("\""));
    add_output(text, (Text){(const uint8_t *)name, strlen(name)});
    add_output(text, LITERAL("\":"));
    add_decimal(text, number);
}

static void add_party(Output *text, const Party *party)
{
    separate(text);
    add_output(text, LITERAL("{\"id\":\""));
    add_output(text, party->id);
    add_output(text, LITERAL("\",\"source\":\""));
    add_output(text, party->source);
    add_output(text, LITERAL("\",\"role\":"));
    add_decimal(text, party->role);
    add_output(text, LITERAL(",\"sub_ids\":["));
    for (size_t i = 0; i < party->sub_id_count; i++) {
        separate(text);
        add_output(text, LITERAL("[\""));
        add_output(text, party->sub_ids[i].id);
        add_output(text, LITERAL("\","));
        add_decimal(text, party->sub_ids[i].type);
        add_output(text, LITERAL("]"));
    }
    add_output(text, LITERAL("]}"));
}

void add_parties_text(Output *text, const Attribution *attribution)
{
    if (attribution->party_count == 0)
        return;
    add_output(text, LITERAL("["));
    for (size_t i = 0; i < attribution->party_count; i++)
        add_party(text, &attribution->parties[i]);
    add_output(text, LITERAL("]"));
}

/* A printable text as the content of a JSON string. */
static void add_escaped(Output *text, Text value)
{
    uint8_t *at = begin_output(text, 2 * value.size);
    for (size_t i = 0; i < value.size; i++) {
        if (value.at[i] == '"' || value.at[i] == '\\')
            *at++ = '\\';
        *at++ = value.at[i];
    }
    end_output(text, at);
}

void add_fields_text(Output *text, const Attribution *attribution)
{
    add_output(text, LITERAL("{"));
    for (size_t i = 0; i < attribution->field_count; i++) {
        const FurtherField *field = &attribution->fields[i];
        int64_t occurrence = 1;
        for (const FurtherField *earlier = attribution->fields; earlier < field; earlier++)
            occurrence += earlier->tag == field->tag;
        separate(text);
        add_output(text, LITERAL("\""));
        add_decimal(text, field->tag);
        if (occurrence > 1) {
            add_output(text, LITERAL("#"));
            add_decimal(text, occurrence);
        }
        add_output(text, LITERAL("\":\""));
        add_escaped(text, field->value);
        add_output(text, LITERAL("\""));
    }
    add_output(text, LITERAL("}"));
}

void add_terms_text(Output *text, Text terms, const Link *link)
{
    Reader reader = reader_of(terms);
    add_output(text, LITERAL("{"));
    for (size_t i = 0, count = read_array(&reader); i < count; i++) {
        int64_t value = read_signed(&reader);
        if (value)
            add_member(text, TERMS_NAMES[i], value);
    }
    if (link->exists) {
        separate(text);
        add_output(text, LITERAL("\"link\":{\"list_id\":\""));
        add_output(text, link->list_id);
        add_output(text, LITERAL("\""));
        for (size_t i = 0; i < LINK_NUMBERS; i++)
            add_member(text, LINK_NAMES[i], link->numbers[i]);
        add_output(text, LITERAL("}"));
    }
    add_output(text, LITERAL("}"));
}

/* Returns whether the fact is stated. */
static bool add_fact(Output *text, Text label, Fact fact)
{
    if (!fact.is_number && fact.text.size == 0)
        return false;
    add_output(text, label);
    fact.is_number ? add_decimal(text, fact.number) : add_output(text, fact.text);
    return true;
}

void add_detail_text(Output *text, Fact found, Fact limit)
{
    bool has_found = add_fact(text, LITERAL("found "), found);
    add_fact(text, has_found ? LITERAL(", limit ") : LITERAL("limit "), limit);
}
