/* The direct path of the consensus: cluster/consensus/member.py and raft.py are the reference, and
 * explain the rules A4, A5 and E2. harness/simulation/mutations.py takes the rules out in turn. */
#include "fast_path.h"

static int64_t current_term(const FastPath *way)
{
    return whole(RAFT(raftCurrentTerm));
}

static int64_t commit_index(const FastPath *way)
{
    return whole(RAFT(raftCommitIndex));
}

/* E1: whether a message comes from a voter of this epoch. */
static bool is_from_voter(const FastPath *way, PyObject *peer, int64_t era)
{
    return era == whole(MY(Epochs, current)) && PySet_Contains(MY(VoterLinks, ids), peer) == 1;
}

/* RaftCore.commit */
static void commit(FastPath *way, int64_t index)
{
    if (index > commit_index(way)) {
        PyObject *number = WHOLE(index);
        set(&RAFT(raftCommitIndex), number);
        set(&MY(Journal, _commit_index), number);
        WATCH(committed, number);
    }
}

/* --- the leader sends --- */

static bool has_unannounced_commit(const FastPath *way)
{
    return is_leader(way) && commit_index(way) > whole(MY(RaftCore, _announced_index));
}

/* The links to those of `peers` that are connected, in their order. NULL unless each of them lacks
 * no entry and has read all that was sent, and the terms of the message fit. */
static PyObject *level_links(FastPath *way, PyObject *peers)
{
    if (!is_exact(current_term(way)) || !is_exact(term_at(way, last_index(way))))
        return NULL;
    PyObject *links = hold(way, allocated(PyList_New(0)));
    for (Py_ssize_t i = 0; i < PyList_GET_SIZE(peers); i++) {
        PyObject *peer = PyList_GET_ITEM(peers, i), *link;
        if (PySet_Contains(RAFT(connectedNodes), peer) != 1)
            continue;
        if (whole(PyDict_GetItem(RAFT(raftNextIndex), peer)) != last_index(way) + 1 ||
            (link = clear_link(way, peer)) == NULL)
            return NULL;
        append_to(links, link);
    }
    return links;
}

/* Send the commit index, and the last entry if its `command` is given. */
static void send_to_all(FastPath *way, PyObject *links, PyObject *command)
{
    int64_t previous = last_index(way) - (command != NULL);
    AppendEntries message = {
        .term = current_term(way),
        .commit_index = commit_index(way),
        .previous_index = previous,
        .previous_term = term_at(way, previous),
        .standby = whole(MY(RaftCore, standby_id)),
        .era = whole(MY(VoterLinks, era)),
        .has_entry = command != NULL,
        .command = command ? text_of_bytes(command) : NO_TEXT,
        .entry_index = previous + 1,
        .entry_term = current_term(way),
    };
    PyObject *frame = append_entries_frame(way, &message);
    for (Py_ssize_t i = 0; i < PyList_GET_SIZE(links); i++)
        send_to_peer(way, PyList_GET_ITEM(links, i), frame);
    set(&MY(RaftCore, _announced_index), RAFT(raftCommitIndex));
}

static void defer_heartbeat(FastPath *way)
{
    double now_s = read_clock(way, way->raft_time);
    set_real(&RAFT(newAppendEntriesTime), now_s + real(MY(RaftCore, _heartbeat_s)));
}

/* RaftCore.send_entries */
static void announce(FastPath *way)
{
    PyObject *links = level_links(way, list_of(way, RAFT(otherNodes)));
    if (links == NULL) {
        SEND(way->RaftCore, send_entries);
        return;
    }
    defer_heartbeat(way);
    send_to_all(way, links, NULL);
}

static void cancel_announcement(FastPath *way)
{
    if (MY(Consensus, _announcement) != Py_None) {
        SEND(MY(Consensus, _announcement), cancel);
        set(&MY(Consensus, _announcement), Py_None);
    }
}

/* Consensus.propose and RaftCore.append */
void propose(FastPath *way, PyObject *payload)
{
    Text batch = text_of_bytes(payload);
    PyObject *peers = list_of(way, RAFT(connectedNodes)), *links = level_links(way, peers);
    if (links == NULL || (int64_t)batch.size > way->announcing_bytes_max) {
        SEND(way->Consensus, propose, payload);
        return;
    }
    PyObject *command = BYTES(NULL, 1 + (Py_ssize_t)batch.size);
    store_bytes(store_big(content_of(command), 0, 1), batch.at, batch.size);
    add_entry(way, command, last_index(way) + 1, current_term(way));
    send_to_all(way, links, command);
    PyObject *next_index = WHOLE(last_index(way) + 1);
    for (Py_ssize_t i = 0; i < PyList_GET_SIZE(peers); i++)
        put(RAFT(raftNextIndex), PyList_GET_ITEM(peers, i), next_index);
    if (PyList_GET_SIZE(peers) == PyDict_GET_SIZE(RAFT(raftNextIndex)))
        defer_heartbeat(way);
    cancel_announcement(way);
    /* The answers to a committed batch must not wait for the sync of the next one. */
    if (!(flush_would_block(way) && whole(RAFT(raftLastApplied)) < commit_index(way)))
        flush(way, true);
}

