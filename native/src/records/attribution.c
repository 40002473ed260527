#include "attribution.h"

enum { SOH = 1, MOST_DIGITS = 9, OUCH_CAPACITY_SIZE = 4 };
enum { PARTY_ID = 448, SOURCE = 447, ROLE = 452, SUB_ID = 523, SUB_ID_TYPE = 803 };
enum { CAPACITY = 528, RULE_80A = 47, RESTRICTIONS = 529, ORIGINATION = 1724 };
enum { ATTRIBUTE_TYPE = 2594, ATTRIBUTE_VALUE = 2595 };

/* False unless the text is a short number. */
static bool read_number(Text text, uint32_t *number)
{
    *number = 0;
    for (size_t i = 0; i < text.size; i++) {
        if (text.at[i] < '0' || text.at[i] > '9' || i == MOST_DIGITS)
            return false;
        *number = 10 * *number + (text.at[i] - '0');
    }
    return true;
}

/* attribution._ROLES_OF_FIX42; 0 for any other tag. */
static uint32_t role_of_fix42(uint32_t tag)
{
    return tag == 76 ? 1 : tag == 109 ? 3 : tag == 439 ? 4 : tag == 440 ? 83 : 0;
}

static bool starts_party(uint32_t tag)
{
    return tag == PARTY_ID || role_of_fix42(tag);
}

static bool is_of_party(uint32_t tag)
{
    return starts_party(tag) || tag == SOURCE || tag == ROLE || tag == SUB_ID || tag == SUB_ID_TYPE;
}

static bool is_of_rest(uint32_t tag)
{
    return tag == CAPACITY || tag == RULE_80A || tag == RESTRICTIONS || tag == ORIGINATION ||
           tag == ATTRIBUTE_TYPE || tag == ATTRIBUTE_VALUE;
}

/* attribution._OF_NO_RECORD */
static bool is_of_no_record(uint32_t tag)
{
    return tag == 97 || tag == 453 || tag == 802 || tag == 2593;
}

/* False: the field is unusual. */
static bool take_further_field(Attribution *found, uint32_t tag, Text value)
{
    if (tag == 0 || found->field_count == MOST_FIELDS || !is_printable(value))
        return false;
    found->fields[found->field_count++] = (FurtherField){tag, value};
    return true;
}

/* With attribution._with_field. False: the field is unusual. */
static bool take_party_field(Attribution *found, uint32_t tag, Text value)
{
    if (!is_plain_in_json(value) || found->party_count == (starts_party(tag) ? MOST_PARTIES : 0))
        return false;
    found->party_count += starts_party(tag);
    Party *party = &found->parties[found->party_count - 1];
    switch (tag) {
    case SOURCE: party->source = value; return true;
    case ROLE: return read_number(value, &party->role);
    case SUB_ID:
        if (party->sub_id_count == MOST_SUB_IDS)
            return false;
        party->sub_ids[party->sub_id_count].id = value;
        party->sub_ids[party->sub_id_count++].type = 0;
        return true;
    case SUB_ID_TYPE:
        return party->sub_id_count &&
               read_number(value, &party->sub_ids[party->sub_id_count - 1].type);
    default:
        party->id = value;
        party->source = NO_TEXT;
        party->role = role_of_fix42(tag);
        party->sub_id_count = 0;
        return true;
    }
}

/* The text before the next `separator`, or all of it. `text` continues behind the separator. */
static Text take_until(Text *text, uint8_t separator)
{
    Text start = {text->at, 0};
    while (start.size < text->size && text->at[start.size] != separator)
        start.size++;
    size_t taken = Py_MIN(start.size + 1, text->size);
    *text = (Text){text->at + taken, text->size - taken};
    return start;
}

static bool take_parties_out(Text memo, Attribution *found)
{
    uint8_t *end = found->rest_bytes;
    *end++ = FIX_MEMO;
    uint32_t tag, last_tag = 0;
    for (Text left = {memo.at + 1, memo.size - 1}; left.size > 0; last_tag = tag) {
        const uint8_t *start = left.at;
        Text value = take_until(&left, SOH);
        if (!read_number(take_until(&value, '='), &tag))
            return false;
        if (tag == ATTRIBUTE_VALUE && !is_of_rest(last_tag)) /* it depends on the field before */
            return false;
        if (is_of_rest(tag))
            end = store_bytes(end, start, (size_t)(left.at - start));
        else if (is_of_party(tag) ? !take_party_field(found, tag, value)
                                  : !is_of_no_record(tag) && !take_further_field(found, tag, value))
            return false;
    }
    found->rest = (Text){found->rest_bytes, (size_t)(end - found->rest_bytes)};
    return true;
}

void read_attribution(Text memo, Attribution *found)
{
    found->rest = memo;
    found->party_count = found->field_count = 0;
    if (starts_with(memo, OUCH_MEMO)) /* its further bytes differ with each order */
        found->rest.size = Py_MIN(memo.size, (size_t)OUCH_CAPACITY_SIZE);
    found->has_unread_parties = starts_with(memo, FIX_MEMO) &&
                                (memo.size > LONGEST_FIX_MEMO || !take_parties_out(memo, found));
    if (found->has_unread_parties)
        found->party_count = found->field_count = 0;
}

bool names_a_role(Text memo)
{
    static const char role[] = "\001452=";
    return memmem(memo.at, memo.size, role, sizeof role - 1) != NULL;
}
