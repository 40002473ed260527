/* FIX orders, lists, replaces and cancels become commands.
 *
 * This file takes a message apart and checks its variables. Everything else in it is part of its
 * key (gateway/templates.h), which Python has validated and translated. The rules for the fields
 * come from gateway/fix/application/request_templates.py. */
#include "base/wire.h"
#include "fix_frames.h"
#include "fix_ids.h"
#include "fix_values.h"
#include "gateway/gateways.h"

/* request_templates.Kind */
enum {
    CONSTANT = 0,
    DATA_LENGTH = 'l',
    TEXT = 't',
    DIGITS = 'n',
    DECIMAL = 'd',
    TIMESTAMP = 'm',
    QUANTITY = 'q',
    PRICE = 'p',
    ORDER_ID = 'i',
    SYMBOL_OR_NONE = 's',
    SECURITY_ID = 'x',
};

/* request_templates.Slot */
enum { NO_SLOT, MSG_SEQ_NUM, SENDING_TIME, SESSION, OWN_ACCOUNT, LIST_ID };
enum { CL_ORD_ID = LIST_ID + 1, SYMBOL, MEMO };
enum { QUANTITY_SLOT = 12, DISPLAY_QTY_SLOT = 15 };
enum { SLOTS_OF_ORDER = 16, ORDERS_MAX = 3 };

enum { NUMBER_DIGITS = 10, ORDER_ID_DIGITS = 19, ISIN_LENGTH = 12 };

/* request_templates.Rule */
typedef struct {
    uint8_t kind, slot;
    uint8_t longest; /* of a text; 0: any */
    uint8_t is_kept;
} Rule;

/* The room for the memo of each order of a message. */
typedef uint8_t Memos[ORDERS_MAX][LONGEST_FIX_MEMO];

/* oms.commands.partitions */
enum { PARTITIONS_MAX = 8 };

/* The commands of a common session for one partition. */
typedef struct {
    Py_ssize_t room, count;
    unsigned long long first_seq;
    Output commands;
} Route;

typedef struct {
    PyObject *placement; /* symbol -> partition */
    PyObject *ids;       /* see claim_id; None for a session with one partition */
    Route of_partition[PARTITIONS_MAX];
} Routes;

typedef enum { FOR_PYTHON, IS_CONSTANT, IS_VARIABLE } Verdict;

/* --- fields ----------------------------------------------------------------------------------- */

/* The sign of an amount belongs to the key. So does an amount of 0, which has its own meaning. */
static Verdict judge_amount(Text text, bool parse(Text, uint64_t *), uint64_t *amount)
{
    bool has_sign = text.at[0] == '-';
    if (!parse((Text){text.at + has_sign, text.size - has_sign}, amount))
        return FOR_PYTHON;
    return *amount ? IS_VARIABLE : IS_CONSTANT;
}

/* protocols.fix_validation.TYPE_CHECKS for a printable text that is not empty. */
static Verdict judge(Rule rule, Text text, uint64_t *number)
{
    switch (rule.kind) {
    case CONSTANT: return IS_CONSTANT;
    case SYMBOL_OR_NONE:
    case SECURITY_ID: /* instruments.NO_SYMBOL names no instrument, whichever field has it */
        if (texts_equal(text, (Text){(const uint8_t *)"[N/A]", strlen("[N/A]")}))
            return rule.kind == SYMBOL_OR_NONE ? IS_CONSTANT : FOR_PYTHON;
        [[fallthrough]];
    case TEXT: return rule.longest && text.size > rule.longest ? FOR_PYTHON : IS_VARIABLE;
    case DIGITS: return parse_digits(text, NUMBER_DIGITS, number) ? IS_VARIABLE : FOR_PYTHON;
    case DECIMAL: return is_decimal(text) ? IS_VARIABLE : FOR_PYTHON;
    case TIMESTAMP: return parse_timestamp(text, number) && *number ? IS_VARIABLE : FOR_PYTHON;
    case QUANTITY: return judge_amount(text, parse_quantity, number);
    case PRICE: return judge_amount(text, parse_price, number);
    case ORDER_ID: return parse_digits(text, ORDER_ID_DIGITS, number) ? IS_VARIABLE : IS_CONSTANT;
    default: return FOR_PYTHON; /* DATA_LENGTH: the next field may contain SOH */
    }
}

