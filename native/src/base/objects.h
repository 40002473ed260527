/* Direct access to the Python objects of oms: sessions, listings, accounts, positions.
 *
 * These objects are the only copy of their state, so nothing needs to be kept in step. All have
 * __slots__ or are named tuples; `learn_classes` finds the place of each field by its name. */
#pragma once

#include "common.h"

// clang-format off
#define CLASSES(X)                                                                                 \
    X(Fees) X(Rate) X(Tariff) X(Rates)                                                             \
    X(Account) X(AccountState) X(BookSide) X(DayStatistics) X(DaySums) X(ExchangeState)            \
    X(Instrument) X(InstrumentBooks) X(Ledger) X(Limits) X(Listing) X(MatchNumbers) X(Meter)       \
    X(Clearing) X(Freezes) X(Switches)                                                             \
    X(MarkRules) X(Repeats) X(MidpointBook) X(BandInterest)                                        \
    X(Order) X(OrderPool) X(OrderSet) X(Position) X(PriceLevel) X(PriceProtection) X(Row)          \
    X(Security) X(SelfTradeGroups) X(Session) X(SessionGuard) X(SpecialOrder) X(StopOrders)        \
    X(Mandate)                                                                                     \
    X(Terms) X(Trades) X(Waiting) X(Work) X(Waiter) X(FairAccess) X(MinimumQuantityOrders)

