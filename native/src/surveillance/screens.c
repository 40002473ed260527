/* Whether a rule needs to be asked. Each screen has the first conditions of its rule, at which
 * nearly all orders and trades end. It may pass more than the rule finds, but never less. Only the
 * rules in Python find anything. */
#include "surveillance.h"

/* ORDERS_MAX, _CLOSE_FRACTION and _DECOY_DISTANCE of false_orders, and arranged._WHOLE_PERCENT */
enum { ORDERS_MAX = 64, CLOSE_FRACTION = 5, DECOY_DISTANCE = 3, WHOLE_PERCENT = 90 };

/* The time of an order's latest removal, which Activity.pulled always has. */
static wide pulled_ns_of(Watch *watch, PyObject *order)
{
    return VALUE(PyTuple_GET_ITEM(AT(order, Placed, pull), 1));
}

/* A party's execution with a quantity above 0, and its newest resting orders as far as a screen
 * has needed them. Each one is a cache miss, and most screens end after a few. */
typedef struct {
    PyObject *instrument, *activity, *fill;
    wide quantity, price, time_ns;
    PyObject *unread; /* an iterator, which the owner releases */
    size_t count;
    PyObject *newest[ORDERS_MAX];
} Scene;

/* Some orders of a party, borrowed. */
typedef struct {
    size_t count;
    PyObject *orders[ORDERS_MAX + PULLED_KEPT];
} Orders;

#define FOR_EACH(order, some)                                                                      \
    for (PyObject *const *at = (some)->orders, *order;                                             \
         at < (some)->orders + (some)->count && (order = *at); at++)

/* False for a fill that only a damaged event makes. */
static bool open_scene(Watch *watch, Scene *scene, PyObject *instrument, PyObject *activity,
                       PyObject *fill)
{
    scene->instrument = instrument;
    scene->activity = activity;
    scene->fill = fill;
    scene->unread = NULL;
    scene->count = 0;
    scene->time_ns = GET(fill, Fill, time_ns);
    scene->quantity = GET(fill, Fill, quantity);
    if (scene->quantity <= 0)
        return false;
    scene->price = floor_divide(GET(fill, Fill, value), (int64_t)scene->quantity);
    return scene->price >= 0 && scene->price <= UINT32_MAX;
}

/* The resting order that has `place` newer ones, or NULL. `place` counts up from 0. */
static PyObject *newest_at(Scene *scene, size_t place)
{
    if (place < scene->count)
        return scene->newest[place];
    PyObject *resting = AT(scene->activity, Activity, resting);
    if (place == ORDERS_MAX || place == (size_t)PyDict_GET_SIZE(resting))
        return NULL;
    if (scene->unread == NULL) {
        PyObject *orders = allocated(PyObject_CallMethodNoArgs(resting, learned.values));
        scene->unread = allocated(PyObject_CallOneArg((PyObject *)&PyReversed_Type, orders));
        Py_DECREF(orders);
    }
    PyObject *order = scene->newest[scene->count++] = allocated(PyIter_Next(scene->unread));
    Py_DECREF(order);
    return order;
}

/* Add false_orders._resting, but stop when the sizes of the added orders exceed `most`. */
static void add_resting(Watch *watch, Scene *scene, bool is_buy, wide most, Orders *some)
{
    PyObject *order;
    for (size_t i = 0; most >= 0 && (order = newest_at(scene, i)); i++) {
        if (FLAG(order, Placed, is_buy) == is_buy && GET(order, Placed, shown)) {
            some->orders[some->count++] = order;
            most -= GET(order, Placed, size);
        }
    }
}

/* false_orders._just_pulled, for the last `age_ms` before the fill. */
static void find_pulled(Watch *watch, const Scene *scene, bool is_buy, wide age_ms, Orders *some)
{
    PyObject *pulled = AT(scene->activity, Activity, pulled);
    some->count = 0;
    for (Py_ssize_t i = PyList_GET_SIZE(pulled) - 1; i >= 0 && some->count < PULLED_KEPT; i--) {
        PyObject *order = PyList_GET_ITEM(pulled, i);
        if (pulled_ns_of(watch, order) < scene->time_ns - age_ms * MILLISECOND_NS)
            break;
        if (FLAG(order, Placed, is_buy) == is_buy)
            some->orders[some->count++] = order;
    }
}

static wide size_of(Watch *watch, const Orders *some)
{
    wide size = 0;
    FOR_EACH (order, some)
        size += GET(order, Placed, size);
    return size;
}

static wide distance_of(Watch *watch, const Scene *scene, PyObject *order)
{
    wide above = GET(order, Placed, price) - scene->price;
    return Py_ABS(above);
}

