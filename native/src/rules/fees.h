/* Fees of compact orders: oms/accounts/fee_rates.py and AccountState are the reference. */
#pragma once

#include "base/objects.h"

static inline bool pays_fees(PyObject *account)
{
    return FIELD(account, AccountState, tariff) != Py_None;
}

/* These functions are for an account that pays fees. */

/* AccountState.held_fees of a cash or margin account. */
wide held_fees(PyObject *account, wide shares, wide value, bool *all_fit);

/* refusal_of_fees for a cash account. False leaves the decision to Python. */
bool fees_are_covered(PyObject *account, wide shares, wide value);

/* AccountState.charge. False: Python has raised. */
bool charge(PyObject *account, int liquidity, uint32_t quantity, uint32_t price, int64_t *fee);
