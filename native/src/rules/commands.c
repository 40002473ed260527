#include "commands.h"

/* oms.state.names.number_name */
static Text number_name(uint8_t *digits, uint64_t channel, uint64_t number)
{
    uint8_t *end = digits + LONGEST_NUMBER_NAME, *at = end;
    do
        *--at = (uint8_t)('0' + number % 10);
    while (number /= 10);
    if (channel)
        *--at = ':';
    for (; channel; channel /= 10)
        *--at = (uint8_t)('0' + channel % 10);
    return (Text){at, (size_t)(end - at)};
}

/* The place of a session or a book. NO_PLACE for a name that the store does not know. */
static uint32_t place_of(const Names *known, Text name)
{
    uint32_t entry = names_find(known, name, name_hash(name));
    return entry == NO_ENTRY ? NO_PLACE : *target_of(known, entry);
}

/* Python judges a text that is not ASCII, because it may be no UTF-8 either. */
static Text read_ascii(Reader *reader)
{
    Text text = read_str(reader);
    if (!is_ascii(text))
        fail(reader);
    return text;
}

static void read_symbol(const Store *store, Reader *reader, Command *command)
{
    command->symbol = read_ascii(reader);
    command->book = place_of(&store->symbols, command->symbol);
}

static void read_asked(Reader *reader, Command *command)
{
    command->side = read_unsigned(reader);
    command->order_type = read_unsigned(reader);
    command->time_in_force = read_unsigned(reader);
    command->quantity = read_unsigned(reader);
    command->price = read_unsigned(reader);
}

/* The gateway's own refusal, what it has found, and the memo. */
static void read_memo(Reader *reader, Command *command)
{
    if (read_unsigned(reader) != 0 || read_str(reader).size != 0)
        fail(reader);
    command->memo = read_bin(reader);
}

/* These are in oms.sources and oms.state.order_state. */
enum { AUTO_ROUTED_MARK = 'R', AUTO_ROUTED_GROUP = 65535 };

/* `more` is the number of optional fields: the terms, the order_id, the memo and the account, as
 * far as the command has them. */
static void read_named(const Store *store, Reader *reader, Command *command, size_t more)
{
    command->number = read_unsigned(reader);
    if (command->kind == ENTER_ORDER)
        command->account = read_str(reader);
    command->name = read_ascii(reader);
    if (command->kind != ENTER_ORDER)
        command->original = read_ascii(reader);
    read_symbol(store, reader, command);
    if (command->kind == CANCEL_ORDER)
        command->side = read_unsigned(reader);
    else
        read_asked(reader, command);
    if (command->kind != CANCEL_ORDER && more > 0) {
        command->has_terms = !read_nil(reader);
        if (command->has_terms)
            command->terms = read_whole_terms(reader);
        more--;
    }
    if (command->kind != ENTER_ORDER && more > 0) {
        command->order_id = read_str(reader);
        more--;
    }
    if (more > 0) {
        Text memo = command->memo = read_bin(reader);
        if (command->kind == ENTER_ORDER && memo.size > 0 && memo.at[0] == AUTO_ROUTED_MARK)
            command->group_id = AUTO_ROUTED_GROUP;
    }
    if (more > 1)
        command->account = read_str(reader);
}

bool agrees_with_order_id(const Command *command, uint64_t order_id)
{
    uint8_t digits[LONGEST_NUMBER_NAME];
    return command->order_id.size == 0 ||
           texts_equal(command->order_id, number_name(digits, 0, order_id));
}

static void read_numbered(const Store *store, Reader *reader, Command *command, size_t more)
{
    uint64_t channel = read_unsigned(reader);
    command->days_before = channel >> CHANNEL_BITS;
    command->channel = channel &= HIGHEST_CHANNEL;
    if (command->kind != ENTER_NUMBERED_ORDER)
        command->original = number_name(command->digits[0], channel, read_unsigned(reader));
    if (command->kind == REDUCE_NUMBERED_ORDER) {
        command->quantity = read_unsigned(reader);
        return;
    }
    command->number = read_unsigned(reader);
    command->name = number_name(command->digits[1], channel, command->number);
    if (command->kind == ENTER_NUMBERED_ORDER) {
        read_symbol(store, reader, command);
        read_asked(reader, command);
        command->group_id = read_unsigned(reader);
    } else {
        command->time_in_force = read_unsigned(reader);
        command->quantity = read_unsigned(reader);
        command->price = read_unsigned(reader);
        command->order_type = read_unsigned(reader);
    }
    read_memo(reader, command);
    command->has_terms = more > 0;
    if (command->has_terms)
        command->terms = command->kind == ENTER_NUMBERED_ORDER
                             ? read_whole_terms(reader)
                             : read_terms_change(reader, TERM_SIDE + 1);
}

