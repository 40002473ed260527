/* The steps by which the core carries out a command.
 *
 *     batch.c       reads the commands of a log entry, and calls Python for those that need it
 *     waiting.c     commands that wait for a busy instrument or for their session
 *     orders.c      enter, replace and cancel: the checks, then the change
 *     refusals.c    the usual rejections
 *     stops.c       stop orders that wait
 *     look_ahead.c  which orders an incoming order would meet; it changes nothing
 *     matching.c    trades, self-trade prevention, icebergs, resting and closing
 *     minimums.c    whether an order with a minimum quantity could trade
 *     peg_turns.c   whether a pegged order would trade at its new price
 *     settle.c      the end of a command: pegged orders and price protection
 *
 * Each handler first finds out, without changing anything, whether the command passes all checks
 * and reaches only rules that the core has. If not, Python carries it out, over the same state. */
#pragma once

#include "listings.h"
#include "margin.h"
#include "reports.h"

/* The newest rules that the core carries out (oms/version.py). */
enum { RULES_VERSION = 8 };

typedef enum {
    RAISED,
    DONE,
    UNSETTLED, /* done, but other orders may take turns: Python settles the instrument */
    LEFT_TO_PYTHON,
    QUEUED,
} Outcome;

/* How a command has come to its turn. A cancel goes AHEAD of its session's waiting commands. */
typedef enum { AT_ONCE, AHEAD, AFTER_WAITING } Way;

/* Units of work, as in oms/dispatch.py and oms/trading/special/units.py. */
enum { ORDINARY_UNITS = 2, COMMAND_UNITS = 30, NEWCOMER_UNITS = 16 };
enum { PLAIN_UNITS = 4, ORDER_UNITS = 56 };

/* A pegged order. One with an expire time or a minimum quantity is an `object`. */
typedef struct {
    uint32_t slot;
    PyObject *object; /* NULL for a compact order */
    bool is_buy, has_minimum;
    int64_t peg, offset, limit, price, leaves_qty;
    uint32_t after; /* its price after the round at hand */
} Peg;

/* What the prices of pegged orders depend on. Arrays are by is_buy. */
typedef struct {
    uint32_t best[2]; /* displayed; 0 for none */
    int64_t edges[2]; /* of the limit-up-limit-down band; 0 without one */
    int64_t tick_size;
} PegPrices;

/* The pegged orders of an instrument before they follow new best prices. Arrays are by is_buy. */
typedef struct {
    Peg *pegs, *end;
    const PegPrices *prices;
    uint32_t hidden[2], best[2]; /* the best hidden prices afterwards, without and with the
                                    minimum-quantity orders; `best` may be too good */
    uint32_t moving[2];          /* the best new prices of the orders that move */
    wide free_steps;             /* what is left of SpecialTrading._free_pegs */
} PegRound;

/* One call of Store.apply. The counters are copies: `save` writes them back before Python runs. */
typedef struct {
    Store *store;
    Events *events;
    PyObject *state, *carry_out, *serve, *finish, *refusal_of_hold;
    uint64_t first_event_seq; /* of the first one in `events` */
    size_t closed_kept;
    size_t few_orders, few_pegs, few_events; /* oms.state.work.FEW_ORDERS and the others */
    Py_ssize_t most_waiting;                 /* 0: Python queues all commands that must wait */
    bool sweeps_plain_orders, counts_for_free, sums_small_trades, notes_self_trades;
    bool has_one_band, one_firm_moves_marks, orders_keep_their_echo, cancel_may_omit_side;
    bool fits;
    int64_t now_ns;
    uint64_t days_before, last_match;
    uint64_t last_offset; /* of the last reference number from Store.base */
    PyObject *touched;    /* the ledger's, borrowed; NULL without a ledger */
    bool some_wait;       /* an instrument is busy, or a session waits */
    size_t met;           /* the orders that the last `look_ahead` has found */
    PyObject *traded;     /* a list for `remember_traded` */
    Market market;        /* of the command at hand */
    uint32_t *reserves;   /* room for the icebergs that a sweep has taken out of the book */
    size_t reserves_room;
    Peg *pegs; /* room for a PegRound */
    size_t pegs_room;
} Run;

/* --- waiting.c -------------------------------------------------------------------------------- */

enum { WAITER_FIELDS = 4 };

/* Call this once. False: Python has raised. */
bool prepare_waiting(void);

/* Whether an instrument is busy, or a session waits. */
bool some_wait(PyObject *state);

