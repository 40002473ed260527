/* What an order keeps of its FIX requests. `echo_of` in oms/attribution.py is the reference. */
#include "base/wire.h"
#include "run.h"

enum { SOH = 1, MOST_DIGITS = 9, FIRST_USER_DEFINED = 5000 };

/* attribution.GROUP_OF */
static uint32_t part_of_tag(uint32_t tag)
{
    switch (tag) {
    // clang-format off
    case 79: case 80: case 467: case 524: case 525: case 538: case 539: case 545: case 661:
    case 736: case 804: case 805: return 78;
    case 447: case 448: case 452: case 523: case 802: case 803: case 2376: return 453;
    case 455: case 456: return 454;
    case 769: case 770: case 771: return 768;
    case 865: case 866: case 867: case 868: return 864;
    case 958: case 959: case 960: return 957;
    case 1869: case 1870: return 1868;
    case 2594: case 2595: return 2593;
    // clang-format on
    default: return tag;
    }
}

/* Remove the first field, with its SOH, from `fields`. It is empty if there is none. */
static Text take_field(Text *fields)
{
    const uint8_t *end = fields->size ? memchr(fields->at, SOH, fields->size) : NULL;
    Text field = {fields->at, end ? (size_t)(end + 1 - fields->at) : 0};
    *fields = (Text){fields->at + field.size, fields->size - field.size};
    return field;
}

/* attribution._part_of. The field ends with SOH. */
static uint32_t part_of(Text field)
{
    uint32_t tag = 0;
    size_t digits = 0;
    for (; digits < MOST_DIGITS && field.at[digits] >= '0' && field.at[digits] <= '9'; digits++)
        tag = 10 * tag + (field.at[digits] - '0');
    return field.at[digits] == '=' ? part_of_tag(tag) : 0;
}

static Text fields_of_memo(Text memo)
{
    return (Text){memo.at + 1, memo.size - 1};
}

static bool has_part(Text fields, uint32_t part)
{
    for (Text field; (field = take_field(&fields)).size;)
        if (part_of(field) == part)
            return true;
    return false;
}

/* Whether a user-defined tag of `fields` is also in `others`, or without these, repeated. */
static bool has_custom_tag_again(Text fields, const Text *others)
{
    for (Text field; (field = take_field(&fields)).size;) {
        uint32_t part = part_of(field);
        if (part >= FIRST_USER_DEFINED && has_part(others ? *others : fields, part))
            return true;
    }
    return false;
}

/* attribution._custom_group */
static bool replaces_custom_group(Text old, Text new)
{
    bool has_group = has_custom_tag_again(old, NULL) || has_custom_tag_again(new, NULL);
    return has_group && has_custom_tag_again(old, &new);
}

/* attribution.merged, in `room`. It is `later` alone if the result would not fit there. */
static Text merged(Text earlier, Text later, uint8_t room[LONGEST_FIX_MEMO])
{
    if (later.size > LONGEST_FIX_MEMO)
        return later;
    bool drops_custom = replaces_custom_group(fields_of_memo(earlier), fields_of_memo(later));
    uint32_t replaced[LONGEST_FIX_MEMO];
    size_t count = 0, size = 1;
    for (Text left = fields_of_memo(later), field; (field = take_field(&left)).size;) {
        uint32_t part = part_of(field);
        if (count == 0 || replaced[count - 1] != part)
            replaced[count++] = part;
    }
    for (Text left = fields_of_memo(earlier), field; (field = take_field(&left)).size;) {
        uint32_t part = part_of(field);
        size_t place = 0;
        while (place < count && replaced[place] != part)
            place++;
        if (place < count || (drops_custom && part >= FIRST_USER_DEFINED))
            continue;
        if (size + field.size + later.size - 1 > LONGEST_FIX_MEMO)
            return later;
        memcpy(room + size, field.at, field.size);
        size += field.size;
    }
    room[0] = FIX_MEMO;
    memcpy(room + size, later.at + 1, later.size - 1);
    return (Text){room, size + later.size - 1};
}

void keep_echo(Run *run, const Command *command, uint32_t slot)
{
    Text echo = command->memo, before = echo_at(run->store, slot);
    bool is_named = command->kind == ENTER_ORDER || command->kind == REPLACE_ORDER;
    if (!is_named || echo.size == 0 || echo.at[0] != FIX_MEMO || !run->orders_keep_their_echo)
        return;
    uint8_t room[LONGEST_FIX_MEMO];
    if (before.size > 0)
        echo = merged(before, echo, room);
    set_echo(run->store, slot, new_bytes(echo.at, echo.at + echo.size));
}
