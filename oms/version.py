"""The versions of the rules that the state machine applies, and how they differ."""

from __future__ import annotations

from typing import Final

RULES_VERSION: Final = 8
"""Incremented, at most once per release, when commands are added or when existing commands produce
different events or a different state hash. Each log entry names the rules under which it was
proposed and is applied under them. Otherwise nodes could report different results for one log."""
OLDEST_RULES_VERSION: Final = 3
"""Entries of this and all later versions are applied as by the release that wrote them."""
SHARED_RULES_VERSION: Final = 5
"""The oldest version under which this program runs in one cluster with an earlier release, until
`exchange cluster upgrade --finish`. docs/operate/upgrade.md says what a release must keep for
that."""
USERS_MAX: Final = 2_000_000


class Rules:
    """The rules of one version, by name. A handler asks for the rule that it means, never for the
    number. A new command needs no rule here, because no older entry contains it."""

    def __init__(self, version: int) -> None:
        self.version = version
        since_4 = version >= 4
        since_5 = version >= 5
        since_6 = version >= 6
        since_7 = version >= 7
        since_8 = version >= 8

        # Orders
        self.replace_can_fill = since_4
        """A replace whose total is already executed fills the order instead of canceling it."""
        self.values_sales_at_the_auction_price = since_4
        """While orders are collected, a sale is valued at no less than the last price."""
        self.reports_lasting_terms = since_4
        """Every report about an order with a stop price or an expire time has its terms."""
        self.tells_hidden_liquidity_apart = since_4
        """Executions distinguish hidden orders, reserves and midpoint pegs."""
        self.tells_why_market_orders_end = since_4
        """A market order that finds no shares at all has a reason of its own."""
        self.cancels_in_parts = since_4
        """Cancels of many orders proceed in parts (ContinueWork), also after an emergency close."""
        self.bounds_cancels = since_5
        """A part of a mass cancel is bounded by what it visits, and sessions take turns."""
        self.canceled_orders_do_not_trade = since_8
        """No order trades once its mass cancel or cancel on disconnect is accepted, as under a kill
        switch. A quarantine sets such cancels aside until it ends, instead of giving them up."""
        self.works_in_pieces = since_5
        """Large sweeps, chains of stop orders and moves of pegged orders continue in later entries,
        and commands wait for them. A post-only order passes only so many of its own group."""
        self.bounds_queries = since_5
        """A long answer counts as work, many users are listed in pieces, and a list of positions
        says how many it omits."""
        self.replace_may_omit_time_in_force = since_5
        """A ReplaceOrder with SAME_TIME_IN_FORCE keeps the order's time in force."""
        self.repeats_outlast_the_day = since_7
        """An order that is repeated just after the change of day is not entered again."""
        self.routes_orders = since_5
        """An order may be routable, or an intermarket sweep."""
        self.protects_each_trade = since_6
        """The prices of venues also bound resting orders, count beyond the band and while this
        exchange's own prices cross them, and lead pegged orders and the band. Those from before a
        corporate action do not count."""
        self.routes_by_depth = since_6
        """An order that may route takes all known levels of venues, also beyond the band in its
        favour, and with its odd lot. It waits for the price behind a venue's last level."""
        self.keeps_venue_fills = since_6
        """A fill at a venue takes a number from the series of match numbers, and the state keeps
        it, so that it can be busted or corrected."""
        self.trails_by_percent = since_5
        """The trail of a stop order may be a percentage."""
        self.trails_leave_a_stop_price = since_6
        """A trailing sale is rejected if its stop price would not be above 0."""
        self.exits_follow_positions = since_6
        """An exit closes only shares that its position has, and no other order, check of the
        account or liquidation takes it away. An OCO needs a position."""
        self.partial_entries_keep_exits = since_6
        """The shares of a partly filled entry have their stop-loss at once, and keep both exits
        when the rest of the entry ends."""
        self.delays_every_taker = since_6
        """Under fair access an order waits at the start of any turn in which it could trade, and
        its firm cannot change the outcome meanwhile."""
        self.stop_losses_wait = since_6
        """A triggered stop-loss that cannot trade waits outside the book instead of ending."""
        self.closing_stops_are_exits = since_7
        """A stop order outside a list is a stop-loss too, if it only closes a position."""
        self.triggered_stops_keep_their_price = since_8
        """A replace is rejected if it gives a triggered stop order another stop price or trail."""
        self.has_midpoint_books = since_7
        """An order may choose the midpoint book."""
        self.midpoint_sets_no_price = since_8
        """Its trades count only for the statistics. It is closed while the spread is wider than a
        band, is open at a spread of 0.0001, and takes a midpoint peg as one of its own orders."""
        self.names_the_refused_order = since_6
        """The rejection of a list says which of its orders has failed a check."""

        # Accounts
        self.describes_accounts = since_5
        """A web session learns of new sessions, and of positions that change without a trade."""
        self.explains_balances = since_5
        """Each movement of cash or shares that is not a trade has an event, and so have reference
        data and closing balances. Shares that open sales hold cannot be taken out, and the type of
        an account must fit its balances."""
        self.shows_the_ended_day = since_7
        """The daily P&L of a day stays until the next one starts."""
        self.guards_payments = since_6
        """The state keeps recent payments and the sums over all accounts, which have a bound. A
        correction has its note, and can be reversed."""
        self.bounds_all_bookings = since_7
        """That bound also holds for corporate actions, exercises and close-outs, and for the shares
        of each account. A balance beyond it may shrink."""
        self.notes_funded_accounts = since_7
        """The state records that a payment has reached an account with play money."""
        self.guards_real_money = since_8
        """It also records a payment from before rules 7, when it forgets that booking.
        The record of a withdrawal warns that its account may have won play money."""
        self.keeps_kyc_findings = since_6
        """An adverse result of the KYC provider takes effect whatever its time, and is recorded.
        The provider's other results continue during a review."""
        self.reviews_count_as_statuses = since_6
        """For members, a review is the exchange's status REDUCING also when another status is set,
        and its cancels are those of a kill switch."""

        # Holds and limits
        self.purchases_stay_within_holds = since_5
        """A purchase that can trade above its held price is held again, bounded or canceled."""
        self.market_orders_use_all_funds = since_7
        """A market order that its account cannot cover at the edge of the band is checked at the
        best price, and trades as far as it is covered. For an auction, the last price counts."""
        self.orders_keep_their_amounts = since_7
        """A notional order without a limit is bounded by its amount also after it has waited."""
        self.limits_use_the_worst_price = since_5
        """A sale counts at the highest price at which it can trade, and is held again when that
        rises. The value of an order includes its executions at their prices."""
        self.moved_limits_count_at_once = since_6
        """A triggered sale whose limit moves into the band needs the margin of its new limit at
        once, as it does after a restore, and not only when it trades or rests."""
        self.only_market_trades_move_marks = since_5
        """Trades within a firm, and small ones, do not move the price at which positions count."""
        self.marks_follow_the_market = since_6
        """Small trades move a mark together, and recent quotes bound it. The mark at the close is
        the closing price for all readers."""
        self.quotes_move_marks = since_7
        """A bid or an offer that has stood moves a mark, also that of a venue. A trade needs no
        confirmation."""
        self.caps_quotes_after_self_trades = version == 7
        """After a trade of an account with itself or with a liquidation, quotes move the mark by at
        most one band a day."""
        self.one_firm_moves_marks = since_8
        """On an exchange with one firm, a trade between two accounts counts for the mark."""
        self.credit_rises_in_steps = since_6
        """The values that give credit follow a favourable close by one limited step a date."""
        self.closing_passes_limits = since_5
        """An order that only closes a position passes the limits of the day."""
        self.sales_use_up_locates = since_5
        """A locate covers the short sales of its day, whatever the position."""
        self.names_exits_of_a_sale = since_8
        """The rejection of a short sale in a cash account says if exits hold its shares."""
        self.firm_limits_block = since_8
        """A risk user's limit on the loss or the net value blocks, unless an action is chosen."""
        self.warns_each_session = since_8
        """A warning about a limit goes to each session of its account or firm, not to the first."""
        self.limits_the_day_loss = since_5
        """A SetLimits may have a limit on the loss of the day."""

        # Corporate actions and busts
        self.keeps_position_history = since_5
        """A position keeps its latest changes, so that a bust can restore its cost."""
        self.busts_reverse_actions = since_5
        """A bust also reverses what corporate actions have made of the trade."""
        self.busts_correct_the_close = since_5
        """A bust after the close corrects its prices, and the base of the next day's result."""
        self.busts_reach_unsettled_days = since_7
        """Trades from before the previous day can be busted until their day has settled."""
        self.busts_follow_allocations = since_6
        """A bust takes its trade out of the allocation of the order, also on the next day."""
        self.checks_corporate_actions = since_5
        """An action is refused with its cause, divides the cost, and books each holder's change.
        The state records it, so that old prices can be adjusted."""
        self.keeps_dividends = since_6
        """The state keeps the terms and the holders of dividends, so that one can be corrected."""
        self.dividends_adjust_orders = since_6
        """A dividend lowers the prices of lasting orders instead of canceling them."""
        self.splits_adjust_orders = since_7
        """A forward split converts lasting orders instead of canceling them."""
        self.marks_ended_instruments = since_5
        """A delisted, merged or expired instrument gives no credit, and does not open."""
        self.assigns_exercises = since_5
        """Short positions in rights deliver the shares of an exercise before the issuer does."""
        self.odd_lots_close = since_5
        """An order for a part of a lot passes if it leaves a position of whole lots."""
        self.margin_at_worst_price = since_5
        """Margin, concentration and sectors count an order at the worst price at which it can
        trade, and an account without credit can only close."""
        self.withholds_gains = since_5
        """Gains of the day give no credit, and cannot leave the account."""
        self.calls_accounts = since_5
        """An account that breaks the rule of its type gets a call."""
        self.liquidation_ends_calls = since_7
        """A liquidation goes on until its call ends, also beyond its collar, and a call says for
        what it waits. The credit values do not prolong a call."""
        self.liquidates_without_a_session = since_8
        """An account without an active session is liquidated in its web session."""
        self.revalues_in_pieces = since_5
        """Revaluations, also the day's last, continue in later entries."""
        self.follows_settlement = since_5
        """The state keeps the settlement dates of the last days, and the day's first order."""
        self.guarantees_settlement = since_7
        """From the first such run on, each account settles with the central counterparty alone,
        its money is netted over all instruments, and a margin account borrows despite a call. A
        fail that equity covers restricts nothing, and one run reaches the present date, however
        long ago the last one was."""
        self.pays_out_at_cost = since_6
        """A payout counts no position above its cost, and no proceeds of a short position. That
        also holds for a house account, and for the debts of a firm. Shares from a corporate action
        are as unsettled as the old ones, and the nodes take the ledger's receivables. A delivery
        that adds to a short position is a payout."""
        self.lends_at_marks = since_7
        """Orders get credit at the mark, and a purchase with own cash needs none. Payouts count
        positions at their credit values. In place of the cost and the debts of a firm, they leave
        the gains that uncovered accounts may have lost. `Ledger.lends_at_marks` has a copy."""
        self.lends_at_credit_values = since_8
        """An order also needs the maintenance margin at the credit prices. Gains of the day count,
        and none is held: only the partners of an uncovered account keep their gain from it.
        `Ledger.lends_at_credit_values` has a copy."""
        self.states_moved_cash = since_7
        """With each balance, a partition states the cash that has moved into the sub-account."""
        self.judges_whole_accounts = since_7
        """Partitions state the figures of their sub-accounts. Orders, payouts, calls and
        liquidations follow from their sum, and a run of settlement waits for the cash of others."""
        self.converted_cash_is_in_time = since_8
        """A corporate action on shares that are sold and not delivered lowers no buying power."""
        self.counts_unsettled_shares_once = since_8
        """A refusal names no more unsettled shares than the position has."""
        self.states_margin_calls = since_6
        """A statement of all balances names the accounts below their margin. From the first such
        statement on, the ledger of clearing pays creditors only what debtors have covered."""

        # FIX orders
        self.orders_keep_their_echo = since_8
        """An order keeps the memo of its FIX request, and each of its events repeats it."""
        self.cancel_may_omit_side = since_8
        """A CancelOrder may have SAME_SIDE."""

        # Numbered orders
        self.numbered_orders_end_with_the_day = since_4
        """The expire time of a numbered order is a duration, and the order ends with the day."""
        self.numbered_post_only_is_canceled = since_4
        """A numbered post-only order that would trade is accepted and canceled, not rejected."""
        self.numbered_replace_changes_kind = since_4
        """A numbered replace may change the order's kind, and always loses priority."""
        self.mass_cancel_is_exact = since_4
        """MassCancel distinguishes the kinds of sale, and can select orders without a group."""

        # The market
        self.indicates_in_each_second = since_4
        """Auction indications are published once in each second of the clock."""
        self.day_starts_with_its_orders = since_4
        """A day starts with BookAdded for the orders that carry over."""
        self.busts_reach_the_previous_day = since_4
        """Trades of the previous day can be busted, so a bust checks that it is still possible."""
        self.breakers_compare_exactly = since_4
        """Circuit breakers compare the index without rounding."""
        self.indices_ignore_cheap_trades = since_6
        """Indices and circuit breakers use only the trades that move marks."""
        self.bands_pause = since_7
        """Lasting interest beyond the band starts an auction, and only that takes a waiting
        stop-loss further. A call is extended once, the closing collar widens, and orders without a
        limit do not trade with stub quotes."""
        self.has_one_band = since_8
        """The band follows a narrow quote, reaches a tick, and is wider for cheap shares. A
        repeated limit order may rest beyond it, and a market order starts no call. Each auction
        trades within its collar, which only limit orders widen. Stop-losses have no reach."""
        self.restricts_short_sales = since_4
        """A SetProtection may have the decline that restricts short sales."""
        self.changes_market_in_pieces = since_5
        """Large auctions, phases, ticks and the change of day continue in later entries."""
        self.learns_missed_halts = since_7
        """A partition that was away reads the others before it matches, and a halt that has ended
        meanwhile still cancels its orders. Any partition takes the end of a day."""

        # Long work
        self.completes_instruments = since_6
        """A tick or a phase that reaches an instrument gives it enough room for routine work."""
        self.still_pegs_are_not_behind = since_7
        """A venue's quote starts no work for a pegged order that fair access holds at its price.
        That order follows again when its account moves to another firm."""
        self.ticks_skip_the_unchanged = since_7
        """A tick spends only a glance on an instrument in which nothing is due, and a revaluation
        on an account without a new mark."""
        self.revalues_cheaply = since_8
        """The positions in a revaluation cost what they cost in the compiled core, unless their
        account has a limit on its loss or the day ends. Those without a new mark cost nothing."""
        self.drains_lines = since_6
        """Waiting commands follow the command that lets them go ahead, and count by their cost.
        A paused session leaves the lines of instruments."""
        self.sweeps_plain_orders = since_6
        """A trade of two plain orders, and a count of shares by price levels, cost what they cost
        in the compiled core."""
        self.moves_many_pegs = since_6
        """A command moves four times as many pegged orders at no cost, and their counts of shares
        are part of that."""
        self.rations_work = since_6
        """A session is paused while its firm has caused more than its share of costly work."""
        self.bursts_give_way = since_7
        """After a costly command, its session's cancels and the waiting commands of other sessions
        go first. A mass cancel keeps the instruments for which it competes until it is done."""
        self.logons_pass = since_7
        """A logon does not wait for the earlier commands of its session."""

        # Operators
        self.lists_what_passes_alone = since_5
        """With two operators, each command waits unless its declaration lets it pass alone. A
        proposal holds only what it changes, and a wrong command is refused instead of ignored."""
        self.names_commands_by_group = since_6
        """A refusal names a command with its group, as in `exchange config apply`."""
        self.waiting_actions_keep_closed = since_5
        """An instrument does not open while a corporate action waits for a second operator."""
        self.operates_in_pieces = since_5
        """A command waits for what it needs, and large work continues in later entries."""
        self.ignores_outdated_prices = since_5
        """The prices in a BustTrades are not used if they count trades that the day has not."""
        self.records_outside_payments = since_8
        """BookAgain repeats buy-ins and sell-outs, and the refusal of a payout after a loss names
        the command for one that has been made."""
        self.partitions_record_losses = since_7
        """The release of a new log counts as a loss of history, and each partition learns of the
        unconfirmed losses of the others."""

        # Users
        self.separates_users = version >= 5
        """The hashes of a user go only to the kind of process at which the user logs in."""
        self.reports_revocations = since_5
        """Readers learn that a user with an account is revoked, and can erase its data."""
        self.reports_former_officers = since_6
        """They also learn that a compliance officer is revoked, or gets another role."""
        self.describes_first_users = since_6
        """With the first user of an account, web gateways learn its FIX and OUCH sessions."""
        self.has_risk_and_compliance_users = since_5
        """A user may have one of these two roles."""
        self.knows_who_added_viewers = since_6
        """The state records who has seen the password of a viewer of the operations page, because
        the viewer can become an operator."""
        self.keeps_cohorts = since_7
        """The state records the invitation code with which a customer has signed up, and a new
        address leaves the customers in the order of their sign-ups."""

        # The state
        self.hashes_the_snapshot = since_5
        """The state hash is the SHA-256 of the parts of a snapshot."""

        # The feed
        self.feed_ends_with_the_day = since_4
        """End of Messages follows End of System Hours, instead of starting the next day."""
        self.feed_indicates_the_paired_price = since_4
        """The reference price of an indication is the price of its paired shares."""
        self.feed_omits_unannounced_instruments = since_5
        """An instrument that is listed between two days has no message before its directory."""

    @property
    def users_max(self) -> int:
        """The limit on users. It includes revoked users, whose names are kept so that an old login
        cannot match a new user."""
        return USERS_MAX if self.version >= 6 else 100_000


RULES: Final = {each: Rules(each) for each in range(OLDEST_RULES_VERSION, RULES_VERSION + 1)}
CURRENT_RULES: Final = RULES[RULES_VERSION]