/* order_fields.memo_of: append a whole field to the memo, which is made in `room`. */
static bool add_to_memo(Message *message, size_t slot, uint8_t *room, Text field)
{
    size_t size = has_variable(message, slot) ? message->values[slot].text.size : 1;
    if (size + field.size > LONGEST_FIX_MEMO)
        return false;
    room[0] = FIX_MEMO;
    const uint8_t *end = store_bytes(room + size, field.at, field.size);
    set_variable(message, slot, text_between(room, end), 0);
    return true;
}

/* The tags beyond the table have the rule of tag 0. */
static Rule rule_of(const Translator *translator, size_t tag)
{
    bool is_listed = tag < translator->rules.size / sizeof(Rule);
    return ((const Rule *)translator->rules.at)[is_listed ? tag : 0];
}

/* request_templates._marked_id: put the symbol in the place of a known ISIN. While the exchange has
 * no ISINs, any is accepted, and has no slot. The key says which case it is. */
static void look_up_isin(Message *message, const Translator *translator, Rule *rule, Text *text)
{
    enum { AS_SYMBOL = 0xf0, KNOWN, UNCHECKED };
    PyObject *symbol = NULL;
    bool is_unchecked = text->size == ISIN_LENGTH && PyDict_GET_SIZE(translator->symbols) == 0;
    if (text->size == ISIN_LENGTH && !is_unchecked) {
        PyObject *isin = allocated(PyUnicode_FromStringAndSize((const char *)text->at, ISIN_LENGTH));
        symbol = PyDict_GetItemWithError(translator->symbols, isin);
        Py_DECREF(isin);
    }
    bool is_known = symbol && PyUnicode_Check(symbol) && PyUnicode_IS_ASCII(symbol) &&
                    PyUnicode_GET_LENGTH(symbol) > 0;
    if (is_known)
        *text = (Text){PyUnicode_DATA(symbol), (size_t)PyUnicode_GET_LENGTH(symbol)};
    if (is_unchecked)
        rule->slot = NO_SLOT;
    add_byte_to_key(message, is_known ? KNOWN : is_unchecked ? UNCHECKED : AS_SYMBOL);
}

/* terms.read_terms compares these two amounts, so the key has the result for each order. */
static void compare_displays(Message *message)
{
    for (size_t first = 0; first < ORDERS_MAX * SLOTS_OF_ORDER; first += SLOTS_OF_ORDER) {
        size_t shown = first + DISPLAY_QTY_SLOT, all = first + QUANTITY_SLOT;
        if (has_variable(message, shown) && has_variable(message, all))
            add_byte_to_key(message, message->values[shown].number == message->values[all].number);
    }
}

/* The key gets a constant field whole, and of a variable one the tag and the sign. Tags that share
 * a slot must have the same value, which also checks SenderCompID. Each further ClOrdID starts the
 * slots of the next order of a list. */
static bool take_apart(Message *message, const Translator *translator, Memos memos)
{
    const uint8_t *at = message->bytes.at, *end = at + message->bytes.size, *next;
    set_variable(message, SESSION, translator->session, 0);
    set_variable(message, OWN_ACCOUNT, translator->account, 0);
    uint64_t seen = message->variables;
    for (size_t order = 0; at < end; at = next) {
        size_t tag;
        Value value = {0};
        if ((next = split_field(at, &tag, &value.text)) == NULL)
            return false;
        Rule rule = rule_of(translator, tag);
        Verdict verdict = judge(rule, value.text, &value.number);
        if (rule.kind == SECURITY_ID)
            look_up_isin(message, translator, &rule, &value.text);
        else if (rule.kind == SYMBOL_OR_NONE && verdict == IS_CONSTANT)
            rule.slot = NO_SLOT;
        order += rule.slot == CL_ORD_ID && has_variable(message, CL_ORD_ID);
        size_t slot = rule.slot + (rule.slot < CL_ORD_ID ? 0 : order * SLOTS_OF_ORDER);
        if (verdict == FOR_PYTHON || order == ORDERS_MAX || slot >= SLOTS_OF_MESSAGE)
            return false;
        if (rule.is_kept && !add_to_memo(message, MEMO + order * SLOTS_OF_ORDER, memos[order],
                                         text_between(at, next)))
            return false;
        if (slot != NO_SLOT) {
            uint64_t bit = (uint64_t)1 << slot;
            if ((seen & bit) && !texts_equal(message->values[slot].text, value.text))
                return false;
            seen |= bit;
            message->values[slot] = value;
            message->variables |= verdict == IS_VARIABLE ? bit : 0;
        }
        if (verdict == IS_CONSTANT) {
            add_to_key(message, text_between(at, next));
        } else {
            bool is_amount = rule.kind == DECIMAL || rule.kind == QUANTITY || rule.kind == PRICE;
            bool is_negative = is_amount && value.text.at[0] == '-';
            add_byte_to_key(message, (uint8_t)(0x80 | is_negative << 6 | tag >> 16));
            add_byte_to_key(message, (uint8_t)(tag >> 8));
            add_byte_to_key(message, (uint8_t)tag);
        }
    }
    compare_displays(message);
    return true;
}

