/* Translations that Python has made once and the core repeats (gateway/templates.py).
 *
 * A message consists of variables, such as its ClOrdID and its price, and of everything else, which
 * forms its key. Messages with the same key have the same translation, except for the places where
 * the variables appear. Python sees the first message of each key and returns a template with these
 * places. So the core knows how to read and write values, and no rule about their meaning. */
#pragma once

#include "base/names.h"
#include "base/output.h"

enum { SLOTS_OF_MESSAGE = 64, LONGEST_KEY = 768 };

/* If it has both, the number follows from the text. */
typedef struct {
    Text text;
    uint64_t number;
} Value;

/* A message that has been taken apart. */
typedef struct {
    Text bytes;
    uint64_t variables; /* a bit for each slot of `values` that is in use */
    Value values[SLOTS_OF_MESSAGE];
    size_t key_size; /* above LONGEST_KEY: the key does not fit, and Python gets the message */
    uint8_t key[LONGEST_KEY];
} Message;

/* gateway.templates.Form */
enum {
    AS_NOTHING = '.',
    AS_PACKED_NUMBER = 'N',
    AS_PACKED_NEGATIVE = 'M',
    AS_PACKED_STR = 'S',
    AS_PACKED_BIN = 'B',
    AS_TEXT = 't',
    AS_NUMBER = 'n',
    AS_PRICE = 'p',
    AS_AVERAGE_PRICE = 'a',
    AS_TIMESTAMP = 'm',
    AS_CANCELED_QTY = 'c',
    AS_LOW_PRICE = 'l',
    AS_HIGH_PRICE = 'h',
};

/* So many bytes can be read from the start of any constant. */
enum { SHORT_CONSTANT = 32 };

/* Constant bytes, and then a variable in some form. */
typedef struct {
    Text constant;
    uint8_t form, slot;
} Step;

typedef struct {
    uint64_t fixed; /* if not 0, there are no steps: these variables belong to the key */
    uint32_t place; /* in its Templates */
    size_t step_count;
    Step steps[];
} Template;

typedef struct {
    PyObject_HEAD
    PyObject *learn;
    size_t capacity;
    size_t misses;  /* unknown keys since the capacity was reached */
    Names keys;     /* the target of a key is a place in `all` */
    Template **all; /* NULL: Python translates these messages */
    size_t all_room;
} Templates;

extern PyTypeObject TemplatesType;

static inline void begin_message(Message *message, Text bytes)
{
    message->bytes = bytes;
    message->variables = message->key[0] = 0; /* a key with fixed variables starts with 1 */
    message->key_size = 1;
}

static inline void add_to_key(Message *message, Text text)
{
    if (message->key_size + text.size <= LONGEST_KEY)
        store_bytes(message->key + message->key_size, text.at, text.size);
    message->key_size += text.size;
}

static inline void add_byte_to_key(Message *message, uint8_t byte)
{
    if (message->key_size < LONGEST_KEY)
        message->key[message->key_size] = byte;
    message->key_size++;
}

static inline void set_variable(Message *message, size_t slot, Text text, uint64_t number)
{
    message->values[slot] = (Value){text, number};
    message->variables |= (uint64_t)1 << slot;
}

static inline bool has_variable(const Message *message, size_t slot)
{
    return message->variables >> slot & 1;
}

/* The template of a message, valid until the next call. NULL leaves the message to Python; an
 * exception is set if `learn` has failed. */
const Template *find_template(Templates *templates, Message *message);

/* Append the command of a message, as msgpack. */
void write_command(Output *output, const Template *template, const Message *message);