static uint64_t read_unless_unchanged(Reader *reader)
{
    if (read_nil(reader))
        return UNCHANGED;
    uint64_t value = read_unsigned(reader);
    return value == UNCHANGED ? fail(reader) : value;
}

/* A flag, which a gateway may send as a number. */
static bool read_flag(Reader *reader)
{
    enum { FALSE = 0xc2, TRUE = 0xc3 };
    uint8_t type = next_type(reader);
    return type == FALSE || type == TRUE ? read_big(reader, 1) == TRUE : read_unsigned(reader) != 0;
}

static void read_by_id(Reader *reader, Command *command)
{
    command->number = read_unsigned(reader);
    command->name = read_ascii(reader);
    command->id = read_unsigned(reader);
    if (command->kind == CANCEL_ORDER_BY_ID)
        return;
    command->renames = read_flag(reader);
    command->quantity = read_unless_unchanged(reader);
    command->price = read_unless_unchanged(reader);
    command->time_in_force = read_unless_unchanged(reader);
    command->has_terms = true;
    command->terms = read_terms_change(reader, TERMS_FIELDS);
    command->memo = read_bin(reader);
    bool is_late = read_flag(reader);
    if (is_late)
        fail(reader);
}

uint32_t original_of(const Store *store, const Command *command)
{
    const SessionOrders *session = store->sessions[command->session];
    if (is_by_id(command)) {
        uint32_t slot = open_slot_of(session, command->id);
        return slot != NO_SLOT ? slot : closed_slot_of(store, session, command->id);
    }
    uint32_t entry = names_find(&session->names, command->original, command->original_hash);
    return entry == NO_ENTRY ? NAMES_NO_ORDER : *target_of(&session->names, entry);
}

static bool read_fields(const Store *store, Reader *reader, Command *command)
{
    static const struct {
        uint8_t fixed, optional;
    } fields_of[] = {
        [ENTER_ORDER] = {11, 2},
        [REPLACE_ORDER] = {11, 4},
        [CANCEL_ORDER] = {7, 3},
        [ENTER_NUMBERED_ORDER] = {14, 1},
        [REPLACE_NUMBERED_ORDER] = {12, 1},
        [REDUCE_NUMBERED_ORDER] = {5, 0},
        [CANCEL_ORDER_BY_ID] = {5, 0},
        [CHANGE_ORDER] = {12, 0},
    };
    size_t fields = read_array(reader);
    uint64_t kind = read_unsigned(reader);
    if (fields == 0 || kind >= Py_ARRAY_LENGTH(fields_of))
        return false;
    size_t more = fields - fields_of[kind].fixed; /* very large if some are missing */
    if (more > fields_of[kind].optional)
        return false;
    command->kind = (int)kind;
    command->is_numbered = kind >= ENTER_NUMBERED_ORDER && kind <= REDUCE_NUMBERED_ORDER;
    command->session = place_of(&store->session_names, read_str(reader));
    if (command->session == NO_PLACE || reader->failed ||
        store->sessions[command->session]->object == NULL)
        return false;
    command->book = NO_BOOK;
    command->group_id = 0;
    command->name = command->original = command->memo = command->order_id = NO_TEXT;
    command->account = command->symbol = NO_TEXT;
    command->has_terms = false;
    command->renames = true;
    if (command->is_numbered)
        read_numbered(store, reader, command, more);
    else if (is_by_id(command))
        read_by_id(reader, command);
    else
        read_named(store, reader, command, more);
    command->mandate = mandate_named(store->sessions[command->session], command->account);
    if (reader->failed || command->mandate == NULL || command->number > INT64_MAX)
        return false;
    const Names *names = &store->sessions[command->session]->names;
    if (kind != REDUCE_NUMBERED_ORDER)
        names_prefetch(names, command->name_hash = name_hash(command->name));
    if (has_original(command) && !is_by_id(command))
        names_prefetch(names, command->original_hash = name_hash(command->original));
    return true;
}

void read_command(const Store *store, Reader *reader, Command *command)
{
    Reader start = *reader;
    command->number = 0;
    if (!read_fields(store, reader, command)) {
        command->kind = FOR_PYTHON;
        *reader = start;
        skip_values(reader, 1);
    }
    command->bytes = (Text){start.at, (size_t)(reader->at - start.at)};
}