/* The condition of false_orders._near. */
static bool is_near(Watch *watch, const Scene *scene, PyObject *order, wide reach)
{
    return FLAG(order, Placed, improves) || distance_of(watch, scene, order) <= reach;
}

static void keep_near(Watch *watch, const Scene *scene, wide reach, Orders *some)
{
    size_t kept = 0;
    FOR_EACH (order, some)
        if (is_near(watch, scene, order, reach))
            some->orders[kept++] = order;
    some->count = kept;
}

/* false_orders._reach, with a fraction of `near_bps`. */
static wide reach_of(Watch *watch, const Scene *scene, int fraction)
{
    wide ticks = GET(scene->instrument, Instrument, tick_size) *
                 RULE(layering, Layering, near_tick_count);
    wide share = floor_divide(scene->price * RULE(layering, Layering, near_bps),
                              BASIS_POINTS * fraction);
    return Py_MAX(share, ticks);
}

/* Whether the party's orders within reach on the side that trades show more than `most` shares. */
static bool quotes_more(Watch *watch, Scene *scene, wide reach, wide most)
{
    bool is_buy = FLAG(scene->fill, Fill, is_buy);
    PyObject *order;
    for (size_t i = 0; most >= 0 && (order = newest_at(scene, i)); i++)
        if (FLAG(order, Placed, is_buy) == is_buy && is_near(watch, scene, order, reach))
            most -= GET(order, Placed, shown);
    return most < 0;
}

/* false_orders._is_routine. Any smaller size is routine too. */
static bool is_routine(Watch *watch, const Scene *scene, wide size)
{
    wide day_ns = Py_MAX(scene->time_ns - GET(scene->instrument, Instrument, day_start_ns),
                         RULE(layering, Layering, window_s) * SECOND_NS);
    PyObject *canceled = AT(scene->activity, Activity, canceled);
    wide shares = VALUE(*of_side(canceled, FLAG(scene->fill, Fill, is_buy)));
    return size == (int64_t)size &&
           size * day_ns < shares * RULE(layering, Layering, routine_s) * SECOND_NS;
}

/* Whether so many loud shares can outweigh the fill and the party's orders within reach. */
static bool may_be_one_sided(Watch *watch, Scene *scene, wide loud, wide reach)
{
    wide imbalance = RULE(layering, Layering, imbalance);
    if (loud < imbalance * scene->quantity || is_routine(watch, scene, loud))
        return false;
    return imbalance <= 0 ||
           !quotes_more(watch, scene, reach, loud / imbalance - scene->quantity);
}

/* false_orders.cases_of, with _offsetting and the first condition of _case_of. */
static bool may_open_case(Watch *watch, Scene *scene)
{
    bool is_buy = !FLAG(scene->fill, Fill, is_buy);
    Orders near;
    near.count = 0;
    if (FLAG(scene->fill, Fill, is_taker))
        find_pulled(watch, scene, is_buy, RULE(layering, Layering, before_ms), &near);
    wide shown = VALUE(*of_side(AT(scene->activity, Activity, shown), is_buy));
    wide close = reach_of(watch, scene, CLOSE_FRACTION), reach = reach_of(watch, scene, 1);
    if (!may_be_one_sided(watch, scene, shown + size_of(watch, &near), close))
        return false;
    add_resting(watch, scene, is_buy, INT64_MAX, &near);
    keep_near(watch, scene, reach, &near);
    wide oldest_s = Py_MAX(RULE(layering, Layering, window_s), RULE(layering, Layering, slow_s));
    wide size = 0, distance = 0, loud = 0;
    FOR_EACH (order, &near) {
        wide shares = GET(order, Placed, size);
        if (shares < 0 || shares > UINT32_MAX)
            return true;
        size += shares;
        distance += shares * distance_of(watch, scene, order);
        loud += GET(order, Placed, time_ns) >= scene->time_ns - oldest_s * SECOND_NS ? shares : 0;
    }
    if (size)
        reach = Py_MIN(reach, Py_MAX(close, DECOY_DISTANCE * distance / size));
    return may_be_one_sided(watch, scene, loud, reach);
}

/* Whether false_orders._has_joined may hold for one of the orders. */
static bool may_have_joined(Watch *watch, PyObject *joiner, const Orders *some, bool must_improve)
{
    FOR_EACH (order, some) {
        wide above = GET(joiner, Placed, price) - GET(order, Placed, price);
        if ((!must_improve || FLAG(order, Placed, improves)) && !GET(order, Placed, executed) &&
            (FLAG(order, Placed, is_buy) ? above >= 0 : above <= 0) &&
            GET(order, Placed, event_seq) < GET(joiner, Placed, event_seq))
            return true;
    }
    return false;
}

