/* The layout of OUCH 5.0 orders and of their SoupBinTCP packets (protocols/ouch50.py). */
#pragma once

#include "base/msgpack.h"

enum { PACKET_HEAD = 3, OUCH_SYMBOL_SIZE = 8, CL_ORD_ID_SIZE = 14, APPENDAGE_HEAD = 2 };
enum { MARKET_PRICE = 2000000000 };

/* The codes with which a tail starts. Its ClOrdID and its appendage follow
 * (protocols/ouch50_tails.py). */
enum { ENTER_CODES = 5, REPLACE_CODES = 3 };

/* A longer message has an element twice, or one that does not exist. */
enum { LONGEST_MESSAGE = 255 };

/* protocols.ouch50_appendage.Tag */
enum { SECONDARY_ORD_REF_NUM = 1, MIN_QTY = 3, MAX_FLOOR = 5, DISPLAY_QTY = 22, USER_REF_IDX = 28 };

/* An element of an appendage. `whole` includes its length and its tag. */
typedef struct {
    uint8_t tag;
    Text value, whole;
} Element;

/* A reader of the elements of an appendage. It has failed if the length is wrong. */
static inline Reader elements_of(Text appendage)
{
    Reader reader = reader_of(appendage);
    if (read_big(&reader, APPENDAGE_HEAD) + APPENDAGE_HEAD != appendage.size)
        fail(&reader);
    return reader;
}

/* False at the end, and if the reader fails. */
static inline bool read_element(Reader *reader, Element *element)
{
    if (reader->at == reader->end)
        return false;
    const uint8_t *start = reader->at;
    Text content = read_content(reader, read_big(reader, 1));
    if (content.size == 0)
        return fail(reader);
    *element =
        (Element){content.at[0], {content.at + 1, content.size - 1}, {start, content.size + 1}};
    return true;
}

static inline Text without_blanks(Text text)
{
    while (text.size > 0 && text.at[text.size - 1] == ' ')
        text.size--;
    return text;
}
