/* OUCH orders, replaces and cancels become commands.
 *
 * This file takes a message apart. Its codes and most of its appendage form the key
 * (gateway/templates.h), which gateway/ouch/request_templates.py has translated. */
#include "base/wire.h"
#include "gateway/gateways.h"
#include "ouch.h"

/* request_templates.Slot */
enum { CHANNEL, NUMBER, ORIGINAL, SYMBOL, MINIMUM, DISPLAYED, QUANTITY, PRICE, MEMO };

/* A message that is being taken apart. */
typedef struct {
    Reader reader;
    Message message;
    uint8_t memo[LONGEST_MESSAGE];
} Request;

static void read_number(Request *request, size_t slot, int size)
{
    set_variable(&request->message, slot, NO_TEXT, read_big(&request->reader, size));
}

static void read_codes(Request *request, size_t count)
{
    add_to_key(&request->message, read_content(&request->reader, count));
}

/* protocols.ouch50_fields.decode_text */
static Text read_text(Request *request, size_t size)
{
    Text text = read_content(&request->reader, size);
    if (!is_printable(text))
        fail(&request->reader);
    return without_blanks(text);
}

/* All prices that stand for a market order have the same key. */
static void read_price(Request *request)
{
    uint64_t price = read_big(&request->reader, 8);
    add_byte_to_key(&request->message, price >= MARKET_PRICE);
    if (price < MARKET_PRICE)
        set_variable(&request->message, PRICE, NO_TEXT, price);
}

/* The memo is the type of the message and its tail. */
static void read_tail(Request *request, size_t codes)
{
    Text tail = text_between(request->reader.at, request->reader.end);
    request->memo[0] = request->message.bytes.at[0];
    const uint8_t *end = store_bytes(request->memo + 1, tail.at, tail.size);
    set_variable(&request->message, MEMO, text_between(request->memo, end), 0);
    read_codes(request, codes);
    read_text(request, CL_ORD_ID_SIZE);
}

/* UserRefIdx is a variable, and so are MinQty and MaxFloor above 0. */
static bool read_appendage(Request *request)
{
    Message *message = &request->message;
    Reader reader = elements_of(text_between(request->reader.at, request->reader.end));
    Element element;
    while (read_element(&reader, &element)) {
        Text value = element.value;
        bool is_quantity = (element.tag == MIN_QTY || element.tag == MAX_FLOOR) && value.size == 4;
        uint64_t quantity = is_quantity ? load_big(value.at, 4) : 0;
        /* gateway.ouch.order_terms.refusal_of_tags */
        if (element.tag == MAX_FLOOR && quantity > message->values[QUANTITY].number)
            return false;
        if (quantity > 0) {
            set_variable(message, element.tag == MIN_QTY ? MINIMUM : DISPLAYED, NO_TEXT, quantity);
        } else if (element.tag == USER_REF_IDX && value.size == 1) {
            message->values[CHANNEL].number |= value.at[0];
        } else {
            add_to_key(message, element.whole);
            continue;
        }
        add_byte_to_key(message, 0); /* no element has this length */
        add_byte_to_key(message, element.tag);
    }
    return !reader.failed;
}

static bool take_apart(Request *request, Text bytes, uint64_t days_before)
{
    Message *message = &request->message;
    request->reader = reader_of(bytes);
    begin_message(message, bytes);
    set_variable(message, CHANNEL, NO_TEXT, days_before << CHANNEL_BITS);
    read_codes(request, 1);
    switch (bytes.at[0]) {
    case 'O':
        read_number(request, NUMBER, 4);
        read_codes(request, 1); /* side */
        read_number(request, QUANTITY, 4);
        set_variable(message, SYMBOL, read_text(request, OUCH_SYMBOL_SIZE), 0);
        read_price(request);
        read_tail(request, ENTER_CODES);
        break;
    case 'U':
        read_number(request, ORIGINAL, 4);
        read_number(request, NUMBER, 4);
        read_number(request, QUANTITY, 4);
        read_price(request);
        read_tail(request, REPLACE_CODES);
        break;
    case 'X':
        read_number(request, NUMBER, 4);
        read_number(request, QUANTITY, 4);
        if (request->reader.at == request->reader.end) /* its appendage is optional */
            return !request->reader.failed;
        break;
    default: return false;
    }
    return !request->reader.failed && read_appendage(request);
}

/* The message in the packet of unsequenced data with which `data` starts, or no text. */
static Text first_message(Text data, size_t longest)
{
    Reader reader = reader_of(data);
    Text packet = read_content(&reader, read_big(&reader, 2));
    bool is_data = packet.size > 0 && packet.at[0] == 'U' && packet.size - 1 <= longest;
    return is_data ? (Text){packet.at + 1, packet.size - 1} : NO_TEXT;
}

Py_ssize_t translate_ouch(Templates *templates, Text *data, Py_ssize_t most, size_t longest,
                          uint64_t days_before, Output *commands)
{
    Request request;
    Py_ssize_t count = 0;
    for (; count < most; count++) {
        Text bytes = first_message(*data, Py_MIN(longest, LONGEST_MESSAGE));
        if (bytes.size == 0 || !take_apart(&request, bytes, days_before))
            break;
        const Template *template = find_template(templates, &request.message);
        if (template == NULL)
            break;
        write_command(commands, template, &request.message);
        *data = text_behind(*data, PACKET_HEAD + bytes.size);
    }
    return count;
}

PyObject *ouch_commands(PyObject *Py_UNUSED(module), PyObject *args)
{
    Templates *templates;
    PyObject *data;
    Py_ssize_t start, most, longest;
    unsigned long long days_before;
    if (!PyArg_ParseTuple(args, "O!SnnnK", &TemplatesType, &templates, &data, &start, &most,
                          &longest, &days_before))
        return NULL;
    Text all = slice_of(data, start, PY_SSIZE_T_MAX), rest = all;
    Output commands = {.expected = all.size};
    Py_ssize_t count =
        translate_ouch(templates, &rest, most, (size_t)longest, days_before, &commands);
    if (PyErr_Occurred()) {
        Py_XDECREF(commands.bytes);
        return NULL;
    }
    return Py_BuildValue("nnN", start + (rest.at - all.at), count, finish_output(&commands));
}
