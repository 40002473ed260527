/* A set of texts in the order of first use, each with a 32-bit target. Nothing is ever removed.
 *
 * Entries stand one behind the other in `words`: the target, the size, the text. The number of an
 * entry is the place of its first word. The index is divided into shards, which grow to a few
 * thousand names and then split, so no name has to wait while ten million others are moved. */
#pragma once

#include "common.h"

enum { NO_ENTRY = 0, FIRST_ENTRY = 1, SHARD_BITS = 6, SHARDS = 1 << SHARD_BITS };

/* A search for a new name seldom passes more buckets. */
enum { PROBES_FETCHED = 7 };

/* A text of this size or more has its size in the following four bytes. */
enum { LONG_NAME = 255 };

typedef struct {
    uint32_t hash, entry;
} Bucket;

typedef struct {
    Bucket *buckets;
    uint16_t mask, count;
    uint8_t splits; /* its names share the first SHARD_BITS + splits bits of their hashes */
} Shard;

/* All zeros is an empty set. */
typedef struct {
    /* By the first SHARD_BITS + splits bits of a hash. A shard that has split less often has
     * several places in a row, of which the first has its `count`. */
    Shard *shards;
    int splits;
    uint32_t *words;
    size_t end, room; /* the entries end at `end`, unless that is 0 */
    size_t count;
} Names;

/* Drawn when the module is loaded, so a client cannot choose names that collide. No result depends
 * on it. */
extern uint64_t hash_key[2];

static inline uint64_t mix(uint64_t one, uint64_t other)
{
    unsigned __int128 product = (unsigned __int128)one * other;
    return (uint64_t)product ^ (uint64_t)(product >> 64);
}

static inline uint64_t name_hash(Text name)
{
    uint64_t hash = mix(hash_key[0] ^ name.size, hash_key[1]), word;
    for (; name.size > 8; name.at += 8, name.size -= 8) {
        memcpy(&word, name.at, 8);
        hash = mix(hash ^ word, hash_key[1]);
    }
    hash = mix(hash ^ short_text(name), hash_key[1]);
    return mix(hash, 0x9e3779b97f4a7c15);
}

static inline uint32_t *target_of(const Names *names, uint32_t entry)
{
    return names->words + entry;
}

static inline Text name_of(const Names *names, uint32_t entry)
{
    const uint8_t *at = (const uint8_t *)(names->words + entry + 1);
    return unlikely(*at == LONG_NAME) ? (Text){at + 5, load_big(at + 1, 4)} : (Text){at + 1, *at};
}

static inline size_t words_of_entry(size_t name_size)
{
    return 1 + (name_size + (name_size < LONG_NAME ? 1 : 5) + 3) / 4;
}

/* The entry behind this one; `names->end` after the last. */
static inline size_t entry_after(const Names *names, size_t entry)
{
    return entry + words_of_entry(name_of(names, (uint32_t)entry).size);
}

/* The bits of a hash that its bucket keeps. The first ones split shards, the last give its place.
 */
static inline uint32_t kept_bits(uint64_t hash)
{
    return (uint32_t)(hash >> (32 - SHARD_BITS));
}

static inline size_t shard_place(const Names *names, uint64_t hash)
{
    return hash >> (64 - SHARD_BITS - names->splits);
}

/* NULL while the shard has no name. */
static inline const Shard *shard_of(const Names *names, uint64_t hash)
{
    const Shard *shard = names->shards ? &names->shards[shard_place(names, hash)] : NULL;
    return shard && shard->buckets ? shard : NULL;
}

static inline uint32_t names_find(const Names *names, Text name, uint64_t hash)
{
    const Shard *shard = shard_of(names, hash);
    if (shard == NULL)
        return NO_ENTRY;
    for (uint32_t place = kept_bits(hash);; place++) {
        Bucket bucket = shard->buckets[place & shard->mask];
        if (bucket.entry == NO_ENTRY ||
            (bucket.hash == kept_bits(hash) && texts_equal(name_of(names, bucket.entry), name)))
            return bucket.entry;
    }
}

/* The entry that a name probably has, without reading the entry: for prefetching. */
static inline uint32_t names_guess(const Names *names, uint64_t hash)
{
    const Shard *shard = shard_of(names, hash);
    if (shard == NULL)
        return NO_ENTRY;
    for (uint32_t place = kept_bits(hash);; place++) {
        Bucket bucket = shard->buckets[place & shard->mask];
        if (bucket.entry == NO_ENTRY || bucket.hash == kept_bits(hash))
            return bucket.entry;
    }
}

static inline void names_prefetch(const Names *names, uint64_t hash)
{
    const Shard *shard = shard_of(names, hash);
    if (shard) {
        prefetch(&shard->buckets[kept_bits(hash) & shard->mask]);
        prefetch(&shard->buckets[(kept_bits(hash) + PROBES_FETCHED) & shard->mask]);
    }
}

/* Give an empty set an index that need not grow for so many names. */
void names_expect(Names *names, size_t count);

/* Add a name that is not in the set, with the target 0. Texts of other entries may move. */
uint32_t names_add(Names *names, Text name, uint64_t hash);

/* Free a few megabytes of a set that is not read any more. False: nothing was left. */
bool names_free_some(Names *names);

void names_free(Names *names);
