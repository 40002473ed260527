#include "fix_values.h"

#include "base/wire.h"
#include "gateway/gateways.h"

enum { PRICE_DECIMALS = 4, PRICE_SCALE = 10000, LONGEST_PRICE = 32, QUANTITY_DIGITS = 12 };
enum { FIRST_YEAR = 1970, LAST_YEAR = 2261, NS_DIGITS = 9 };
static const uint64_t NS_PER_SECOND = 1000000000, SECONDS_PER_DAY = 86400;

/* --- numbers ---------------------------------------------------------------------------------- */

bool parse_digits(Text text, size_t most_digits, uint64_t *number)
{
    bool all = true;
    uint64_t value = 0;
    for (size_t i = 0; i < text.size; i++) {
        all &= is_digit(text.at[i]);
        value = 10 * value + (uint8_t)(text.at[i] - '0');
    }
    *number = value;
    return all && text.size > 0 && text.size <= most_digits;
}

/* The digits before and behind the point of `12`, `12.` or `12.5`. */
static bool split_decimal(Text text, Text *whole, Text *decimals)
{
    const uint8_t *at = text.at, *end = at + text.size;
    while (at < end && is_digit(*at))
        at++;
    *whole = text_between(text.at, at);
    if (at < end && *at == '.')
        at++;
    *decimals = text_between(at, end);
    while (at < end && is_digit(*at))
        at++;
    return whole->size > 0 && at == end;
}

/* The first `places` of some decimals as a number. */
static uint64_t first_decimals(Text decimals, size_t places)
{
    uint64_t value = 0;
    for (size_t i = 0; i < places; i++)
        value = 10 * value + (i < decimals.size ? (uint8_t)(decimals.at[i] - '0') : 0);
    return value;
}

/* A decimal number in units of its last place. Further decimals must be zeros. */
static bool parse_scaled(Text text, size_t places, uint64_t scale, uint64_t *number)
{
    Text whole, decimals;
    if (!split_decimal(text, &whole, &decimals) || !parse_digits(whole, QUANTITY_DIGITS, number))
        return false;
    *number = *number * scale + first_decimals(decimals, places);
    for (size_t i = places; i < decimals.size; i++)
        if (decimals.at[i] != '0')
            return false;
    return true;
}

bool is_decimal(Text text)
{
    Text whole, decimals;
    return split_decimal(text, &whole, &decimals);
}

bool parse_quantity(Text text, uint64_t *quantity)
{
    return parse_scaled(text, 0, 1, quantity);
}

bool parse_price(Text text, uint64_t *price)
{
    return text.size <= LONGEST_PRICE && parse_scaled(text, PRICE_DECIMALS, PRICE_SCALE, price) &&
           *price <= HIGHEST_PRICE;
}

static const char PAIRS_OF_DIGITS[] = "00010203040506070809101112131415161718192021222324"
                                      "25262728293031323334353637383940414243444546474849"
                                      "50515253545556575859606162636465666768697071727374"
                                      "75767778798081828384858687888990919293949596979899";

/* The last `count` digits of a number. */
static inline uint8_t *write_digits(uint8_t *at, uint64_t number, int count)
{
    int left = count;
    for (; left >= 2; left -= 2, number /= 100)
        memcpy(at + left - 2, PAIRS_OF_DIGITS + 2 * (number % 100), 2);
    if (left)
        at[0] = '0' + number % 10;
    return at + count;
}

enum { EIGHT_DIGITS = 100000000 };

/* The eight digits of a number as the values of bytes, the first digit in the lowest byte. Each
 * step divides all parts at once: by 100 (10486 / 2**20), and then by 10 (103 / 2**10). */
static inline uint64_t spread_digits(uint32_t number)
{
    uint64_t fours = number / 10000 | (uint64_t)(number % 10000) << 32;
    uint64_t high = fours * 10486 >> 20 & 0x0000007f0000007f;
    uint64_t pairs = high | (fours - 100 * high) << 16;
    uint64_t tens = pairs * 103 >> 10 & 0x000f000f000f000f;
    return tens | (pairs - 10 * tens) << 8;
}

/* Writes eight bytes. */
static inline void store_digits(uint8_t *at, uint64_t digits)
{
    digits |= 0x3030303030303030;
#if __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__
    digits = __builtin_bswap64(digits);
#endif
    memcpy(at, &digits, sizeof digits);
}

/* A loop over the digits would end at a place that the processor cannot predict. */
static inline uint8_t *write_short_number(uint8_t *at, uint32_t number)
{
    uint64_t digits = spread_digits(number);
    int zeros = __builtin_ctzll(digits | 1ull << 56) / 8;
    store_digits(at, digits >> 8 * zeros);
    return at + 8 - zeros;
}

