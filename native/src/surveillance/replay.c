/* The recent past of a book, for the picture in an alert: Book._replayed in books.py is the
 * reference. All bytes are those of Python arrays "q". */
#include "base/output.h"
#include "surveillance.h"

typedef struct {
    int64_t event_seq, time_ns, key, shares;
} Change;

typedef struct {
    int64_t key, shares;
} Shown;

/* The keys ascend, so the best price is last. */
typedef struct {
    Shown *levels;
    size_t count, room;
} BookSide;

/* Book._add. False for a change that is left to Python. */
static bool add_shares(BookSide *book, int64_t key, wide shares)
{
    BookSide *side = &book[key > 0];
    if (shares == 0 || key == INT64_MIN)
        return false;
    size_t low = 0;
    for (size_t high = side->count; low < high;) {
        size_t middle = (low + high) / 2;
        if (side->levels[middle].key < key)
            low = middle + 1;
        else
            high = middle;
    }
    RESERVE(side->levels, side->room, side->count + 1);
    Shown *level = &side->levels[low];
    if (low < side->count && level->key == key)
        shares += level->shares;
    else
        memmove(level + 1, level, (side->count++ - low) * sizeof *level);
    *level = (Shown){key, (int64_t)shares};
    if (shares == 0)
        memmove(level, level + 1, (--side->count - low) * sizeof *level);
    return shares == (int64_t)shares;
}

static int64_t best_of(const BookSide *side)
{
    return side->count ? Py_ABS(side->levels[side->count - 1].key) : 0;
}

/* Book._best_levels */
static void add_levels(Output *output, const BookSide *book, size_t most)
{
    for (const BookSide *side = book; side < book + 2; side++)
        for (size_t i = side->count - Py_MIN(most, side->count); i < side->count; i++)
            add_output(output, (Text){(const uint8_t *)&side->levels[i], sizeof(Shown)});
}

static void add_point(Output *output, int64_t time_ns, int64_t one, int64_t other)
{
    const int64_t point[] = {time_ns, one, other};
    add_output(output, (Text){(const uint8_t *)point, sizeof point});
}

static Change change_at(Text journal, size_t place)
{
    Change change;
    memcpy(&change, journal.at + place * sizeof change, sizeof change);
    return change;
}

/* Book._without */
static bool build_past(BookSide *book, Text levels, Text journal)
{
    bool fits = true;
    for (size_t i = 0; fits && i < levels.size / sizeof(Shown); i++) {
        Shown level;
        memcpy(&level, levels.at + i * sizeof level, sizeof level);
        fits = add_shares(book, level.key, level.shares);
    }
    for (size_t i = journal.size / sizeof(Change); fits && i-- > 0;) {
        Change change = change_at(journal, i);
        fits = change.event_seq <= 0 || add_shares(book, change.key, -(wide)change.shares);
    }
    return fits;
}

PyObject *replay_book(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *levels, *entries;
    long long first_seq, start_ns, last_ns;
    unsigned int most;
    if (!PyArg_ParseTuple(args, "SSLLLI", &levels, &entries, &first_seq, &start_ns, &last_ns,
                          &most))
        return NULL;
    Text journal = text_of_bytes(entries);
    BookSide book[2] = {0};
    Output before = {0}, after = {0}, quotes = {0}, trades = {0};
    bool fits = build_past(book, text_of_bytes(levels), journal), has_before = false;
    int64_t bid = best_of(&book[true]), ask = best_of(&book[false]);
    add_point(&quotes, start_ns, bid, ask);
    for (size_t i = 0; fits && i < journal.size / sizeof(Change); i++) {
        Change change = change_at(journal, i);
        if (!has_before && (has_before = Py_ABS((wide)change.event_seq) >= first_seq))
            add_levels(&before, book, most);
        if (change.time_ns > last_ns)
            break;
        if (change.event_seq < 0)
            add_point(&trades, change.time_ns, change.key, change.shares);
        else
            fits = add_shares(book, change.key, change.shares);
        if (bid != best_of(&book[true]) || ask != best_of(&book[false])) {
            bid = best_of(&book[true]);
            ask = best_of(&book[false]);
            add_point(&quotes, change.time_ns, bid, ask);
        }
    }
    if (!has_before)
        add_levels(&before, book, most);
    add_levels(&after, book, most);
    free(book[false].levels);
    free(book[true].levels);
    PyObject *result =
        allocated(Py_BuildValue("NNNN", finish_output(&before), finish_output(&after),
                                finish_output(&quotes), finish_output(&trades)));
    if (!fits)
        Py_SETREF(result, Py_NewRef(Py_None));
    return result;
}
