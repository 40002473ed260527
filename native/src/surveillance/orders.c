/* Entries, cancels and replaces in continuous trading: monitor.py is the reference. */
#include "surveillance.h"

#include "records/attribution.h"

/* monitor._CLIENT_ID and monitor._LONGEST_CLIENT */
enum { CLIENT_ID = 3, LONGEST_CLIENT = 64 };

/* The fields of oms.terms.Terms. */
enum { STOP_PRICE, TRAIL_AMOUNT, DISPLAY_QTY, MIN_QTY = 4, INSTRUCTIONS, PEG, PEG_OFFSET };
enum { TERMS_FIELDS = 11, LINK_FIELDS = 5 };

/* The memo of an entry or a replace, and monitor._displayed of its terms. */
typedef struct {
    Text memo;
    int64_t shown;
} Ending;

/* Read an oms.linked_orders.Link, which may be empty, and return its `is_held`. */
static bool read_is_held(Reader *reader)
{
    size_t fields = read_array(reader);
    if (fields != LINK_FIELDS)
        return fields != 0 && fail(reader);
    skip_values(reader, LINK_FIELDS - 1);
    return read_unsigned(reader) != 0;
}

/* False for fields that Python may refuse. */
static bool read_ending(OrderEvent *event, size_t fields, Ending *ending)
{
    Reader *reader = &event->rest;
    uint64_t terms[TERMS_FIELDS] = {0};
    ending->memo = fields > 0 ? read_bin(reader) : NO_TEXT;
    size_t count = fields > 1 && !read_nil(reader) ? read_array(reader) : 0;
    if (fields > 4 || count > TERMS_FIELDS) /* the fourth is the echo of a replace */
        return false;
    for (size_t i = 0; i < count; i++) {
        bool is_below = i == PEG_OFFSET && reader->at < reader->end && starts_negative(*reader->at);
        terms[i] = is_below ? read_negative(reader) : read_unsigned(reader);
    }
    bool is_held = fields > 2 && read_is_held(reader) && count > 0;
    uint64_t leaves = (uint64_t)event->leaves_qty;
    bool is_unseen = terms[INSTRUCTIONS] & (HIDDEN | ALL_OR_NONE | MIDPOINT_BOOK) ||
                     terms[MIN_QTY] || terms[PEG] || terms[STOP_PRICE] || terms[TRAIL_AMOUNT];
    uint64_t most = terms[DISPLAY_QTY] ? terms[DISPLAY_QTY] : leaves;
    ending->shown = is_unseen || is_held ? 0 : (int64_t)Py_MIN(leaves, most);
    return !reader->failed;
}

static bool may_rest(const OrderEvent *event)
{
    return event->time_in_force == DAY || event->time_in_force == GTC ||
           event->time_in_force == GTD;
}

/* Monitor._activity, borrowed. `client` is NULL or a client code. NULL stands for None. */
PyObject *activity_of(Watch *watch, const OrderEvent *event, PyObject *client)
{
    PyObject *party = Py_NewRef(find_or_same(watch->parties, event->account));
    if (PyUnicode_GET_LENGTH(party) == 0) { /* notes.MANY_CLIENTS */
        Py_DECREF(party);
        if (client == NULL)
            return NULL;
        party = allocated(PyUnicode_FromFormat("%U for %U", event->account, client));
    }
    PyObject *activities = AT(event->instrument, Instrument, activities);
    PyObject *activity = find(activities, party);
    if (activity == NULL) {
        activity = new_like(learned.blank_activity);
        PUT(activity, Activity, party, party);
        PUT(activity, Activity, symbol, AT(event->instrument, Instrument, symbol));
        PUT(activity, Activity, since_seq, MEMORY(event_seq));
        changed(PyDict_SetItem(activities, party, activity));
        Py_DECREF(activity);
    }
    Py_DECREF(party);
    return activity;
}

/* Activity.start_second, unless the present second has been started. */
void reach_second(Watch *watch, PyObject *activity)
{
    if (GET(activity, Activity, second) == VALUE(MEMORY(second)))
        return;
    PUT(activity, Activity, second, MEMORY(second));
    PUT(activity, Activity, first_seq, MEMORY(event_seq));
    set_number(&AT(activity, Activity, messages), 0);
    set_number(&AT(activity, Activity, fleeting), 0);
    set_number(&AT(activity, Activity, executions), 0);
}

