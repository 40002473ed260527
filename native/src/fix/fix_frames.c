#include "fix_frames.h"

#include "gateway/gateways.h"

enum { LONGEST_VERSION = 10, LONGEST_BODY_LENGTH = 7 };

/* protocols.fix.check_sum. Each of 16 lanes adds its bytes modulo 256. */
static uint8_t check_sum(Text text)
{
    uint8_t __attribute__((vector_size(16))) lanes = {0}, next;
    size_t odd = text.size % sizeof lanes;
    if (text.size >= sizeof lanes) { /* the first bytes, so that whole rounds are left */
        static const uint8_t mask[32] = {[0 ... 15] = 0xff};
        memcpy(&lanes, mask + sizeof lanes - odd, sizeof lanes);
        memcpy(&next, text.at, sizeof next);
        lanes &= next;
        text = text_behind(text, odd);
    }
    for (; text.size >= sizeof lanes; text.at += sizeof lanes, text.size -= sizeof lanes) {
        memcpy(&next, text.at, sizeof next);
        lanes += next;
    }
    uint8_t sum = 0;
    for (size_t i = 0; i < sizeof lanes; i++)
        sum += lanes[i];
    for (size_t i = 0; i < text.size; i++)
        sum += text.at[i];
    return sum;
}

static uint8_t *write_check_sum(uint8_t *at, uint8_t sum)
{
    uint8_t trailer[] = {'1', '0', '=', '0' + sum / 100, '0' + sum / 10 % 10, '0' + sum % 10, SOH};
    return store_bytes(at, trailer, TRAILER_SIZE);
}

uint8_t *write_trailer(uint8_t *at, const uint8_t *start)
{
    return write_check_sum(at, check_sum(text_between(start, at)));
}

static bool continues_with(const uint8_t *at, const uint8_t *end, const char *expected)
{
    return (size_t)(end - at) >= strlen(expected) && memcmp(at, expected, strlen(expected)) == 0;
}

/* protocols.fix._HEAD and _size_of */
size_t frame_size(Text data)
{
    const uint8_t *at = data.at, *end = at + data.size;
    if (!continues_with(at, end, "8=FIX"))
        return 0;
    const uint8_t *version = at += strlen("8=FIX");
    while (at < end && *at != SOH && at - version < LONGEST_VERSION)
        at++;
    if (!continues_with(at, end, "\0019="))
        return 0;
    const uint8_t *digits = at += strlen("\0019=");
    size_t body_length = 0;
    while (at < end && is_digit(*at) && at - digits < LONGEST_BODY_LENGTH)
        body_length = 10 * body_length + (size_t)(*at++ - '0');
    if (at == digits || !continues_with(at, end, "\00135="))
        return 0;
    size_t size = (size_t)(at + 1 - data.at) + body_length + TRAILER_SIZE;
    return size <= data.size && data.at[size - 1] == SOH ? size : 0;
}

/* The end of protocols.fix.FixDecoder._frame_at */
static bool has_right_trailer(Text frame)
{
    uint8_t expected[1 + TRAILER_SIZE] = {SOH};
    write_check_sum(expected + 1, check_sum((Text){frame.at, frame.size - TRAILER_SIZE}));
    return memcmp(frame.at + frame.size - sizeof expected, expected, sizeof expected) == 0;
}

Py_ssize_t skip_frames(Text *data, Py_ssize_t longest)
{
    for (Py_ssize_t count = 0;; count++) {
        Text frame = {data->at, frame_size(*data)};
        if (frame.size == 0 || (Py_ssize_t)frame.size > longest || !has_right_trailer(frame))
            return count;
        *data = text_behind(*data, frame.size);
    }
}

PyObject *fix_frames(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *data;
    Py_ssize_t start, longest;
    if (!PyArg_ParseTuple(args, "Snn", &data, &start, &longest))
        return NULL;
    Text all = slice_of(data, start, PY_SSIZE_T_MAX), rest = all;
    Py_ssize_t count = skip_frames(&rest, longest);
    return Py_BuildValue("nn", start + (rest.at - all.at), count);
}
