#include "names.h"

enum { FIRST_BUCKETS = 8, WORDS_FREED = 1 << 20 };

uint64_t hash_key[2];

static void put(Shard *shard, Bucket bucket)
{
    uint32_t place = bucket.hash;
    while (shard->buckets[place & shard->mask].entry != NO_ENTRY)
        place++;
    shard->buckets[place & shard->mask] = bucket;
}

static void grow(Shard *shard)
{
    size_t old_size = shard->buckets ? (size_t)shard->mask + 1 : 0;
    size_t size = old_size ? 2 * old_size : FIRST_BUCKETS;
    Bucket *old = shard->buckets;
    shard->buckets = allocated(calloc(size, sizeof(Bucket)));
    shard->mask = (uint32_t)(size - 1);
    for (size_t i = 0; i < old_size; i++)
        if (old[i].entry != NO_ENTRY)
            put(shard, old[i]);
    free(old);
}

static void start(Names *names)
{
    names->shards = allocated(calloc(SHARDS, sizeof(Shard)));
    names->end = FIRST_ENTRY;
}

void names_expect(Names *names, size_t count)
{
    size_t size = FIRST_BUCKETS;
    while (size - size / 4 < count / SHARDS + count / SHARDS / 8)
        size *= 2;
    if (size == FIRST_BUCKETS)
        return;
    start(names);
    for (int i = 0; i < SHARDS; i++)
        names->shards[i] = (Shard){allocated(calloc(size, sizeof(Bucket))), (uint32_t)size - 1, 0};
}

uint32_t names_add(Names *names, Text name, uint64_t hash)
{
    if (names->shards == NULL)
        start(names);
    size_t entry = names->end;
    names->end += words_of_entry(name.size);
    if (names->end > UINT32_MAX)
        Py_FatalError("a session has used 16 GiB of order names in one day");
    RESERVE(names->words, names->room, names->end);
    names->words[entry] = 0;
    uint8_t *at = (uint8_t *)(names->words + entry + 1);
    at = name.size < LONG_NAME ? store_big(at, name.size, 1)
                               : store_big(store_big(at, LONG_NAME, 1), name.size, 4);
    store_bytes(at, name.at, name.size);
    names->count++;

    Shard *shard = &names->shards[hash >> (64 - SHARD_BITS)];
    if (shard->count >= shard->mask - shard->mask / 4)
        grow(shard);
    put(shard, (Bucket){(uint32_t)hash, (uint32_t)entry});
    shard->count++;
    return (uint32_t)entry;
}

bool names_free_some(Names *names)
{
    if (names->shards == NULL)
        return false;
    if (names->room <= WORDS_FREED) {
        names_free(names);
        return true;
    }
    for (int i = 0; i < SHARDS; i++) {
        if (names->shards[i].buckets) {
            free(names->shards[i].buckets);
            names->shards[i].buckets = NULL;
            return true;
        }
    }
    names->room -= WORDS_FREED;
    names->words = allocated(realloc(names->words, names->room * sizeof *names->words));
    return true;
}

void names_free(Names *names)
{
    for (int i = 0; names->shards && i < SHARDS; i++)
        free(names->shards[i].buckets);
    free(names->shards);
    free(names->words);
    *names = (Names){0};
}