/* Dispatcher._queue_if_needed, and `handle` for a command that need not wait. */
Outcome queue_if_needed(Run *run, const Command *command, Way *way);

/* The oldest Waiter as a new reference, with the name of its session, if Waiting.is_owed_more.
 * Otherwise NULL, and nothing is owed any more. */
PyObject *first_waiter(Run *run, PyObject **name);

/* Dispatcher.serve_first up to `end_served`. `command` then points into the waiter. */
Outcome start_waiter(Run *run, PyObject *name, PyObject *waiter, Command *command);

/* Take off Waiting.owed what a command with these events costs more than an ordinary one. */
void charge_waiter(Run *run, const Command *command, size_t first_event);

/* Dispatcher.end_served, for a command that has spent no units. */
bool end_waiter(Run *run, const Command *command);

/* --- orders.c --------------------------------------------------------------------------------- */

Outcome handle(Run *run, const Command *command);

/* Use up the name and the number of a request. Returns the entry of the name. */
uint32_t use_up(SessionOrders *session, const Command *command);

/* --- refusals.c ------------------------------------------------------------------------------- */

/* A text, or without one a number. */
typedef struct {
    Text text;
    uint64_t number;
} Fact;

static inline Fact text_fact(Text text)
{
    return (Fact){.text = text};
}

static inline Fact number_fact(uint64_t number)
{
    return (Fact){.number = number};
}

/* oms.trading.risk.Refusal */
typedef struct {
    int reason;
    Fact found, limit;
} Refusal;

/* OrderRejected. The name of the order is new. */
Outcome reject(Run *run, const Command *command, Refusal refusal);

/* Reject an order of a session that takes orders, for the first of oms.trading.risk.CHECKS that it
 * fails, if that is a usual one. */
Outcome reject_by_checks(Run *run, const Command *command);

/* Reject an order that has passed all other checks, if its account cannot hold it. Python decides
 * that, and makes the texts. */
Outcome reject_by_account(Run *run, const Command *command, PyObject *position, Held held);

/* CancelRejected. `target` is the result of `original_of`, and an order in it is compact. */
Outcome refuse_change(Run *run, const Command *command, uint32_t target, Refusal refusal);

/* The same for an order that is closed or unknown. */
Outcome refuse_as_gone(Run *run, const Command *command, uint32_t target);

/* --- stops.c: a function that changes something returns false if Python has raised ------------ */

/* Whether an order waits in Listing.stops, with a stop price that does not trail. */
bool is_fixed_stop(const Store *store, uint32_t slot);

/* Take it out of there, so that it can become compact. */
bool take_stop(Store *store, uint32_t slot);

/* Put an open stop order there. */
bool let_stop_wait(Store *store, uint32_t slot);

/* --- look_ahead.c ----------------------------------------------------------------------------- */

/* An order as it would arrive. `limit` is its worst price. */
typedef struct {
    uint32_t session, limit, quantity;
    bool is_buy;
    const Terms *terms;
    bool is_fill_or_kill;
} Arrival;

typedef enum {
    MEETS_NOTHING,
    MEETS_TOO_FEW,   /* it trades, and a remainder is left */
    MEETS_ENOUGH,    /* it is filled */
    MEETS_OWN_GROUP, /* it may trade, too */
    WOULD_TAKE,      /* a post-only order that is refused */
    MEETS_PYTHON,    /* an order, a stop price or a volatility limit that only Python handles, or
                        too many orders for one piece */
} Meeting;

/* All orders that the arriving one would meet are compact afterwards. */
Meeting look_ahead(Run *run, const Arrival *arrival);

/* _are_of_one_group, for a compact resting order. */
bool is_of_own_group(const Store *store, uint32_t session, const Terms *terms, uint32_t resting);

/* Of the first displayed and the first hidden order of a side, whether the hidden one trades first.
 * Either may be NO_SLOT. */
static inline bool hidden_is_first(const Store *store, uint32_t displayed, uint32_t hidden)
{
    if (displayed == NO_SLOT || hidden == NO_SLOT)
        return hidden != NO_SLOT;
    const Record *one = record_at(store, displayed), *other = record_at(store, hidden);
    bool is_buy = one->flags & BOOKED_AS_BID;
    return rank_of(is_buy, store->levels.all[other->level].price) >
           rank_of(is_buy, store->levels.all[one->level].price);
}

/* The shares that a compact resting order trades before the others of its level do. */
static inline uint32_t shown_of(const Store *store, uint32_t slot)
{
    uint32_t shown_qty = special_at(store, slot)->shown_qty;
    return shown_qty ? shown_qty : leaves_of(record_at(store, slot));
}