#define SLOTS(X)                                                                                   \
    X(AccountState, account_type) X(AccountState, cash) X(AccountState, equity)                    \
    X(AccountState, firm) X(AccountState, held_buys) X(AccountState, is_measured)                  \
    X(AccountState, is_paced) X(AccountState, most_long) X(AccountState, most_short)               \
    X(AccountState, need) X(AccountState, positions) X(AccountState, quotes)                       \
    X(AccountState, late_cash) X(Ledger, has_cycles)                                               \
    X(AccountState, excess_exits) X(Position, exits)                                               \
    X(AccountState, sectors) X(AccountState, touched) X(AccountState, tracks_margin)                      \
    X(AccountState, fees) X(AccountState, fees_paid) X(AccountState, open_buy)                     \
    X(AccountState, tariff) X(Fees, balance) X(Tariff, held_per_share) X(Tariff, held_per_value)   \
    X(Tariff, low_rates) X(Tariff, rates)                                                          \
    X(AccountState, equity_before) X(AccountState, has_loss_limit) X(DaySums, day_result)          \
    X(AccountState, haircut) X(AccountState, is_in_doubt) X(AccountState, maintenance)             \
    X(AccountState, needs_review) X(Order, worst_price) X(Position, buy_loss)                      \
    X(Position, haircut) X(Position, high) X(Position, low) X(Position, maintenance)               \
    X(Position, mark) X(Position, sell_loss) X(Position, counted_prices) X(Position, rates)        \
    X(AccountState, lends_at_marks) X(AccountState, margin_of_moves)                               \
    X(AccountState, lends_at_credit_values) X(AccountState, cover) X(AccountState, pledged)        \
    X(Position, cover) X(DaySums, name) X(ExchangeState, freezes) X(Freezes, claims)               \
    X(Security, close) X(Security, long_limit) X(Security, short_limit)                            \
    X(ExchangeState, clearing) X(Clearing, switches)                                               \
    X(Position, recent_prices) X(Position, least_owed)                                             \
    X(Rates, initial_long_bps) X(Rates, initial_short_bps) X(Rates, long_bps)                      \
    X(Rates, low_price_minimum) X(Rates, min_equity) X(Rates, short_bps) X(Rates, short_minimum)   \
    X(BookSide, best)                                                                              \
    X(DayStatistics, high_price) X(DayStatistics, low_price) X(DayStatistics, open_price)          \
    X(DayStatistics, trade_count) X(DayStatistics, value) X(DayStatistics, volume)                 \
    X(DaySums, bought_value) X(DaySums, gross_value) X(DaySums, limits) X(DaySums, meters)         \
    X(DaySums, most_gross_value) X(DaySums, most_orders) X(DaySums, order_count)                   \
    X(DaySums, alert_below) X(DaySums, alert_orders) X(DaySums, alert_from) X(DaySums, sold_value) \
    X(ExchangeState, days_before) X(ExchangeState, last_order_reference_number)                    \
    X(ExchangeState, last_time_ns) X(ExchangeState, ledger) X(ExchangeState, match_numbers)        \
    X(ExchangeState, random_state) X(ExchangeState, trades)                                        \
    X(InstrumentBooks, minimum_quantity) X(InstrumentBooks, groups)                                       \
    X(Ledger, touched) X(Ledger, securities)                                                       \
    X(ExchangeState, band_interest) X(BandInterest, rejections)                                    \
    X(Listing, band_high) X(Listing, band_low) X(Listing, books) X(Listing, collected)             \
    X(Listing, day) X(Listing, minimum_quantity) X(Listing, instrument) X(Listing, is_plain)              \
    X(Listing, last_price) X(Listing, leaving) X(Listing, lot_size) X(Listing, max_quantity)       \
    X(Listing, pegged_to) X(Listing, pegs) X(Listing, protection) X(Listing, short_sale_days)      \
    X(Listing, stock_locate) X(Listing, stops) X(Listing, symbol) X(Listing, tick_size)            \
    X(Listing, trading_state) X(Listing, busy_jobs) X(Session, waits)                             \
    X(ExchangeState, waiting) X(ExchangeState, work) X(Waiting, count) X(Waiting, lines)           \
    X(Waiting, paused) X(Work, busy) X(Waiting, queues) X(Waiting, owed) X(Waiting, _ready)        \
    X(Waiting, _last_number) X(Waiting, _stopped) X(Waiting, reserved) X(ExchangeState, listings)  \
    X(ExchangeState, repeats) X(Repeats, sessions)                                                 \
    X(ExchangeState, fair_access) X(FairAccess, of_sessions)                                       \
    X(ExchangeState, mark_rules) X(Listing, kept_price) X(MarkRules, min_value)                    \
    X(Listing, small_shares) X(Listing, small_value) X(Listing, pull) X(Listing, self_trade_mark)  \
    X(Position, sold_short) X(Listing, access) X(Listing, quoted_price)                            \
    X(ExchangeState, has_one_firm)                                                                 \
    X(Listing, away_ask) X(Listing, away_bid) X(Listing, routed)                                   \
    X(Listing, midpoint) X(MidpointBook, quiet_high) X(MidpointBook, quiet_low)                    \
    X(MatchNumbers, last)                                                                          \
    X(Meter, control) X(Meter, down) X(Meter, most) X(Meter, up) X(Meter, used)                    \
    X(Order, _next) X(Order, _prev) X(Order, account) X(Order, cl_ord_id) X(Order, cum_qty)        \
    X(Order, cum_value) X(Order, group_id) X(Order, held_price) X(Order, held_qty)                 \
    X(Order, leaves_qty) X(Order, level) X(Order, number_key) X(Order, ord_status)                 \
    X(Order, order_id) X(Order, order_reference_number) X(Order, order_type) X(Order, owner)       \
    X(Order, position) X(Order, price) X(Order, quantity) X(Order, record) X(Order, side)          \
    X(Order, symbol) X(Order, time_in_force) X(Order, echo)                                        \
    X(OrderPool, _asks) X(OrderPool, _bids) X(OrderPool, _orders)                                  \
    X(OrderSet, _orders) X(MinimumQuantityOrders, _offered) X(MinimumQuantityOrders, _searched)    \
    X(Position, account) X(Position, cost) X(Position, exposure) X(Position, located)              \
    X(Position, need) X(Position, open_buy) X(Position, open_sell) X(Position, paid)               \
    X(Position, quantity) X(Position, security) X(Position, traded_qty)                            \
    X(Position, open_buy_value) X(Position, open_sell_value)                                       \
    X(Position, history) X(AccountState, split_limits) X(Security, symbol)                         \
    X(PriceLevel, price)                                                                           \
    X(PriceProtection, _count) X(PriceProtection, _first_row_leaves_ns)                            \
    X(PriceProtection, _highest) X(PriceProtection, _last_row)                                     \
    X(PriceProtection, _last_row_ends_ns) X(PriceProtection, _lowest) X(PriceProtection, _total)   \
    X(PriceProtection, anchor_price) X(PriceProtection, limit_since_ns)                            \
    X(PriceProtection, luld_bps) X(PriceProtection, volatility_bps)                                \
    X(Row, count) X(Row, high) X(Row, low) X(Row, total)                                           \
    X(Security, is_hard_to_borrow) X(Security, mark) X(Security, rate_bps) X(Position, sector)     \
    X(Security, volume) X(Security, before)                                                        \
    X(SelfTradeGroups, is_known) X(SelfTradeGroups, _sizes)                                        \
    X(Mandate, account) X(Mandate, guard) X(Mandate, statuses)                                     \
    X(Session, cancel_on_disconnect) X(Session, is_open)                                           \
    X(Session, last_msg_seq_num) X(Session, last_numbers) X(Session, name)                         \
    X(Session, is_short_of_disk) X(Session, place)                                                 \
    X(Session, order_entry_enabled) X(Session, takes_orders)                                       \
    X(SessionGuard, account) X(SessionGuard, free_ns) X(SessionGuard, last_order)                  \
    X(SessionGuard, repeated_ns) X(SessionGuard, repeats) X(SessionGuard, ledger)                  \
    X(SpecialOrder, _stop_price) X(SpecialOrder, _wanted_qty) X(SpecialOrder, display_qty)         \
    X(SpecialOrder, has_minimum_qty) X(SpecialOrder, is_hidden) X(SpecialOrder, is_triggered)         \
    X(SpecialOrder, limit) X(SpecialOrder, self_trade_action) X(SpecialOrder, self_trade_group)    \
    X(SpecialOrder, shown_qty) X(SpecialOrder, terms) X(SpecialOrder, trail)                       \
    X(StopOrders, quiet_high) X(StopOrders, quiet_low)                                             \
    X(Trades, _count) X(Trades, _events_kept) X(Trades, _made)