/* Monitor._count. It counts nothing, and returns false, if the message starts a day or a burst. */
static bool count_message(Watch *watch, PyObject *instrument, PyObject *activity)
{
    bool is_first = GET(instrument, Instrument, messages) == 0;
    if (is_first && watch->time_ns - GET(instrument, Instrument, day_start_ns) >= DAY_NS)
        return false;
    if (activity) {
        reach_second(watch, activity);
        if (GET(activity, Activity, messages) + 1 == RULE(quote_stuffing, QuoteStuffing, messages))
            return false;
        ADD(activity, Activity, messages, 1);
    }
    if (is_first)
        changed(PyList_Append(MEMORY(busy), instrument));
    ADD(instrument, Instrument, messages, 1);
    return true;
}

static void set_incoming(Watch *watch, const OrderEvent *event, PyObject *activity, bool is_own)
{
    PyObject *incoming =
        PyTuple_Pack(3, event->order_id, activity ? activity : Py_None, flag_of(is_own));
    Py_SETREF(MEMORY(incoming), allocated(incoming));
    PUT(watch->memory, Memory, evicted, Py_None);
}

static void add_shown(Watch *watch, PyObject *order, wide shares)
{
    PyObject *shown = AT(AT(order, Placed, activity), Activity, shown);
    add_amount(watch, of_side(shown, FLAG(order, Placed, is_buy)), shares);
}

/* Placed.show_at_most */
void show_at_most(Watch *watch, PyObject *order, wide shares)
{
    if (shares < GET(order, Placed, shown)) {
        add_shown(watch, order, shares - GET(order, Placed, shown));
        set_number(&AT(order, Placed, shown), shares);
    }
}

/* Memory.drop_order, which may free the order. */
void drop_placed(Watch *watch, PyObject *order)
{
    Py_INCREF(order);
    add_shown(watch, order, -GET(order, Placed, shown));
    discard(MEMORY(orders), AT(order, Placed, order_id));
    discard(AT(AT(order, Placed, activity), Activity, resting), AT(order, Placed, order_id));
    Py_DECREF(order);
}

static bool improves(Watch *watch, const OrderEvent *event)
{
    PyObject *keys = AT(AT(event->instrument, Instrument, book), Book, keys);
    PyObject *best = last_of(PyTuple_GET_ITEM(keys, event->is_buy));
    return best && (event->is_buy ? event->price : -event->price) > VALUE(best);
}

static PyObject *new_placed(Watch *watch, const OrderEvent *event, PyObject *activity,
                            int64_t shown, bool is_own)
{
    PyObject *order = untracked(learned.Placed->tp_alloc(learned.Placed, 0));
    PUT(order, Placed, activity, activity);
    PUT(order, Placed, order_id, event->order_id);
    PUT(order, Placed, account, event->account);
    PUT(order, Placed, event_seq, MEMORY(event_seq));
    PUT(order, Placed, time_ns, MEMORY(time_ns));
    PUT(order, Placed, is_buy, flag_of(event->is_buy));
    AT(order, Placed, price) = int_of_amount(event->price);
    AT(order, Placed, size) = int_of_amount(shown);
    PUT(order, Placed, shown, AT(order, Placed, size));
    PUT(order, Placed, is_own, flag_of(is_own));
    PUT(order, Placed, improves, flag_of(improves(watch, event)));
    AT(order, Placed, executed) = new_number(0);
    AT(order, Placed, pulled) = new_number(0);
    PUT(order, Placed, pull, Py_None);
    return order;
}

/* Monitor._place */
static void place(Watch *watch, const OrderEvent *event, PyObject *activity, int64_t shown,
                  bool is_own)
{
    PyObject *order = find(MEMORY(orders), event->order_id);
    if (order)
        drop_placed(watch, order);
    order = new_placed(watch, event, activity, shown, is_own);
    changed(PyDict_SetItem(MEMORY(orders), event->order_id, order));
    changed(PyDict_SetItem(AT(activity, Activity, resting), event->order_id, order));
    add_shown(watch, order, shown);
    Py_DECREF(order);
    PyObject *fill = last_of(AT(activity, Activity, fills));
    if (shown && fill && FLAG(fill, Fill, is_buy) != event->is_buy &&
        layer_may_matter(watch, event->instrument, activity))
        ASK_JUDGE("take_layer", "OO", event->instrument, activity);
}

