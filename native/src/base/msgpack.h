/* The part of msgpack that commands and events use.
 *
 * A reader never passes its end. It fails on a value of another type and stays failed, so a caller
 * reads all fields and checks once. Writers use the shortest form, as msgspec does: both make the
 * same bytes. The caller of a writer has reserved the room. */
#pragma once

#include "common.h"

typedef struct {
    const uint8_t *at, *end;
    bool failed;
} Reader;

/* The most bytes of an integer, or of the head of a text or an array. */
enum { LONGEST_HEAD = 9 };

enum { NIL = 0xc0 };

static inline Reader reader_of(Text text)
{
    return (Reader){text.at, text.at + text.size, false};
}

static inline uint64_t fail(Reader *reader)
{
    reader->failed = true;
    reader->at = reader->end;
    return 0;
}

static inline uint64_t read_big(Reader *reader, int size)
{
    if (unlikely(reader->end - reader->at < size))
        return fail(reader);
    reader->at += size;
    return load_big(reader->at - size, size);
}

static inline __attribute__((always_inline)) uint64_t read_unsigned(Reader *reader)
{
    uint64_t type = read_big(reader, 1);
    if (type < 0x80)
        return type;
    switch (type) {
    case 0xcc: return read_big(reader, 1);
    case 0xcd: return read_big(reader, 2);
    case 0xce: return read_big(reader, 4);
    case 0xcf: return read_big(reader, 8);
    default: return fail(reader);
    }
}

static inline bool starts_negative(uint8_t type)
{
    return type >= 0xe0 || (type >= 0xd0 && type <= 0xd3);
}

static inline bool starts_str(uint8_t type)
{
    return (type & 0xe0) == 0xa0 || (type >= 0xd9 && type <= 0xdb);
}

static inline bool starts_array(uint8_t type)
{
    return (type & 0xf0) == 0x90 || type == 0xdc || type == 0xdd;
}

/* The first byte of the next value, without passing it; 0 at the end. */
static inline uint8_t next_type(const Reader *reader)
{
    return reader->at < reader->end ? *reader->at : 0;
}

/* The amount of a number below 0. */
static inline uint64_t read_negative(Reader *reader)
{
    uint64_t type = read_big(reader, 1);
    if (!starts_negative((uint8_t)type))
        return fail(reader);
    int size = type >= 0xe0 ? 1 : 1 << (type & 3);
    uint64_t bits = type >= 0xe0 ? type : read_big(reader, size), sign = 1ull << (8 * size - 1);
    return bits & sign ? 2 * sign - bits : fail(reader);
}

/* Pass over a nil, if that is the next value. */
static inline bool read_nil(Reader *reader)
{
    bool is_nil = reader->at < reader->end && *reader->at == NIL;
    reader->at += is_nil;
    return is_nil;
}

/* Returns the number of items. */
static inline size_t read_array(Reader *reader)
{
    uint64_t type = read_big(reader, 1);
    if ((type & 0xf0) == 0x90)
        return type & 0x0f;
    return type == 0xdc ? read_big(reader, 2) : type == 0xdd ? read_big(reader, 4) : fail(reader);
}

static inline Text read_content(Reader *reader, size_t size)
{
    if (unlikely((size_t)(reader->end - reader->at) < size))
        size = fail(reader);
    reader->at += size;
    return (Text){reader->at - size, size};
}

static inline Text read_str(Reader *reader)
{
    uint64_t type = read_big(reader, 1);
    size_t size = (type & 0xe0) == 0xa0 ? type & 0x1f
                  : type == 0xd9        ? read_big(reader, 1)
                  : type == 0xda        ? read_big(reader, 2)
                  : type == 0xdb        ? read_big(reader, 4)
                                        : fail(reader);
    return read_content(reader, size);
}

static inline Text read_bin(Reader *reader)
{
    uint64_t type = read_big(reader, 1);
    size_t size = type == 0xc4   ? read_big(reader, 1)
                  : type == 0xc5 ? read_big(reader, 2)
                  : type == 0xc6 ? read_big(reader, 4)
                                 : fail(reader);
    return read_content(reader, size);
}

