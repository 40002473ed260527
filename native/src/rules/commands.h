/* The commands that the core can carry out, read from the bytes of a log entry (oms/commands/).
 */
#pragma once

#include "base/msgpack.h"
#include "base/wire.h"
#include "order_store/store.h"

enum { FOR_PYTHON = 0, NO_PLACE = UINT32_MAX, NO_BOOK = NO_PLACE };

/* A field that a ChangeOrder leaves out. */
#define UNCHANGED UINT64_MAX

/* "255:18446744073709551615" */
enum { LONGEST_NUMBER_NAME = 24 };

typedef struct {
    Text bytes;
    int kind;         /* FOR_PYTHON: only `bytes` is valid */
    bool is_numbered; /* then `number` is the UserRefNum, else the MsgSeqNum */
    bool renames;     /* a replace gives the order the name of the request */
    uint32_t session, book;
    uint64_t id; /* the order of a request that `is_by_id` */
    uint64_t number, channel, days_before;
    uint64_t side, order_type, time_in_force, quantity, price, group_id;
    Text name, original, memo; /* `name` is new, `original` names an order; either may be empty */
    Text account;              /* as a named request states it, or empty */
    const Mandate *mandate;    /* for that account; without one, the session's own */
    Text symbol;               /* without a `book`, one that is not listed */
    Text order_id;             /* by which a named request may name its order, too */
    bool has_terms;
    TermsChange terms;
    uint64_t name_hash, original_hash;
    uint8_t digits[2][LONGEST_NUMBER_NAME];
} Command;

/* Whether a command is about an order that exists, or did. */
static inline bool has_original(const Command *command)
{
    return command->kind != ENTER_ORDER && command->kind != ENTER_NUMBERED_ORDER;
}

/* Whether a request names its order by the order_id alone. */
static inline bool is_by_id(const Command *command)
{
    return command->kind == CANCEL_ORDER_BY_ID || command->kind == CHANGE_ORDER;
}

static inline bool is_cancel(const Command *command)
{
    return command->kind == CANCEL_ORDER || command->kind == CANCEL_ORDER_BY_ID;
}

/* The memo that the answer repeats, or NULL. */
static inline const Text *memo_of(const Command *command)
{
    bool has_memo = command->is_numbered || command->kind == CHANGE_ORDER || command->memo.size > 0;
    return has_memo ? &command->memo : NULL;
}

/* What a command with an original is about: a slot, the final status of an order that is forgotten,
 * or NAMES_NO_ORDER. */
uint32_t original_of(const Store *store, const Command *command);

/* Read the next command. The reader fails only if the bytes are not msgpack. */
void read_command(const Store *store, Reader *reader, Command *command);

/* Whether a request names no order_id, or this one. */
bool agrees_with_order_id(const Command *command, uint64_t order_id);

/* Start to fetch the memory that commands will need. With many open orders most of it is in no
 * cache, and the processor can wait for many lines at once. */
void prefetch_for(const Store *store, const Command *commands, size_t count);
