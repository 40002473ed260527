/* The parties and the further fields in the memo of a FIX request. oms/attribution.py is the
 * reference.
 *
 * Clients and traders make nearly every memo unique, so no cache of whole memos helps. Without
 * these, a memo has few different values, and Python reads each of them once. */
#pragma once

#include "base/common.h"
#include "base/wire.h"

enum { OUCH_MEMO = 'O', OUCH_REPLACE_MEMO = 'U' };
enum { MOST_PARTIES = 16, MOST_SUB_IDS = 4, MOST_FIELDS = 64 };

/* oms.attribution.OrderParty. Its texts need no escape in JSON. */
typedef struct {
    Text id, source;
    uint32_t role;
    size_t sub_id_count;
    struct {
        Text id;
        uint32_t type;
    } sub_ids[MOST_SUB_IDS];
} Party;

typedef struct {
    uint32_t tag;
    Text value;
} FurtherField;

typedef struct {
    Text rest; /* a memo with the same capacity, attributes and source */
    bool has_unread_parties; /* a field is unusual, so `rest` is the whole memo */
    size_t party_count;
    Party parties[MOST_PARTIES];
    size_t field_count;
    FurtherField fields[MOST_FIELDS];
    uint8_t rest_bytes[LONGEST_FIX_MEMO];
} Attribution;

/* It takes a memo of any gateway. The result refers to the memo's bytes. */
void read_attribution(Text memo, Attribution *found);

/* oms.attribution.names_a_role */
bool names_a_role(Text memo);

static inline bool starts_with(Text memo, uint8_t letter)
{
    return memo.size > 0 && memo.at[0] == letter;
}

/* Whether JSON has this text without an escape. */
static inline bool is_plain_in_json(Text text)
{
    bool is_plain = true;
    for (size_t i = 0; i < text.size; i++) {
        uint8_t letter = text.at[i];
        is_plain &= letter >= ' ' && letter <= '~' && letter != '"' && letter != '\\';
    }
    return is_plain;
}