/* false_orders.bait_of */
static bool may_be_small_bait(Watch *watch, Scene *scene, PyObject *joiner)
{
    bool is_buy = FLAG(joiner, Placed, is_buy);
    wide multiple = RULE(spoofing, Spoofing, bait_multiple);
    if (multiple <= 0)
        return true;
    Orders offered;
    find_pulled(watch, scene, is_buy, RULE(spoofing, Spoofing, bait_ms), &offered);
    wide most = scene->quantity / multiple;
    if (VALUE(*of_side(AT(scene->activity, Activity, shown), is_buy)))
        add_resting(watch, scene, is_buy, most - size_of(watch, &offered), &offered);
    return size_of(watch, &offered) <= most && may_have_joined(watch, joiner, &offered, true);
}

/* false_orders.flip_of */
static bool may_be_flip(Watch *watch, Scene *scene, PyObject *joiner)
{
    bool is_buy = FLAG(joiner, Placed, is_buy);
    Orders offered;
    find_pulled(watch, scene, is_buy, RULE(layering, Layering, before_ms), &offered);
    if (!may_have_joined(watch, joiner, &offered, false))
        return false;
    add_resting(watch, scene, is_buy, INT64_MAX, &offered);
    keep_near(watch, scene, reach_of(watch, scene, 1), &offered);
    wide size = size_of(watch, &offered);
    return size < RULE(layering, Layering, imbalance) * scene->quantity &&
           !is_routine(watch, scene, size);
}

/* Judge.note_bait */
static bool may_be_bait(Watch *watch, Scene *scene, PyObject *joiner)
{
    PyObject *baits = find(MEMORY(baits), scene->activity);
    if (baits && last_of(baits) && AT(last_of(baits), Bait, fill) == scene->fill)
        return true;
    return may_be_small_bait(watch, scene, joiner) || may_be_flip(watch, scene, joiner);
}

/* ramping.finding_of: whether an earlier fill can be the start of a ramp. */
static bool may_end_ramp(Watch *watch, const Scene *scene)
{
    PyObject *fills = AT(scene->activity, Activity, fills);
    if (PyList_GET_SIZE(fills) <= RULE(ramping, Ramping, orders))
        return false;
    bool is_buy = FLAG(scene->fill, Fill, is_buy);
    wide sign = is_buy ? -1 : 1, price = scene->price;
    wide move = floor_divide(price * RULE(ramping, Ramping, move_bps), 2 * BASIS_POINTS);
    wide surplus = 0, share = RULE(ramping, Ramping, unloaded_percent);
    for (Py_ssize_t i = PyList_GET_SIZE(fills) - 1; i >= 0; i--) {
        PyObject *each = PyList_GET_ITEM(fills, i);
        bool is_exit = FLAG(each, Fill, is_buy) == is_buy;
        surplus += (is_exit ? 100 : -share) * GET(each, Fill, quantity);
        if (!is_exit && surplus >= 0 && sign * GET(each, Fill, price_before) <= sign * price - move)
            return true;
    }
    return false;
}

typedef struct {
    wide shares, value;
} Sums;

/* Add up the fills of one side before `*end`, which moves to their start. */
static Sums run_before(Watch *watch, PyObject *fills, Py_ssize_t *end, bool is_buy)
{
    Sums run = {0, 0};
    for (; *end > 0 && FLAG(PyList_GET_ITEM(fills, *end - 1), Fill, is_buy) == is_buy; --*end) {
        run.shares += GET(PyList_GET_ITEM(fills, *end - 1), Fill, quantity);
        run.value += GET(PyList_GET_ITEM(fills, *end - 1), Fill, value);
    }
    return run;
}

/* riding.ride_of */
static bool may_end_ride(Watch *watch, PyObject *fills, PyObject *fill, int64_t executed)
{
    Py_ssize_t end = PyList_GET_SIZE(fills);
    bool is_buy = !FLAG(fill, Fill, is_buy);
    Sums closing = run_before(watch, fills, &end, !is_buy);
    Sums opening = run_before(watch, fills, &end, is_buy);
    if (2 * (closing.shares - executed) >= opening.shares || opening.shares > 2 * closing.shares)
        return false;
    if (opening.shares <= 0 || closing.shares > INT32_MAX)
        return true;
    wide price = floor_divide(opening.value, (int64_t)opening.shares);
    wide gain = (floor_divide(closing.value, (int64_t)closing.shares) - price) * (is_buy ? 1 : -1);
    wide bps =
        Py_MIN(RULE(front_running, FrontRunning, gain_bps), RULE(ramping, Ramping, pump_bps));
    return BASIS_POINTS * gain >= bps * price;
}

