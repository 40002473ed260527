/* The hashes of the Merkle tree over the events. posttrade/audit/leaves.py and merkle.py are the
 * reference.
 *
 * The messages have one to three blocks, for which a call of hashlib costs several times as much
 * as the hash. So SHA-256 (FIPS 180-4) is computed here, with the SHA instructions of x86-64.
 * Without them each function returns None. */
#include "codecs.h"

#if defined(__x86_64__)
#include <cpuid.h>
#include <immintrin.h>

#define WITH_SHA __attribute__((target("sha,ssse3")))

enum { HASH_SIZE = 32, BLOCK_SIZE = 64, MOST_PADDING = 72, SALT_SIZE = 16, NUMBER_SIZE = 8 };
enum { LEAF = 0, NODE = 1, TILE_WIDTH = 256 };

static const uint32_t FIRST_STATE[8] = {0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a,
                                        0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19};
static const uint32_t ROUND_CONSTANTS[64] = {
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
};

static bool has_instructions(void)
{
    static int has = -1; /* cpuid takes microseconds in a virtual machine */
    unsigned a, b, c, d;
    if (has < 0)
        has = __get_cpuid_count(7, 0, &a, &b, &c, &d) && (b & bit_SHA);
    return has;
}

/* The message has room for MOST_PADDING further bytes. The result may overlap it. */
WITH_SHA static void sha256(uint8_t *message, size_t size, uint8_t *result)
{
    size_t padded = (size + MOST_PADDING) / BLOCK_SIZE * BLOCK_SIZE;
    memset(message + size, 0, padded - size);
    message[size] = 0x80;
    store_big(message + padded - NUMBER_SIZE, 8 * (uint64_t)size, NUMBER_SIZE);

    const int *first = (const int *)FIRST_STATE;
    const __m128i big_endian = _mm_set_epi8(12, 13, 14, 15, 8, 9, 10, 11, 4, 5, 6, 7, 0, 1, 2, 3);
    __m128i abef = _mm_set_epi32(first[0], first[1], first[4], first[5]);
    __m128i cdgh = _mm_set_epi32(first[2], first[3], first[6], first[7]);
    for (const uint8_t *block = message; block < message + padded; block += BLOCK_SIZE) {
        __m128i words[4], abef_before = abef, cdgh_before = cdgh;
#pragma GCC unroll 16
        for (int i = 0; i < 16; i++) { /* four rounds each */
            __m128i next;
            if (i < 4) {
                next = _mm_shuffle_epi8(_mm_loadu_si128((const __m128i *)block + i), big_endian);
            } else {
                __m128i last = words[(i + 3) % 4];
                next = _mm_sha256msg1_epu32(words[i % 4], words[(i + 1) % 4]);
                next = _mm_add_epi32(next, _mm_alignr_epi8(last, words[(i + 2) % 4], 4));
                next = _mm_sha256msg2_epu32(next, last);
            }
            words[i % 4] = next;
            next = _mm_add_epi32(next, _mm_loadu_si128((const __m128i *)ROUND_CONSTANTS + i));
            cdgh = _mm_sha256rnds2_epu32(cdgh, abef, next);
            abef = _mm_sha256rnds2_epu32(abef, cdgh, _mm_shuffle_epi32(next, 0x0e));
        }
        abef = _mm_add_epi32(abef, abef_before);
        cdgh = _mm_add_epi32(cdgh, cdgh_before);
    }
    const __m128i reversed = _mm_set_epi8(0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15);
    __m128i abcd = _mm_unpackhi_epi64(cdgh, abef), efgh = _mm_unpacklo_epi64(cdgh, abef);
    _mm_storeu_si128((__m128i *)result, _mm_shuffle_epi8(abcd, reversed));
    _mm_storeu_si128((__m128i *)result + 1, _mm_shuffle_epi8(efgh, reversed));
}

static bool is_blank(Text event, Text blank_kinds)
{
    Reader reader = reader_of(event);
    read_array(&reader);
    uint64_t kind = read_unsigned(&reader);
    return kind < blank_kinds.size && blank_kinds.at[kind];
}

PyObject *leaf_hashes(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *key, *packed, *blank_kinds;
    unsigned long long number, time_ns;
    if (!PyArg_ParseTuple(args, "SKKSS", &key, &number, &time_ns, &packed, &blank_kinds))
        return NULL;
    Text all = text_of_bytes(packed);
    Reader reader = reader_of(all);
    size_t count = read_array(&reader);
    if (!has_instructions() || PyBytes_GET_SIZE(key) != HASH_SIZE || count > all.size)
        Py_RETURN_NONE;
    PyObject *hashes = allocated(PyBytes_FromStringAndSize(NULL, (Py_ssize_t)count * HASH_SIZE));
    uint8_t *leaf = allocated(malloc(1 + HASH_SIZE + NUMBER_SIZE + all.size + MOST_PADDING));
    uint8_t *results = (uint8_t *)PyBytes_AS_STRING(hashes);
    /* The salts come first: hashes that do not wait for each other overlap in the processor. */
    for (size_t i = 0; i < count; i++) {
        store_big(store_bytes(leaf, PyBytes_AS_STRING(key), HASH_SIZE), number + i, NUMBER_SIZE);
        sha256(leaf, HASH_SIZE + NUMBER_SIZE, results + i * HASH_SIZE);
    }
    for (size_t i = 0; i < count && !reader.failed; i++) {
        const uint8_t *start = reader.at;
        skip_values(&reader, 1);
        Text event = {start, (size_t)(reader.at - start)};
        uint8_t *at = store_bytes(store_big(leaf, LEAF, 1), results + i * HASH_SIZE, SALT_SIZE);
        at = store_big(at, number + i, NUMBER_SIZE);
        if (!is_blank(event, text_of_bytes(blank_kinds)))
            at = store_bytes(store_big(at, time_ns, NUMBER_SIZE), event.at, event.size);
        sha256(leaf, (size_t)(at - leaf), results + i * HASH_SIZE);
    }
    free(leaf);
    if (reader.failed || reader.at != reader.end)
        Py_SETREF(hashes, Py_NewRef(Py_None));
    return hashes;
}

PyObject *tile_root(PyObject *Py_UNUSED(module), PyObject *tile)
{
    uint8_t hashes[TILE_WIDTH * HASH_SIZE], pair[1 + 2 * HASH_SIZE + MOST_PADDING];
    if (!has_instructions() || !PyBytes_Check(tile) || PyBytes_GET_SIZE(tile) != sizeof hashes)
        Py_RETURN_NONE;
    memcpy(hashes, PyBytes_AS_STRING(tile), sizeof hashes);
    pair[0] = NODE;
    for (size_t width = TILE_WIDTH / 2; width > 0; width /= 2) {
        for (size_t i = 0; i < width; i++) {
            memcpy(pair + 1, hashes + 2 * i * HASH_SIZE, 2 * HASH_SIZE);
            sha256(pair, 1 + 2 * HASH_SIZE, hashes + i * HASH_SIZE);
        }
    }
    return new_bytes(hashes, hashes + HASH_SIZE);
}

#else

PyObject *leaf_hashes(PyObject *Py_UNUSED(module), PyObject *Py_UNUSED(args))
{
    Py_RETURN_NONE;
}

PyObject *tile_root(PyObject *Py_UNUSED(module), PyObject *Py_UNUSED(tile))
{
    Py_RETURN_NONE;
}

#endif