/* --- every node applies --- */

/* Consensus._apply and RaftCore.apply_committed, for one entry. */
static void apply(FastPath *way)
{
    Entry entry;
    int64_t index = commit_index(way);
    bool is_next = way->is_open && whole(RAFT(raftLastApplied)) + 1 == index;
    if (!is_next || !read_entry(way, index, &entry)) {
        SEND(way->Consensus, _apply);
        return;
    }
    double started_s = read_clock(way, way->loop_time);
    if (has_unannounced_commit(way)) {
        batch_committed(way);
        if (has_unannounced_commit(way) && may_take_long(way))
            announce(way);
    }
    apply_entry(way, &entry);
    if (has_raised())
        return;
    set(&RAFT(raftLastApplied), entry.index);
    way->entries++;
    double took_s = read_clock(way, way->loop_time) - started_s;
    if (took_s > way->stall_s)
        SEND(way->Consensus, _discount_apply, REAL(took_s));
    if (is_leader(way))
        flush(way, true); /* the batch that was proposed meanwhile */
    if (has_items(MY(LogFeed, waiting)))
        SEND(way->LogFeed, serve);
    bool is_chosen = whole(MY(RaftCore, standby_id)) == way->node_id;
    if (!is_leader(way) && is_chosen != is_true(MY(Consensus, is_standby)))
        SEND(way->Consensus, _schedule_tick);
    if (has_unannounced_commit(way)) {
        cancel_announcement(way);
        PyObject *timer = CALL(way->call_later, REAL(way->announce_after_s), way->announce_commit);
        set(&MY(Consensus, _announcement), timer);
    }
}

/* --- the leader commits --- */

/* The last entry that enough peers have for a majority with the leader; 0 if there is none. */
static int64_t held_by_peers(const FastPath *way)
{
    PyObject *matches = MY(RaftCore, match_indexes), *one, *other;
    int64_t best = 0, needed = whole(MY(RaftCore, _others_needed));
    for (Py_ssize_t i = 0; PyDict_Next(matches, &i, NULL, &one);) {
        int64_t holders = 0;
        for (Py_ssize_t k = 0; PyDict_Next(matches, &k, NULL, &other);)
            holders += whole(other) >= whole(one);
        if (holders >= needed)
            best = Py_MAX(best, whole(one));
    }
    return best;
}

/* Consensus._advance and RaftCore.advance */
void advance(FastPath *way)
{
    int64_t own_index = way->in_memory ? last_index(way) : whole(MY(Journal, durable_index));
    int64_t index = Py_MIN(own_index, held_by_peers(way)); /* A5 */
    if (index <= commit_index(way) || term_at(way, index) != current_term(way))
        return;
    if (whole(MY(RaftCore, stop_index)) /* E2 */ || !is_exact(current_term(way))) {
        SEND(way->Consensus, _advance);
        return;
    }
    commit(way, index);
    apply(way);
}

static void raise_to(FastPath *way, PyObject *by_peer, PyObject *peer, int64_t index)
{
    if (index > whole(PyDict_GetItem(by_peer, peer)))
        put(by_peer, peer, WHOLE(index));
}

/* guard.acknowledgement_counts and RaftCore.acknowledged */
bool take_acknowledgement(FastPath *way, PyObject *peer, int64_t epoch,
                          const Acknowledgement *message)
{
    bool counts = message->term == current_term(way) && message->epoch == epoch; /* A4 */
    PyObject *heard_s = PyDict_GetItem(RAFT(lastResponseTime), peer);
    if (!counts || !is_leader(way) || !is_from_voter(way, peer, message->era) || heard_s == NULL)
        return false;
    double before_s = real(heard_s), now_s = read_clock(way, way->raft_time);
    raise_to(way, MY(RaftCore, match_indexes), peer, Py_MAX(message->next_index - 1, 0));
    raise_to(way, RAFT(raftNextIndex), peer, message->next_index);
    put(RAFT(lastResponseTime), peer, REAL(Py_MAX(before_s, now_s)));
    advance(way);
    return true;
}

/* --- a follower --- */