/* Monitor._pull. The means of a plain cancel is the empty text. */
static void pull(Watch *watch, PyObject *order, int64_t left, PyObject *means)
{
    if (GET(order, Placed, shown) == 0)
        return;
    PyObject *activity = AT(order, Placed, activity);
    wide shares = GET(order, Placed, shown) - left;
    ADD_AMOUNT(order, Placed, pulled, shares);
    add_to(watch, of_side(AT(activity, Activity, canceled), FLAG(order, Placed, is_buy)), shares);
    ADD(activity, Activity, removed, shares);
    Py_SETREF(AT(order, Placed, pull),
              untracked(PyTuple_Pack(3, MEMORY(event_seq), MEMORY(time_ns), means)));
    show_at_most(watch, order, left);
    if (left == 0) {
        keep_latest(AT(activity, Activity, pulled), order, PULLED_KEPT);
        wide fleeting_ns = RULE(quote_stuffing, QuoteStuffing, fleeting_ms) * MILLISECOND_NS;
        if (watch->time_ns - GET(order, Placed, time_ns) <= fleeting_ns)
            ADD(activity, Activity, fleeting, PyUnicode_GET_LENGTH(means) ? 1 : 2);
    }
    if (pull_may_matter(watch, activity, order))
        ASK_JUDGE("take_pull", "OO", activity, order);
}

/* Whether the firm of the order has traded the instrument for itself. */
static bool has_desk(Watch *watch, const OrderEvent *event)
{
    if (!has_items(MEMORY(desks)))
        return false;
    PyObject *firm = find_or_same(MEMORY(firms), event->account);
    PyObject *key = allocated(PyTuple_Pack(2, firm, AT(event->instrument, Instrument, symbol)));
    bool is_found = find(MEMORY(desks), key) != NULL;
    Py_DECREF(key);
    return is_found;
}

static bool enter(Watch *watch, const OrderEvent *event, int64_t shown, bool is_own,
                  PyObject *client)
{
    PyObject *activity = activity_of(watch, event, client);
    if (!count_message(watch, event->instrument, activity))
        return false;
    if (client)
        changed(PyDict_SetItem(MEMORY(clients), event->order_id, client));
    set_incoming(watch, event, activity, is_own);
    if (activity && may_rest(event))
        place(watch, event, activity, shown, is_own);
    return true;
}

/* The client code among the parties that the core has read; NULL if there is none. */
static PyObject *new_client(const Attribution *attribution)
{
    for (size_t i = 0; i < attribution->party_count; i++) {
        Text id = attribution->parties[i].id;
        if (attribution->parties[i].role == CLIENT_ID)
            return allocated(new_str((Text){id.at, Py_MIN(id.size, (size_t)LONGEST_CLIENT)}));
    }
    return NULL;
}

/* Monitor._accepted. Python gets the orders for auctions, and those that a desk may run ahead of.
 */
bool take_accepted(Watch *watch, OrderEvent *event)
{
    Ending ending;
    bool is_immediate = event->time_in_force == IOC || event->time_in_force == FOK;
    if (!FLAG(event->instrument, Instrument, is_trading) || !(may_rest(event) || is_immediate) ||
        !read_ending(event, event->more, &ending))
        return false;
    if (ending.memo.size == 0)
        return enter(watch, event, ending.shown, false, NULL);
    Attribution attribution;
    read_attribution(ending.memo, &attribution);
    Text rest = attribution.rest;
    PyObject *stated = CALL(learned.attribution, "y#", rest.at, (Py_ssize_t)rest.size);
    if (stated == NULL)
        return false;
    PyObject *client = new_client(&attribution);
    client = client ? client : Py_NewRef(PyTuple_GET_ITEM(stated, 2));
    bool is_own = is_true(PyTuple_GET_ITEM(stated, 0));
    bool is_taken =
        !(is_true(PyTuple_GET_ITEM(stated, 1)) && has_desk(watch, event)) &&
        enter(watch, event, ending.shown, is_own, PyUnicode_GET_LENGTH(client) ? client : NULL);
    Py_DECREF(client);
    Py_DECREF(stated);
    return is_taken;
}

