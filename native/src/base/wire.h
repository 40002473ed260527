/* The numbers that commands and events carry. They are stored in logs, so they never change.
 * oms/commands/, oms/events/ and matching/types.py define them. */
#pragma once

#include "common.h"

enum {
    ENTER_ORDER = 1,
    REPLACE_ORDER = 2,
    CANCEL_ORDER = 3,
    ENTER_NUMBERED_ORDER = 5,
    REPLACE_NUMBERED_ORDER = 6,
    REDUCE_NUMBERED_ORDER = 7,
    CANCEL_ORDER_BY_ID = 25,
    CHANGE_ORDER = 26,
};

enum {
    ORDER_ACCEPTED = 1,
    ORDER_EXECUTED = 2,
    ORDER_CANCELED = 3,
    ORDER_REPLACED = 4,
    ORDER_REJECTED = 5,
    CANCEL_REJECTED = 6,
    ORDER_REDUCED = 8,
    BOOK_ADDED = 30,
    BOOK_REDUCED = 31,
    BOOK_DELETED = 32,
    BOOK_REPLACED = 33,
    ORDER_TRIGGERED = 40,
    ORDER_RESTATED = 41,
    SESSION_WAITS = 140,
    SESSION_CONTINUES = 141,
    ORDER_ACTIVATED = 180,
    ORDER_EXECUTED_AWAY = 215,
};

/* Number of fields with which every event about an order starts. */
enum { ORDER_FIELDS = 16 };

/* oms.attribution */
enum { FIX_MEMO = 'F', LONGEST_FIX_MEMO = 1024 };

enum { BUY = 1, SELL = 2, SELL_SHORT = 5, SELL_SHORT_EXEMPT = 6, SAME_SIDE = 127 };
enum { MARKET = 1, LIMIT = 2, STOP = 3, STOP_LIMIT = 4, PEGGED = 'P' };
enum { DAY = 0, GTC = 1, IOC = 3, FOK = 4, GTD = 6, SAME_TIME_IN_FORCE = 127 };
enum { NEW = 0, PARTIALLY_FILLED = 1, FILLED = 2, CANCELED = 4, REJECTED = 8, EXPIRED = 'C' };
enum {
    CANCELED_BY_USER = 1,
    CANCELED_AS_IOC = 2,
    CANCELED_AS_FOK = 3,
    CANCELED_AT_THE_BAND = 4,
    CANCELED_IN_MASS = 8,
    CANCELED_AS_SELF_TRADE = 20,
    CANCELED_AS_POST_ONLY = 26,
    CANCELED_WITHOUT_SHARES = 27,
};
enum {
    LIQUIDITY_ADDED = 1,
    LIQUIDITY_REMOVED = 2,
    LIQUIDITY_ADDED_HIDDEN = 5,
    LIQUIDITY_ADDED_RESERVE = 8,
    LIQUIDITY_ADDED_AT_MIDPOINT = 9,
    LIQUIDITY_REMOVED_AT_MIDPOINT = 10,
    LIQUIDITY_ADDED_IN_MIDPOINT_BOOK = 11,
    LIQUIDITY_REMOVED_IN_MIDPOINT_BOOK = 12,
};

static inline bool removes_liquidity(uint64_t liquidity)
{
    return liquidity == LIQUIDITY_REMOVED || liquidity == LIQUIDITY_REMOVED_AT_MIDPOINT ||
           liquidity == LIQUIDITY_REMOVED_IN_MIDPOINT_BOOK;
}

static inline bool adds_undisplayed(uint64_t liquidity)
{
    return liquidity == LIQUIDITY_ADDED_HIDDEN || liquidity == LIQUIDITY_ADDED_RESERVE ||
           liquidity == LIQUIDITY_ADDED_AT_MIDPOINT ||
           liquidity == LIQUIDITY_ADDED_IN_MIDPOINT_BOOK;
}

enum {
    UNKNOWN_SYMBOL = 1,
    QUANTITY_NOT_ROUND_LOT = 8,
    QUANTITY_TOO_LARGE = 9,
    PRICE_OFF_GRID = 11,
    PRICE_OUT_OF_BAND = 12,
    ORDER_VALUE_TOO_LARGE = 13,
    UNKNOWN_ORDER = 16,
    TOO_LATE = 17,
    POST_ONLY_WOULD_TRADE = 31,
};
enum { HIDDEN = 1, POST_ONLY = 2, ALL_OR_NONE = 4, MIDPOINT_BOOK = 512 };
enum { PRIMARY_PEG = 1, MARKET_PEG = 2, MIDPOINT_PEG = 3 };
enum { CANCEL_NEWEST = 1, CANCEL_OLDEST = 2, CANCEL_BOTH = 3, DECREMENT = 4 };
enum { RESPONSE_TO_CANCEL = 1, RESPONSE_TO_REPLACE = 2 };
enum { TRADING = 2 };
enum { CASH_ACCOUNT = 1, MARGIN_ACCOUNT = 2, HOUSE_ACCOUNT = 3 };
enum { CHANNEL_BITS = 8, HIGHEST_CHANNEL = 255 };
enum { HIGHEST_PRICE = 1999999900, BASIS_POINTS = 10000 };
