#include "fees.h"

enum { MILLION = 1000000, ONE = 10000 };

static wide ceiling_divide(wide value, int64_t divisor)
{
    if (value != (int64_t)value)
        return value / divisor + (value % divisor > 0);
    return (int64_t)value / divisor + ((int64_t)value % divisor > 0);
}

/* Tariff.highest_fees. A schedule bounds the rates, so they always fit. */
static wide highest_fees(PyObject *tariff, wide shares, wide value)
{
    bool fits = true;
    return shares * NUMBER(tariff, Tariff, held_per_share) +
           ceiling_divide(value * NUMBER(tariff, Tariff, held_per_value), MILLION);
}

wide held_fees(PyObject *account, wide shares, wide value, bool *all_fit)
{
    bool fits = true;
    shares += NUMBER(account, AccountState, open_buy);
    value += NUMBER(account, AccountState, held_buys);
    *all_fit &= fits;
    return highest_fees(FIELD(account, AccountState, tariff), shares, value);
}

bool fees_are_covered(PyObject *account, wide shares, wide value)
{
    bool fits = true;
    wide held = NUMBER(account, AccountState, held_buys);
    wide needed = held + value + held_fees(account, shares, value, &fits);
    wide cash = NUMBER(account, AccountState, cash) - NUMBER(account, AccountState, late_cash);
    bool is_covered = needed <= cash || needed <= held + held_fees(account, 0, 0, &fits);
    return is_covered && fits;
}

/* Tariff.fee */
static int64_t fee_of(PyObject *tariff, int liquidity, uint32_t quantity, uint32_t price)
{
    bool fits = true;
    PyObject *rates = price < ONE ? FIELD(tariff, Tariff, low_rates) : FIELD(tariff, Tariff, rates);
    PyObject *rate = PyTuple_GET_ITEM(rates, liquidity);
    wide of_a_share = NUMBER(rate, Rate, per_share) * ONE + NUMBER(rate, Rate, per_value) * price;
    wide fee = ceiling_divide(of_a_share * quantity, MILLION), value = (wide)quantity * price;
    return (int64_t)(fee > value ? value : fee < -value ? -value : fee);
}

bool charge(PyObject *account, int liquidity, uint32_t quantity, uint32_t price, int64_t *fee)
{
    bool fits = true;
    *fee = fee_of(FIELD(account, AccountState, tariff), liquidity, quantity, price);
    if (*fee == 0)
        return true;
    PyObject *fees = FIELD(account, AccountState, fees);
    wide cash = NUMBER(account, AccountState, cash) - *fee;
    wide equity = NUMBER(account, AccountState, equity) - *fee;
    wide fees_paid = NUMBER(account, AccountState, fees_paid) + *fee;
    wide balance = NUMBER(fees, Fees, balance) + *fee;
    if (!fits)
        return returned(PyObject_CallMethod(account, "pay_fee", "L", (long long)*fee));
    SET_NUMBER(account, AccountState, cash, cash);
    SET_NUMBER(account, AccountState, equity, equity);
    SET_NUMBER(account, AccountState, fees_paid, fees_paid);
    SET_NUMBER(fees, Fees, balance, balance);
    return true;
}