/* The party of a cancel or a replace, as in Monitor._count_change. */
static PyObject *changer_of(Watch *watch, const OrderEvent *event, PyObject *order)
{
    return order ? AT(order, Placed, activity) : activity_of(watch, event, NULL);
}

/* Read `prevented`, and return whether its order was the resting one. An empty one fails. */
static bool read_prevented(Reader *reader)
{
    if (read_array(reader) < 3)
        return fail(reader);
    read_unsigned(reader); /* shares */
    read_unsigned(reader); /* price */
    uint64_t liquidity = read_unsigned(reader);
    return !removes_liquidity(liquidity);
}

/* Borrowed. NULL for a reason that is left to Python. */
static PyObject *means_of(uint64_t reason)
{
    PyObject *number = new_unsigned(reason), *means = find(learned.means, number);
    Py_DECREF(number);
    return means;
}

/* Whether an OrderReduced has a link, which follows its `prevented` and its terms. */
static bool is_linked(OrderEvent *event)
{
    if (event->more <= 3)
        return false;
    skip_values(&event->rest, 1);
    return read_array(&event->rest) > 0 || event->rest.failed;
}

/* Monitor._reduced, after self-trade prevention. */
bool take_reduced(Watch *watch, OrderEvent *event)
{
    read_unsigned(&event->rest); /* canceled_qty */
    bool was_resting = read_prevented(&event->rest);
    PyObject *means = means_of(CANCELED_AS_SELF_TRADE);
    if (event->rest.failed || is_linked(event) || !means || find(MEMORY(called), event->order_id))
        return false;
    PyObject *order = find(MEMORY(orders), event->order_id);
    if (order && was_resting) {
        PUT(watch->memory, Memory, evicted, order);
        if (event->leaves_qty < GET(order, Placed, shown))
            pull(watch, order, event->leaves_qty, means);
    } else if (order) {
        show_at_most(watch, order, event->leaves_qty);
    }
    return true;
}

/* Monitor._canceled */
bool take_canceled(Watch *watch, OrderEvent *event)
{
    read_str(&event->rest);      /* orig_cl_ord_id */
    read_unsigned(&event->rest); /* canceled_qty */
    uint64_t reason = read_unsigned(&event->rest);
    bool is_prevented = reason == CANCELED_AS_SELF_TRADE;
    PyObject *means = is_prevented && !read_prevented(&event->rest) ? Py_None : means_of(reason);
    if (event->rest.failed || means == NULL || find(MEMORY(called), event->order_id))
        return false;
    PyObject *order = find(MEMORY(orders), event->order_id);
    if (order && is_prevented && means != Py_None)
        PUT(watch->memory, Memory, evicted, order);
    if (reason == CANCELED_BY_USER &&
        !count_message(watch, event->instrument, changer_of(watch, event, order)))
        return false;
    if (order && means != Py_None)
        pull(watch, order, 0, means);
    if (order)
        drop_placed(watch, order);
    discard(MEMORY(clients), event->order_id);
    return true;
}

/* Monitor._replaced */
bool take_replaced(Watch *watch, OrderEvent *event)
{
    Ending ending;
    read_str(&event->rest); /* orig_cl_ord_id */
    if (event->rest.failed || !read_ending(event, event->more - 1, &ending) ||
        !FLAG(event->instrument, Instrument, is_trading) || find(MEMORY(called), event->order_id))
        return false;
    PyObject *order = find(MEMORY(orders), event->order_id);
    PyObject *activity = changer_of(watch, event, order);
    if (!count_message(watch, event->instrument, activity))
        return false;
    bool is_own = order && FLAG(order, Placed, is_own);
    int64_t leaves = event->leaves_qty;
    set_incoming(watch, event, activity, is_own);
    if (order) {
        wide shown = GET(order, Placed, shown);
        if (GET(order, Placed, price) == event->price && leaves > 0 && leaves <= shown) {
            if (leaves < shown)
                pull(watch, order, leaves, learned.reduction);
            return true;
        }
        pull(watch, order, 0, learned.replace);
        drop_placed(watch, order);
    }
    if (activity && leaves > 0 && may_rest(event))
        place(watch, event, activity, ending.shown, is_own);
    return true;
}
