#include "listings.h"

/* 0 for an empty side. */
static uint32_t best_displayed(const Store *store, const Book *book, bool is_buy)
{
    uint32_t level = book->sides[is_buy].best;
    return level == NO_LEVEL ? 0 : store->levels.all[level].price;
}

static uint32_t price_or_zero(PyObject *price, bool *fits)
{
    wide value = price == Py_None ? 0 : number_of(price, fits);
    *fits &= price == Py_None || (value > 0 && value <= HIGHEST_PRICE);
    return (uint32_t)value;
}

static uint32_t best_hidden(PyObject *side, bool *fits)
{
    PyObject *level = FIELD(side, BookSide, best);
    return level == Py_None ? 0 : price_or_zero(FIELD(level, PriceLevel, price), fits);
}

/* Whether SpecialTrading.settle would give no order a turn: nothing crosses, pegged orders have
 * followed the best prices, and no order waits for a quantity. */
static bool is_at_rest(const Store *store, const Book *book, Market *market)
{
    bool fits = true;
    PyObject *listing = book->object, *pegged_to = FIELD(listing, Listing, pegged_to);
    PyObject *hidden = FIELD(FIELD(listing, Listing, books), InstrumentBooks, hidden);
    uint32_t bid = best_displayed(store, book, true), ask = best_displayed(store, book, false);
    market->hidden[true] = best_hidden(FIELD(hidden, OrderPool, _bids), &fits);
    market->hidden[false] = best_hidden(FIELD(hidden, OrderPool, _asks), &fits);
    market->has_pegs = HAS_ITEMS(listing, Listing, pegs);
    if (market->has_pegs &&
        (pegged_to == Py_None || price_or_zero(PyTuple_GET_ITEM(pegged_to, 0), &fits) != bid ||
         price_or_zero(PyTuple_GET_ITEM(pegged_to, 1), &fits) != ask))
        return false;
    uint32_t highest_bid = Py_MAX(bid, market->hidden[true]);
    return fits && !HAS_ITEMS(listing, Listing, demanding) && (!ask || highest_bid < ask) &&
           (!market->hidden[false] || highest_bid < market->hidden[false]);
}

Market market_of(const Store *store, const Book *book)
{
    bool fits = true;
    PyObject *listing = book->object;
    Market market = {.service = SERVES_TRADING,
                     .is_plain = IS_TRUE(listing, Listing, is_plain),
                     .stock_locate = (uint64_t)NUMBER(listing, Listing, stock_locate)};
    if (market.is_plain)
        return market;
    PyObject *protection = FIELD(listing, Listing, protection);
    market.protection = protection == Py_None ? NULL : protection;
    if (NUMBER(listing, Listing, trading_state) != TRADING ||
        HAS_ITEMS(listing, Listing, leaving) || !is_at_rest(store, book, &market))
        market.service = SERVES_NOTHING;
    else if (HAS_ITEMS(listing, Listing, special) ||
             (market.protection && NUMBER(protection, PriceProtection, volatility_bps) != 0) ||
             !fits)
        market.service = SERVES_RESTING;
    return market;
}

/* Whether a value below 2**32 is a multiple of a step. */
static bool is_on_grid(uint64_t value, wide step)
{
    return step == 1 || (step > 0 && step <= UINT32_MAX && (uint32_t)value % (uint32_t)step == 0);
}

bool passes_checks(const SessionOrders *session, const Book *book, uint64_t side, uint64_t quantity,
                   uint64_t price)
{
    bool fits = true;
    PyObject *listing = book->object, *account = FIELD(session->object, Session, account);
    if (side != BUY && side != SELL && side != SELL_SHORT_EXEMPT &&
        (side != SELL_SHORT || NUMBER(listing, Listing, short_sale_days) != 0))
        return false;
    if (quantity == 0 || quantity > UINT32_MAX || price == 0 || price > HIGHEST_PRICE)
        return false;
    bool is_in_band = side == BUY ? price <= NUMBER(listing, Listing, band_high)
                                  : price >= NUMBER(listing, Listing, band_low);
    return is_in_band && NUMBER(listing, Listing, trading_state) == TRADING &&
           quantity <= NUMBER(listing, Listing, max_quantity) &&
           quantity <= NUMBER(account, Account, max_order_quantity) &&
           is_on_grid(price, NUMBER(listing, Listing, tick_size)) &&
           is_on_grid(quantity, NUMBER(listing, Listing, lot_size)) &&
           price * quantity <= NUMBER(account, Account, max_order_value) && fits;
}