/* --- messages --------------------------------------------------------------------------------- */

/* How many messages of the type of a frame are still allowed. NULL for other types. */
static Py_ssize_t *left_for(Text frame, Allowance *allowance)
{
    const uint8_t *at = frame.at;
    for (int fields = 0; fields < 2; at++)
        fields += *at == SOH;
    at += strlen("35=");
    return at[1] != SOH                   ? NULL
           : at[0] == 'F'                 ? &allowance->cancels
           : at[0] >= 'D' && at[0] <= 'G' ? &allowance->orders
                                          : NULL;
}

/* The checks of FixSession.receive that depend on variables. */
static bool is_expected(const Message *message, const Allowance *allowance)
{
    if (!has_variable(message, MSG_SEQ_NUM) || !has_variable(message, SENDING_TIME))
        return false;
    long long sent_ns = (long long)message->values[SENDING_TIME].number;
    return message->values[MSG_SEQ_NUM].number == allowance->next_in &&
           sent_ns >= allowance->earliest_ns && sent_ns <= allowance->latest_ns;
}

/* Count a message for the partition of its symbol, and return where its command goes. NULL if the
 * symbol is unknown, the partition has no room, another one may have the ClOrdID, or it is a list.
 */
static Output *route_of(Routes *routes, const Message *message)
{
    if (!has_variable(message, SYMBOL) || !has_variable(message, CL_ORD_ID) ||
        has_variable(message, CL_ORD_ID + SLOTS_OF_ORDER))
        return NULL;
    Text text = message->values[SYMBOL].text;
    PyObject *symbol = PyUnicode_FromStringAndSize((const char *)text.at, (Py_ssize_t)text.size);
    PyObject *found = symbol ? PyDict_GetItemWithError(routes->placement, symbol) : NULL;
    Py_XDECREF(symbol);
    long partition = found ? PyLong_AsLong(found) : -1;
    if (partition < 0 || partition >= PARTITIONS_MAX)
        return NULL;
    Route *route = &routes->of_partition[partition];
    if (route->count >= route->room)
        return NULL;
    Text id = message->values[CL_ORD_ID].text;
    if (PyList_Check(routes->ids) && !claim_id(routes->ids, partition, id))
        return NULL;
    if (route->count++ == 0)
        route->first_seq = message->values[MSG_SEQ_NUM].number;
    return &route->commands;
}

/* The commands go to `routes` if there are any, and otherwise to `commands`. */
static Py_ssize_t translate(const Translator *translator, Text *data, Py_ssize_t most,
                            Allowance *allowance, Output *commands, Routes *routes)
{
    Message message;
    Memos memos;
    Py_ssize_t count = 0;
    for (; count < most; count++, allowance->next_in++) {
        Text frame = {data->at, frame_size(*data)};
        Py_ssize_t *left = frame.size ? left_for(frame, allowance) : NULL;
        begin_message(&message, frame);
        if (left == NULL || *left <= 0 || !take_apart(&message, translator, memos) ||
            !is_expected(&message, allowance))
            break;
        const Template *template = find_template(translator->templates, &message);
        if (template == NULL || (routes && (commands = route_of(routes, &message)) == NULL))
            break;
        write_command(commands, template, &message);
        *data = text_behind(*data, frame.size);
        --*left;
    }
    return count;
}

Py_ssize_t translate_fix(const Translator *translator, Text *data, Py_ssize_t most,
                         Allowance *allowance, Output *commands)
{
    return translate(translator, data, most, allowance, commands, NULL);
}

static bool read_name(PyObject *str, Text *name)
{
    Py_ssize_t size = 0;
    const char *text = PyUnicode_AsUTF8AndSize(str, &size);
    *name = (Text){(const uint8_t *)text, (size_t)size};
    return text != NULL;
}