#define TUPLE_FIELDS(X)                                                                            \
    X(Account, account) X(Account, firm) X(Account, max_order_quantity)                            \
    X(Account, max_order_value)                                                                    \
    X(Instrument, price_band_bps) X(Switches, settled_cash)                                        \
    X(Limits, max_concentration_bps) X(Limits, max_orders_per_s) X(Limits, max_repeats)            \
    X(Limits, max_sector_bps) X(Limits, max_volume_bps)                                            \
    X(Rate, per_share) X(Rate, per_value)                                                          \
    X(Waiter, number) X(Waiter, request) X(Waiter, symbol) X(Waiter, time_ns)                      \
    X(Terms, display_qty) X(Terms, display_range) X(Terms, expire_time_ns) X(Terms, instructions)  \
    X(Terms, min_qty) X(Terms, peg) X(Terms, peg_offset) X(Terms, self_trade_action)               \
    X(Terms, self_trade_group) X(Terms, stop_price) X(Terms, trail_amount)

// clang-format on

typedef struct {
#define X(Class, name) Py_ssize_t Class##_##name;
    SLOTS(X)
    TUPLE_FIELDS(X)
#undef X
#define X(Class) PyTypeObject *Class;
    CLASSES(X)
#undef X
    PyObject *gross_value_control, *net_value_control, *day_loss_control;
} Layout;

extern Layout layout;

/* learn_classes(classes by name, GROSS_VALUE, NET_VALUE) */
PyObject *learn_classes(PyObject *module, PyObject *args);

/* A class in a dict by name, borrowed. NULL: an exception is set. */
PyObject *class_named(PyObject *classes, const char *name);

/* The offset of a slot, and of a field of a named tuple. False: an exception is set. */
bool offset_of_slot(PyObject *classes, const char *class_name, const char *name,
                    Py_ssize_t *offset);
bool offset_of_item(PyObject *classes, const char *class_name, const char *name,
                    Py_ssize_t *offset);

/* The assertions on types run in builds without NDEBUG, such as that of `make test-sanitized`.
 * There, Python's own macros for tuples and lists assert their types, too. */
static inline PyObject **field_at(PyObject *object, PyTypeObject *class, Py_ssize_t offset)
{
    (void)class;
    assert(object != NULL && PyObject_TypeCheck(object, class));
    return (PyObject **)((char *)object + offset);
}

static inline bool is_true(PyObject *flag)
{
    assert(PyBool_Check(flag));
    return flag == Py_True;
}

static inline bool has_items(PyObject *dict)
{
    assert(PyDict_Check(dict));
    return PyDict_GET_SIZE(dict) > 0;
}

/* A field of an object: a borrowed reference, which can be assigned to. */
#define FIELD(object, Class, name) (*field_at(object, layout.Class, layout.Class##_##name))
#define IS_TRUE(object, Class, name) is_true(FIELD(object, Class, name))
#define HAS_ITEMS(object, Class, name) has_items(FIELD(object, Class, name))

/* Python's integers have no bound. The C code calculates in 128 bits with values of 64, and leaves
 * larger ones to Python: NUMBER clears the variable `fits` when a field has such a value. */