static __attribute__((noinline)) uint8_t *write_long_number(uint8_t *at, uint64_t number)
{
    at = write_number(at, number / EIGHT_DIGITS);
    store_digits(at, spread_digits(number % EIGHT_DIGITS));
    return at + 8;
}

uint8_t *write_number(uint8_t *at, uint64_t number)
{
    return number < EIGHT_DIGITS ? write_short_number(at, (uint32_t)number)
                                 : write_long_number(at, number);
}

uint8_t *write_price(uint8_t *at, uint64_t price)
{
    uint32_t decimals = price % PRICE_SCALE, last_two = decimals % 100;
    at = store_big(write_number(at, price / PRICE_SCALE), '.', 1);
    memcpy(at, PAIRS_OF_DIGITS + 2 * (decimals / 100), 2);
    memcpy(at + 2, PAIRS_OF_DIGITS + 2 * last_two, 2);
    return at + (last_two == 0 ? 2 : last_two % 10 == 0 ? 3 : 4);
}

uint8_t *write_average_price(uint8_t *at, uint64_t value, uint64_t quantity)
{
    if (value % quantity == 0)
        return write_price(at, value / quantity);
    unsigned __int128 millionths =
        ((unsigned __int128)value * 200 + quantity) / ((unsigned __int128)quantity * 2);
    at = store_big(write_number(at, (uint64_t)(millionths / 1000000)), '.', 1);
    at = write_digits(at, (uint64_t)(millionths % 1000000), 6);
    while (at[-1] == '0')
        at--;
    return at[-1] == '.' ? at - 1 : at;
}

/* --- times ------------------------------------------------------------------------------------ */

/* Days from 1970-01-01 to the first of a month, 1 to 13. The years of the formula start in March,
 * so that a leap day is the last day of its year. */
static uint64_t days_before(uint64_t year, uint64_t month)
{
    const uint64_t before_1970 = 719468;
    uint64_t years = month > 2 ? year : year - 1, months = month > 2 ? month - 3 : month + 9;
    return 365 * years + years / 4 - years / 100 + years / 400 + (153 * months + 2) / 5 -
           before_1970;
}

static inline bool parse_part(const uint8_t *at, size_t digits, uint64_t lowest, uint64_t highest,
                              uint64_t *part)
{
    return parse_digits((Text){at, digits}, digits, part) && *part >= lowest && *part <= highest;
}

/* Nothing, or a point and 3, 6, 9 or 12 decimals. */
static bool parse_fraction(Text text, uint64_t *ns)
{
    *ns = 0;
    if (text.size == 0)
        return true;
    Text decimals = {text.at + 1, text.size - 1};
    if (text.at[0] != '.' || decimals.size % 3 || !parse_digits(decimals, NS_DIGITS + 3, ns))
        return false;
    *ns = first_decimals(decimals, NS_DIGITS);
    return true;
}

bool parse_timestamp(Text text, uint64_t *time_ns)
{
    const size_t size = strlen("YYYYMMDD-HH:MM:SS");
    const uint8_t *at = text.at;
    uint64_t year, month, day, hour, minute, second, ns;
    if (text.size < size || at[8] != '-' || at[11] != ':' || at[14] != ':' ||
        !parse_part(at, 4, FIRST_YEAR, LAST_YEAR, &year) || !parse_part(at + 4, 2, 1, 12, &month) ||
        !parse_part(at + 6, 2, 1, 31, &day) || !parse_part(at + 9, 2, 0, 23, &hour) ||
        !parse_part(at + 12, 2, 0, 59, &minute) || !parse_part(at + 15, 2, 0, 60, &second) ||
        !parse_fraction((Text){at + size, text.size - size}, &ns))
        return false;
    uint64_t days = days_before(year, month) + day - 1;
    *time_ns = (days * SECONDS_PER_DAY + hour * 3600 + minute * 60 + second) * NS_PER_SECOND + ns;
    return day <= 28 || days < days_before(year, month + 1);
}

uint8_t *write_timestamp(uint8_t *at, uint64_t time_ns)
{
    uint64_t seconds = time_ns / NS_PER_SECOND, days = seconds / SECONDS_PER_DAY;
    uint64_t year = FIRST_YEAR + days / 366, month = 1;
    while (days >= days_before(year + 1, 1))
        year++;
    while (days >= days_before(year, month + 1))
        month++;
    at = write_digits(write_digits(at, year, 4), month, 2);
    at = store_big(write_digits(at, days - days_before(year, month) + 1, 2), '-', 1);
    at = store_big(write_digits(at, seconds / 3600 % 24, 2), ':', 1);
    at = store_big(write_digits(at, seconds / 60 % 60, 2), ':', 1);
    at = store_big(write_digits(at, seconds % 60, 2), '.', 1);
    return write_digits(at, time_ns % NS_PER_SECOND / 1000000, 3);
}