/* Judge.take_fill. `against` may be NULL. */
bool fill_may_matter(Watch *watch, PyObject *instrument, PyObject *activity, PyObject *fill,
                     int64_t shares, PyObject *against)
{
    PyObject *fills = AT(activity, Activity, fills);
    bool takes_another =
        FLAG(fill, Fill, is_taker) && against && AT(against, Placed, activity) != activity;
    Scene scene;
    bool may_matter = !open_scene(watch, &scene, instrument, activity, fill) ||
                      FLAG(fill, Fill, is_own) || find(MEMORY(feints), activity) ||
                      may_open_case(watch, &scene) ||
                      (takes_another && may_be_bait(watch, &scene, against)) ||
                      may_end_ramp(watch, &scene) || may_end_ride(watch, fills, fill, shares);
    Py_XDECREF(scene.unread);
    return may_matter;
}

/* Judge.take_layer, for a party with fills. */
bool layer_may_matter(Watch *watch, PyObject *instrument, PyObject *activity)
{
    PyObject *fill = last_of(AT(activity, Activity, fills));
    PyObject *pulled = last_of(AT(activity, Activity, pulled));
    wide longest_ns = RULE(layering, Layering, cancel_ms) * MILLISECOND_NS;
    if (pulled && VALUE(PyTuple_GET_ITEM(AT(pulled, Placed, pull), 0)) > GET(fill, Fill, event_seq))
        return false;
    if (watch->time_ns - GET(fill, Fill, time_ns) > longest_ns)
        return false;
    Scene scene;
    bool may_matter =
        !open_scene(watch, &scene, instrument, activity, fill) || may_open_case(watch, &scene);
    Py_XDECREF(scene.unread);
    return may_matter;
}

/* Judge.take_pull. A party keeps its baits for days. */
bool pull_may_matter(Watch *watch, PyObject *activity, PyObject *order)
{
    PyObject *baits = find(MEMORY(baits), activity);
    for (Py_ssize_t i = 0; baits && i < PyList_GET_SIZE(baits); i++) {
        PyObject *bait = PyList_GET_ITEM(baits, i), *flipped = AT(bait, Bait, flipped);
        if (AT(bait, Bait, order) == order)
            return true;
        for (Py_ssize_t j = 0; j < PyTuple_GET_SIZE(flipped); j++)
            if (PyTuple_GET_ITEM(flipped, j) == order)
                return true;
    }
    return find(MEMORY(cases), activity);
}

/* arranged.is_match. The median of the sizes is small enough if more than half of them are. */
bool match_may_matter(Watch *watch, PyObject *instrument, wide shares, wide largest)
{
    if (100 * shares < WHOLE_PERCENT * largest)
        return false;
    PyObject *sizes = AT(instrument, Instrument, sizes);
    wide percent = RULE(wash_trades, WashTrades, usual_percent);
    Py_ssize_t small = 0;
    for (Py_ssize_t i = 0; i < PyList_GET_SIZE(sizes); i++)
        small += 100 * shares >= percent * VALUE(PyList_GET_ITEM(sizes, i));
    return small > PyList_GET_SIZE(sizes) / 2;
}

/* counterparties.judge_pair: the washed shares are a material part of the volume, or the parties
 * trade back and forth, and much with each other. For a pair that has had its alert of today, this
 * counts the turns as reported, so `is_close` and `is_material` must be exact. */
bool pair_may_matter(Watch *watch, PyObject *instrument, PyObject *pair, PyObject *one,
                     PyObject *other, bool is_washed)
{
    PyObject *today = AT(pair, Pair, today);
    PyObject *before = AT(pair, Pair, traded_before), *shares = AT(pair, Pair, shares);
    wide turns = GET(pair, Pair, turns), washed = GET(today, Washes, washed_shares);
    wide most = Py_MAX(GET(one, Activity, traded) - VALUE(PyTuple_GET_ITEM(before, 0)),
                       GET(other, Activity, traded) - VALUE(PyTuple_GET_ITEM(before, 1)));
    wide both_ways = VALUE(*of_side(shares, false)) + VALUE(*of_side(shares, true));
    wide matched = RULE(wash_trades, WashTrades, matched_percent),
         volume = GET(instrument, Instrument, volume);
    bool is_close = turns && 100 * both_ways >= matched * most;
    bool is_material = 100 * washed > RULE(wash_trades, WashTrades, volume_percent) * volume &&
                       100 * washed >= matched * GET(today, Washes, shares);
    if (is_close || (is_washed && is_material)) {
        if (!FLAG(today, Washes, is_reported))
            return true;
        set_number(&AT(pair, Pair, reported_turns), turns + 1);
    }
    return turns && 100 * both_ways >= RULE(one_sided_losses, OneSidedLosses, share_percent) * most;
}