typedef __int128 wide;

#define NUMBER(object, Class, name) number_of(FIELD(object, Class, name), &fits)
#define SET_NUMBER(object, Class, name, value) set_number(&FIELD(object, Class, name), value)
#define SET_OBJECT(object, Class, name, value)                                                     \
    Py_XSETREF(FIELD(object, Class, name), Py_NewRef(value))

/* Most sums of money have two digits, for which Python has no inline function. The layout of an int
 * may change with each version, so a later one takes the public calls. */
#if PY_VERSION_HEX < 0x03100000 && PyLong_SHIFT == 30 && !defined(Py_GIL_DISABLED)
#define KNOWS_DIGITS 1
constexpr uintptr_t NEGATIVE_TAG = 2;

static inline _PyLongValue *parts_of(PyObject *number)
{
    return &((PyLongObject *)number)->long_value;
}
#else
#define KNOWS_DIGITS 0
#endif

/* The value of an int that is small enough to be read without a call. */
static inline __attribute__((always_inline)) bool read_small(PyObject *number, int64_t *value)
{
    if (unlikely(!PyLong_CheckExact(number)))
        return false;
    if (PyUnstable_Long_IsCompact((PyLongObject *)number)) {
        *value = PyUnstable_Long_CompactValue((PyLongObject *)number);
        return true;
    }
#if KNOWS_DIGITS
    const _PyLongValue *parts = parts_of(number);
    const digit *digits = parts->ob_digit;
    if (parts->lv_tag == 2 << _PyLong_NON_SIZE_BITS) {
        *value = (int64_t)digits[1] << PyLong_SHIFT | digits[0];
        return true;
    }
#endif
    return false;
}

/* Any other value; out of line, because number_of stands in hundreds of places. */
int64_t large_number_of(PyObject *number, bool *overflows);

static inline __attribute__((always_inline)) wide number_of(PyObject *number, bool *fits)
{
    int64_t value;
    if (unlikely(!read_small(number, &value))) {
        bool overflows;
        value = large_number_of(number, &overflows);
        *fits &= !overflows;
    }
    return value;
}

enum { LARGEST_SHARED_INT = 1024 }; /* Python has one object for each integer up to this one */

PyObject *new_wide_number(wide value);

static inline PyObject *new_number(wide value)
{
    if (unlikely(value != (long long)value))
        return new_wide_number(value);
    return allocated(PyLong_FromLongLong((long long)value));
}

/* Replace the integer in a field. One that nothing else refers to takes the new value in place if
 * it has enough digits, which nobody can observe and which saves an allocation. */
static inline void set_number(PyObject **field, wide value)
{
#if KNOWS_DIGITS
    PyObject *number = *field;
    uint64_t size = value < 0 ? -(uint64_t)value : (uint64_t)value;
    uintptr_t count = size >> PyLong_SHIFT ? 2 : 1;
    if (number && Py_REFCNT(number) == 1 && PyLong_CheckExact(number) && value == (int64_t)value &&
        size > LARGEST_SHARED_INT && size >> 2 * PyLong_SHIFT == 0 &&
        count <= parts_of(number)->lv_tag >> _PyLong_NON_SIZE_BITS) {
        digit *digits = parts_of(number)->ob_digit;
        digits[count - 1] = (digit)(size >> PyLong_SHIFT);
        digits[0] = (digit)size & PyLong_MASK;
        parts_of(number)->lv_tag = count << _PyLong_NON_SIZE_BITS | (value < 0 ? NEGATIVE_TAG : 0);
        return;
    }
#endif
    Py_XSETREF(*field, new_number(value));
}

/* Add to a value of a Counter that keeps no zeros. */
void add_to_count(PyObject *counter, PyObject *key, int change);

/* Python's //, for a divisor above 0. */
static inline wide floor_divide(wide value, int64_t divisor)
{
    if (value >= 0 && value == (int64_t)value)
        return (int64_t)value / divisor;
    return value / divisor - (value % divisor < 0);
}

/* The name of a method, which `*kept` saves for the next call. */
static inline PyObject *interned(PyObject **kept, const char *name)
{
    return *kept ? *kept : (*kept = allocated(PyUnicode_InternFromString(name)));
}

/* Drop the result of a call. False: the call has raised. */
static inline bool returned(PyObject *result)
{
    Py_XDECREF(result);
    return result != NULL;
}