int fix_translator(PyObject *object, void *result)
{
    enum { TEMPLATES, RULES, SESSION_NAME, ACCOUNT_NAME, SYMBOLS, FIELDS };
    Translator *translator = result;
    if (!PyTuple_Check(object) || PyTuple_GET_SIZE(object) != FIELDS ||
        !Py_IS_TYPE(PyTuple_GET_ITEM(object, TEMPLATES), &TemplatesType) ||
        !PyBytes_Check(PyTuple_GET_ITEM(object, RULES)) ||
        (size_t)PyBytes_GET_SIZE(PyTuple_GET_ITEM(object, RULES)) < sizeof(Rule) ||
        !PyDict_CheckExact(PyTuple_GET_ITEM(object, SYMBOLS))) {
        PyErr_Format(PyExc_TypeError, "a Translator is needed, not %R", object);
        return false;
    }
    translator->templates = (Templates *)PyTuple_GET_ITEM(object, TEMPLATES);
    translator->rules = text_of_bytes(PyTuple_GET_ITEM(object, RULES));
    translator->symbols = PyTuple_GET_ITEM(object, SYMBOLS);
    return read_name(PyTuple_GET_ITEM(object, SESSION_NAME), &translator->session) &&
           read_name(PyTuple_GET_ITEM(object, ACCOUNT_NAME), &translator->account);
}

PyObject *fix_commands(PyObject *Py_UNUSED(module), PyObject *args)
{
    Translator translator;
    PyObject *data;
    Py_ssize_t start, stop, most;
    Allowance allowance;
    if (!PyArg_ParseTuple(args, "O&Snnn(KLLnn)", fix_translator, &translator, &data, &start, &stop,
                          &most, &allowance.next_in, &allowance.earliest_ns, &allowance.latest_ns,
                          &allowance.orders, &allowance.cancels))
        return NULL;
    Text all = slice_of(data, start, stop), rest = all;
    Output commands = {.expected = all.size / 2};
    Py_ssize_t cancels_before = allowance.cancels;
    Py_ssize_t count = translate_fix(&translator, &rest, most, &allowance, &commands);
    if (PyErr_Occurred()) {
        Py_XDECREF(commands.bytes);
        return NULL;
    }
    return Py_BuildValue("nnnN", start + (rest.at - all.at), count,
                         cancels_before - allowance.cancels, finish_output(&commands));
}

PyObject *fix_routed_commands(PyObject *Py_UNUSED(module), PyObject *args)
{
    Translator translator;
    PyObject *data, *rooms;
    Py_ssize_t start, stop;
    Allowance allowance;
    Routes routes = {0};
    if (!PyArg_ParseTuple(args, "O&SnnO!O!O(KLLnn)", fix_translator, &translator, &data, &start,
                          &stop, &PyDict_Type, &routes.placement, &PyList_Type, &rooms, &routes.ids,
                          &allowance.next_in, &allowance.earliest_ns, &allowance.latest_ns,
                          &allowance.orders, &allowance.cancels))
        return NULL;
    Text all = slice_of(data, start, stop), rest = all;
    Py_ssize_t partitions = Py_MIN(PyList_GET_SIZE(rooms), PARTITIONS_MAX);
    for (Py_ssize_t each = 0; each < partitions; each++) {
        routes.of_partition[each].room = PyLong_AsSsize_t(PyList_GET_ITEM(rooms, each));
        routes.of_partition[each].commands.expected = all.size / 2;
        if (PyErr_Occurred())
            return NULL;
    }
    Py_ssize_t cancels_before = allowance.cancels;
    Py_ssize_t count = translate(&translator, &rest, PY_SSIZE_T_MAX, &allowance, NULL, &routes);
    PyObject *made = PyErr_Occurred() ? NULL : PyList_New(partitions);
    for (Py_ssize_t each = 0; each < partitions; each++) {
        Route *route = &routes.of_partition[each];
        if (made == NULL) {
            Py_XDECREF(route->commands.bytes);
            continue;
        }
        PyObject *row =
            Py_BuildValue("nKN", route->count, route->first_seq, finish_output(&route->commands));
        if (row == NULL)
            Py_CLEAR(made);
        else
            PyList_SET_ITEM(made, each, row);
    }
    if (made == NULL)
        return NULL;
    return Py_BuildValue("nnnN", start + (rest.at - all.at), count,
                         cancels_before - allowance.cancels, made);
}