/* The size of a number, a flag or a short text by its first byte; 0 for any other value. */
static inline size_t size_of_simple(uint8_t type)
{
    // clang-format off
    static const uint8_t sizes[256] = {
        [0x00 ... 0x7f] = 1,
        [0xa0] = 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16,
        17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32,
        [NIL] = 1, [0xc2] = 1, 1, [0xca] = 5, 9, [0xcc] = 2, 3, 5, 9, [0xd0] = 2, 3, 5, 9,
        [0xe0 ... 0xff] = 1,
    };
    // clang-format on
    return sizes[type];
}

/* Pass over such values, `count` at most, and return how many of `count` are left. */
static inline uint64_t skip_simple_values(Reader *reader, uint64_t count)
{
    const uint8_t *at = reader->at, *end = reader->end;
    for (; count > 0 && at < end; count--) {
        if (*at < 0x80) { /* the next value need not wait for the table */
            at++;
            continue;
        }
        size_t size = size_of_simple(*at);
        if (unlikely(size == 0 || size > (size_t)(end - at)))
            break;
        at += size;
    }
    reader->at = at;
    return count;
}

/* Pass over `count` values of any type but an extension. No recursion, however deep they are. */
static inline void skip_values(Reader *reader, uint64_t count)
{
    while (!reader->failed && (count = skip_simple_values(reader, count)) > 0) {
        uint64_t type = read_big(reader, 1);
        count--;
        if ((type & 0xf0) == 0x90)
            count += type & 0x0f;
        else if (type == 0xdc)
            count += read_big(reader, 2);
        else if ((type & 0xf0) == 0x80)
            count += 2 * (type & 0x0f);
        else if (type >= 0xc4 && type <= 0xc6)
            read_content(reader, read_big(reader, 1 << (type - 0xc4)));
        else if (type >= 0xd9 && type <= 0xdb)
            read_content(reader, read_big(reader, 1 << (type - 0xd9)));
        else if (type >= 0xdd && type <= 0xdf)
            count += read_big(reader, type & 1 ? 4 : 2) << (type >= 0xde);
        else
            fail(reader);
    }
}

static inline uint8_t *write_typed(uint8_t *at, uint8_t type, uint64_t value, int size)
{
    *at = type;
    return store_big(at + 1, value, size);
}

static inline uint8_t *write_unsigned(uint8_t *at, uint64_t value)
{
    if (value < 0x80)
        return store_big(at, value, 1);
    if (value <= UINT8_MAX)
        return write_typed(at, 0xcc, value, 1);
    if (value <= UINT16_MAX)
        return write_typed(at, 0xcd, value, 2);
    return value <= UINT32_MAX ? write_typed(at, 0xce, value, 4) : write_typed(at, 0xcf, value, 8);
}

/* The amount is above 0 and below 2**63. */
static inline uint8_t *write_negative(uint8_t *at, uint64_t amount)
{
    if (amount <= 32)
        return store_big(at, -amount, 1);
    if (amount <= 1 << 7)
        return write_typed(at, 0xd0, -amount, 1);
    if (amount <= 1 << 15)
        return write_typed(at, 0xd1, -amount, 2);
    return amount <= 1u << 31 ? write_typed(at, 0xd2, -amount, 4)
                              : write_typed(at, 0xd3, -amount, 8);
}

static inline uint8_t *write_signed(uint8_t *at, int64_t value)
{
    return value < 0 ? write_negative(at, -(uint64_t)value) : write_unsigned(at, (uint64_t)value);
}

static inline uint8_t *write_array(uint8_t *at, size_t count)
{
    if (count < 16)
        return store_big(at, 0x90 | count, 1);
    return count <= UINT16_MAX ? write_typed(at, 0xdc, count, 2) : write_typed(at, 0xdd, count, 4);
}

static inline uint8_t *write_content(uint8_t *at, uint8_t shortest_type, Text text)
{
    if (text.size <= UINT8_MAX)
        at = write_typed(at, shortest_type, text.size, 1);
    else if (text.size <= UINT16_MAX)
        at = write_typed(at, shortest_type + 1, text.size, 2);
    else
        at = write_typed(at, shortest_type + 2, text.size, 4);
    return store_bytes(at, text.at, text.size);
}

static inline uint8_t *write_str(uint8_t *at, Text text)
{
    if (text.size >= 32)
        return write_content(at, 0xd9, text);
    return store_bytes(store_big(at, 0xa0 | text.size, 1), text.at, text.size);
}

static inline uint8_t *write_bin(uint8_t *at, Text text)
{
    return write_content(at, 0xc4, text);
}