/* DayStatistics.record */
static bool record_in_day(PyObject *day, Sweep sweep)
{
    bool fits = true;
    uint32_t low = Py_MIN(sweep.first_price, sweep.last_price),
             high = Py_MAX(sweep.first_price, sweep.last_price);
    wide count = NUMBER(day, DayStatistics, trade_count),
         volume = NUMBER(day, DayStatistics, volume);
    wide value = NUMBER(day, DayStatistics, value) + sweep.value;
    bool is_highest = high > NUMBER(day, DayStatistics, high_price);
    bool is_lowest = low < NUMBER(day, DayStatistics, low_price);
    if (!fits)
        return returned(PyObject_CallMethod(day, "record", "IIKKK", sweep.first_price,
                                            sweep.last_price, (unsigned long long)sweep.volume,
                                            (unsigned long long)sweep.value,
                                            (unsigned long long)sweep.count));
    if (count == 0)
        SET_NUMBER(day, DayStatistics, open_price, sweep.first_price);
    if (count == 0 || is_highest)
        SET_NUMBER(day, DayStatistics, high_price, high);
    if (count == 0 || is_lowest)
        SET_NUMBER(day, DayStatistics, low_price, low);
    SET_NUMBER(day, DayStatistics, volume, volume + sweep.volume);
    SET_NUMBER(day, DayStatistics, value, value < INT64_MAX ? value : INT64_MAX);
    SET_NUMBER(day, DayStatistics, trade_count, count + sweep.count);
    return true;
}

/* Listing.record_last_price */
static bool record_last_price(PyObject *listing, uint32_t price)
{
    bool fits = true;
    if (price == NUMBER(listing, Listing, last_price))
        return true;
    wide band_bps = NUMBER(FIELD(listing, Listing, instrument), Instrument, price_band_bps);
    if (!fits || FIELD(listing, Listing, protection) != Py_None)
        return returned(PyObject_CallMethod(listing, "record_last_price", "I", price));
    wide lowest = floor_divide(price * (BASIS_POINTS - band_bps) + BASIS_POINTS - 1, BASIS_POINTS);
    wide highest = floor_divide(price * (BASIS_POINTS + band_bps), BASIS_POINTS);
    SET_NUMBER(listing, Listing, last_price, price);
    SET_NUMBER(listing, Listing, band_low, lowest > 1 ? lowest : 1);
    SET_NUMBER(listing, Listing, band_high, highest < HIGHEST_PRICE ? highest : HIGHEST_PRICE);
    return true;
}

bool record_sweep(const Book *book, Sweep sweep)
{
    return record_in_day(FIELD(book->object, Listing, day), sweep) &&
           record_last_price(book->object, sweep.last_price);
}

bool settle_protection(const Store *store, const Book *book, const Market *market, int64_t now_ns)
{
    bool fits = true;
    PyObject *listing = book->object, *protection = FIELD(listing, Listing, protection);
    bool is_at_an_edge = best_displayed(store, book, true) == NUMBER(listing, Listing, band_high) ||
                         best_displayed(store, book, false) == NUMBER(listing, Listing, band_low);
    bool is_empty = book->count == 0 && !market->hidden[true] && !market->hidden[false];
    if (!is_at_an_edge || NUMBER(protection, PriceProtection, luld_bps) == 0)
        SET_NUMBER(protection, PriceProtection, limit_since_ns, 0);
    else if (NUMBER(protection, PriceProtection, limit_since_ns) == 0 && fits)
        SET_NUMBER(protection, PriceProtection, limit_since_ns, now_ns);
    /* It asks for the range of free prices if any order rests, and that drops old trades. */
    return is_empty || NUMBER(protection, PriceProtection, volatility_bps) == 0 ||
           returned(PyObject_CallMethod(protection, "forget_old", "L", (long long)now_ns));
}