enum { FEW_ORDERS_BYTES = 256 };

#define TIMER(name) MY(ElectionTimer, name)

/* ElectionTimer.heard_leader */
static void restart_timeout(FastPath *way, PyObject *leader, double now_s)
{
    if (whole(leader) != whole(TIMER(leader_id))) {
        SEND(way->ElectionTimer, heard_leader, leader, REAL(now_s));
        return;
    }
    double pause_s = now_s - real(TIMER(_last_heard_s)), least_s = real(TIMER(_suspect_after_s));
    double kept = Py_MAX(0.0, 1.0 - pause_s / way->pause_memory_s);
    double longest_s = Py_MAX(pause_s, real(TIMER(_longest_pause_s)) * kept);
    double usual_s = Py_MIN(way->timeout_pauses * longest_s, real(TIMER(_timeout_max_s)));
    double timeout_s = Py_MAX(least_s, usual_s);
    int64_t rank = whole(TIMER(rank)) - (whole(leader) < way->node_id);
    double deadline_s = now_s + timeout_s + (double)rank * way->stagger_s;
    set_real(&TIMER(_longest_pause_s), longest_s);
    set_real(&TIMER(_timeout_s), timeout_s);
    set_real(&TIMER(_deadline_s), Py_MAX(deadline_s, real(TIMER(_busy_until_s))));
    set_real(&TIMER(led_until_s), now_s);
    set(&TIMER(_last_heard_s), TIMER(led_until_s));
    set_real(&TIMER(_longest_stall_s), 0.0);
    set(&TIMER(_discounted_s), TIMER(_longest_stall_s));
    set_flag(&TIMER(_is_asking), false);
    set_flag(&TIMER(_awaits_turn), false);
    set_flag(&TIMER(_may_be_busy), true);
    if (now_s - real(TIMER(_leader_since_s)) > least_s) {
        set_whole(&TIMER(_campaign_doublings), 0);
        set_whole(&TIMER(_round_doublings), 0);
    }
}

/* Consensus._heard_leader */
static void heard_leader(FastPath *way, PyObject *leader, const AppendEntries *message)
{
    double now_s = read_clock(way, way->loop_time);
    PyObject *position = TUPLE(WHOLE(message->term), WHOLE(message->commit_index), REAL(now_s));
    set(&MY(Consensus, _leader_position), position);
    restart_timeout(way, leader, now_s);
    set(&MY(RaftCore, standby_id),
        message->standby == NO_WHOLE ? Py_None : WHOLE(message->standby));
}

/* RaftCore.follows */
static bool follows(const FastPath *way, PyObject *peer, const AppendEntries *message)
{
    return whole(RAFT(raftLeader)) == whole(peer) && whole(RAFT(raftState)) == FOLLOWER &&
           message->term == current_term(way) && message->previous_index == last_index(way) &&
           message->previous_term == term_at(way, last_index(way));
}

/* Consensus._acknowledge */
static void acknowledge(FastPath *way, PyObject *peer, PyObject *link)
{
    Acknowledgement message = {
        .next_index = last_index(way) + 1,
        .term = current_term(way),
        .epoch = whole(OF(link, PeerLink, epoch)),
        .era = whole(MY(VoterLinks, era)),
    };
    PyObject *frame = acknowledgement_frame(way, &message);
    if (is_true(MY(Consensus, _acknowledgements_wait)))
        send_when_durable(way, peer, OF(link, PeerLink, epoch), frame);
    else
        send_to_peer(way, link, frame);
}

/* Consensus._take_next_entry. Heartbeats and a disk that is behind are left to Python. */
bool take_next_entry(FastPath *way, PyObject *peer, const AppendEntries *message)
{
    bool commits = message->commit_index > commit_index(way);
    if (!(message->has_entry || commits) || !is_from_voter(way, peer, message->era) ||
        !follows(way, peer, message) || !disk_is_idle(way))
        return false;
    PyObject *link = clear_link(way, peer);
    int64_t epoch = link ? whole(OF(link, PeerLink, epoch)) : NO_WHOLE;
    if (!is_exact(epoch))
        return false;
    heard_leader(way, peer, message);
    if (message->has_entry) {
        PyObject *command = BYTES(message->command.at, (Py_ssize_t)message->command.size);
        add_entry(way, command, message->entry_index, message->entry_term);
        acknowledge(way, peer, link);
        flush(way, true);
        if (commits && message->command.size <= FEW_ORDERS_BYTES)
            let_others_run(way);
    }
    if (commits) {
        commit(way, Py_MIN(message->commit_index, last_index(way)));
        apply(way);
    }
    return true;
}
