#include "names.h"

#ifdef __linux__
#include <sys/mman.h>
#endif

enum { FIRST_BUCKETS = 8, MOST_BUCKETS = 2048, SHARDS_FREED = 64 };
enum { WORDS_MAPPED = 1 << 15, WORDS_FREED = 1 << 20 };

uint64_t hash_key[2];

static void put(Shard *shard, Bucket bucket)
{
    uint32_t place = bucket.hash;
    while (shard->buckets[place & shard->mask].entry != NO_ENTRY)
        place++;
    shard->buckets[place & shard->mask] = bucket;
    shard->count++;
}

static Shard new_shard(size_t size, int splits)
{
    return (Shard){allocated(calloc(size, sizeof(Bucket))), (uint16_t)(size - 1), 0,
                   (uint8_t)splits};
}

/* The number of places that a shard has. */
static size_t width_of(const Names *names, const Shard *shard)
{
    return (size_t)1 << (names->splits - shard->splits);
}

static Shard *first_place_of(const Names *names, uint64_t hash)
{
    size_t place = shard_place(names, hash);
    return &names->shards[place & ~(width_of(names, &names->shards[place]) - 1)];
}

static void double_places(Names *names)
{
    size_t places = (size_t)SHARDS << ++names->splits;
    names->shards = allocated(realloc(names->shards, places * sizeof(Shard)));
    while (places-- > 0)
        names->shards[places] = names->shards[places / 2];
}

/* Replace the shard of a hash by one of twice its size, or by two. */
static void grow(Names *names, uint64_t hash)
{
    Shard old = *first_place_of(names, hash), parts[2];
    size_t size = old.buckets ? (size_t)old.mask + 1 : 0;
    bool splits = size == MOST_BUCKETS;
    if (splits && old.splits == names->splits)
        double_places(names);
    for (int i = 0; i <= splits; i++)
        parts[i] = new_shard(splits ? size : size ? 2 * size : FIRST_BUCKETS, old.splits + splits);
    for (size_t i = 0; i < size; i++)
        if (old.buckets[i].entry != NO_ENTRY)
            put(&parts[splits & (old.buckets[i].hash >> (31 - old.splits))], old.buckets[i]);
    Shard *first = first_place_of(names, hash);
    for (size_t i = 0, width = width_of(names, &old); i < width; i++)
        first[i] = parts[splits && i >= width / 2];
    free(old.buckets);
}

/* Give `words` this room. Linux moves the pages of a mapping, whereas glibc's realloc copies up to
 * 32 MB. A mapping only shrinks to another one, or to nothing. */
static void resize_words(Names *names, size_t room)
{
    uint32_t *old = names->words;
    size_t old_room = names->room, size = room * sizeof *old;
    names->room = room;
#ifdef __linux__
    if (old_room >= WORDS_MAPPED && room == 0) {
        munmap(old, old_room * sizeof *old);
        return;
    }
    if (room >= WORDS_MAPPED) {
        void *pages =
            old_room >= WORDS_MAPPED
                ? mremap(old, old_room * sizeof *old, size, MREMAP_MAYMOVE)
                : mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        names->words = allocated(pages == MAP_FAILED ? NULL : pages);
        if (old && old_room < WORDS_MAPPED) {
            memcpy(pages, old, old_room * sizeof *old);
            free(old);
        }
        return;
    }
#endif
    if (room)
        names->words = allocated(realloc(old, size));
    else if (old_room)
        free(old);
}

static void start(Names *names, int splits)
{
    names->shards = allocated(calloc((size_t)SHARDS << splits, sizeof(Shard)));
    names->splits = splits;
    names->end = FIRST_ENTRY;
}

void names_expect(Names *names, size_t count)
{
    size_t size = FIRST_BUCKETS;
    while (size - size / 4 < count / SHARDS + count / SHARDS / 8)
        size *= 2;
    if (size == FIRST_BUCKETS)
        return;
    int splits = 0;
    for (; size > MOST_BUCKETS; size /= 2)
        splits++;
    start(names, splits);
    for (size_t i = 0; i < (size_t)SHARDS << splits; i++)
        names->shards[i] = new_shard(size, splits);
}

uint32_t names_add(Names *names, Text name, uint64_t hash)
{
    if (names->shards == NULL)
        start(names, 0);
    size_t entry = names->end;
    names->end += words_of_entry(name.size);
    if (names->end > UINT32_MAX)
        Py_FatalError("a session has used 16 GiB of order names in one day");
    if (unlikely(names->end > names->room))
        resize_words(names, names->end + names->end / 2 + 8);
    names->words[entry] = 0;
    uint8_t *at = (uint8_t *)(names->words + entry + 1);
    at = name.size < LONG_NAME ? store_big(at, name.size, 1)
                               : store_big(store_big(at, LONG_NAME, 1), name.size, 4);
    store_bytes(at, name.at, name.size);
    names->count++;

    Shard *shard = first_place_of(names, hash);
    for (; shard->count >= shard->mask - shard->mask / 4; shard = first_place_of(names, hash))
        grow(names, hash);
    put(shard, (Bucket){kept_bits(hash), (uint32_t)entry});
    return (uint32_t)entry;
}

/* Returns whether any were left. */
static bool free_shards(Names *names, size_t most)
{
    size_t freed = 0, places = names->shards ? (size_t)SHARDS << names->splits : 0;
    for (size_t i = 0; i < places && freed < most; i += width_of(names, &names->shards[i])) {
        if (names->shards[i].buckets) {
            free(names->shards[i].buckets);
            names->shards[i].buckets = NULL;
            freed++;
        }
    }
    return freed > 0;
}

bool names_free_some(Names *names)
{
    if (names->shards == NULL)
        return false;
    if (names->room <= WORDS_FREED + WORDS_MAPPED)
        names_free(names);
    else if (!free_shards(names, SHARDS_FREED))
        resize_words(names, names->room - WORDS_FREED);
    return true;
}

void names_free(Names *names)
{
    free_shards(names, SIZE_MAX);
    free(names->shards);
    resize_words(names, 0);
    *names = (Names){0};
}