/* --- matching.c: a function that returns false has seen Python raise -------------------------- */

/* A compact order with its account. `position` is NULL without a ledger. With `is_held` it holds
 * what is left of the order at `held_price`. */
typedef struct {
    uint32_t slot;
    Record *order;
    PyObject *position;
    uint32_t held_price;
    bool is_held;
    uint32_t limit;
} Party;

/* An open order as a party. */
Party party_of(const Store *store, uint32_t slot);

/* Let the position hold so many more shares, if it holds the order. */
bool hold_more(const Party *party, int64_t shares);

/* Let an order that stands in no book meet all that is within its limit. `look_ahead` has found no
 * obstacle. Self-trade prevention may leave it CANCELED; the caller closes it. */
bool sweep(Run *run, const Party *incoming, uint32_t limit);

/* oms.compiled.sweep_in_core. The Order has just traded, so its hold is up to date. */
bool sweep_for_python(Run *run, PyObject *order, uint32_t limit, size_t most);

/* Put an order last in its level, and publish it. `replaced` is the reference number under which it
 * is still published, or 0. */
void rest(Run *run, uint32_t slot, uint64_t replaced);

/* Order.record_cancel and its OrderCanceled, for an order that stands in no book. */
bool cancel_rest(Run *run, const Party *party, int reason, const Prevented *prevented);

/* SpecialTrading.close, also for an order that has never rested. */
void close_order(Run *run, uint32_t slot);

/* --- minimums.c ------------------------------------------------------------------------------- */

/* InstrumentBooks.minimum_quantity, borrowed. */
PyObject *minimums_of(const Book *book);

/* SpecialOrder.least_qty */
wide least_qty_of(PyObject *order);

/* The minimum-quantity orders of one side that would trade at a price, the oldest first. */
typedef struct {
    PyObject *orders;
    Py_ssize_t place;
    bool is_buy, skips_pegs;
    uint32_t at_price;
    PyObject *order; /* the one at hand */
    uint32_t price;
} Scan;

Scan scan_of(const Book *book, bool is_buy, uint32_t at_price, bool skips_pegs);
bool scan_next(Scan *scan);

/* PriceProtection.free_range, with 0 for no `first` price. */
typedef struct {
    int64_t edges[2]; /* by the is_buy of the orders that they bound */
    bool is_outdated; /* trades are due to leave the window, so the true range may be wider */
} FreeRange;

FreeRange free_range_of(const Run *run, uint32_t first);

/* At least InstrumentBooks.reach, for an order whose first trade is at `first` or better. */
uint32_t reach_of(const Run *run, bool is_buy, uint32_t limit, uint32_t first);

/* Whether no minimum-quantity order can trade after a round, which may be empty. */
bool minimums_stay(const Run *run, const PegRound *round);

/* SpecialOrder.self_trade_group, as a new reference. */
PyObject *group_of(const Store *store, uint32_t slot);

/* SelfTradeGroups.count, for an order that comes to rest (1) or leaves (-1). */
void count_known_group(const Run *run, uint32_t slot, int change);

static inline void count_group(const Run *run, uint32_t slot, int change)
{
    if (unlikely(run->market.groups))
        count_known_group(run, slot, change);
}

/* MinimumQuantityOrders.forget_offers: the core does not keep those sums up to date. */
void forget_offers(const Book *book);

/* --- peg_turns.c ------------------------------------------------------------------------------ */

/* Whether the turn of each moving order only lets it rest, and costs no units. */
bool turns_are_idle(const Run *run, PegRound *round);

/* --- settle.c --------------------------------------------------------------------------------- */

/* Whether oms.trading.holds.hold_for_turn has nothing to do for a pegged order at this price. */
bool peg_is_covered(const Store *store, const Peg *peg, int64_t price);

/* Whether a resting order is a pegged one that this round moves. */
bool moves_in(Store *store, const PegRound *round, uint32_t slot);

/* SpecialTrading.settle, as far as no other order takes a turn in which it could trade. */
Outcome settle_special(Run *run);

static inline Outcome settle(Run *run)
{
    const Market *market = &run->market;
    return market->is_plain && !market->book->sets[SPECIAL_SET].count ? DONE : settle_special(run);
}

/* --- echoes.c --------------------------------------------------------------------------------- */

/* Give a compact order the echo that it has after this entry or replace. */
void keep_echo(Run *run, const Command *command, uint32_t slot);
