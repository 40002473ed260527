/* The fast path of a batch through a node: read, validate, append, send, sync, acknowledge,
 * commit, apply, store, publish. docs/internals/compiled-core.md follows one batch through it.
 *
 *   fast_path.c     the object, and the calls by which Python enters it
 *   wire.c          the three messages that it reads, and the two that it writes
 *   queue.c         leader: commands wait, and become a batch
 *   raft.c          entries go to the followers, and are acknowledged and committed
 *   journal.c       records and flushes
 *   apply.c         replica, event store, sinks, and the frames of the clients
 *   shell.c         all that leaves the object: clocks, timers, sockets and the disk
 *
 * The way keeps no copy of a node's state. It reads and writes the slots of the Python objects, so
 * either side can continue where the other has stopped. Each function names its reference in
 * Python, and calls that reference for a case that it does not handle. */
#pragma once

#include "base/msgpack.h"
#include "base/objects.h"

// clang-format off

/* A node has one instance of each of these classes. */
#define PARTS(X)                                                                                   \
    X(Applier) X(ClientPort) X(ClientSlots) X(Consensus) X(DiskGate) X(ElectionTimer) X(Epochs)    \
    X(EventStore) X(Journal) X(Leadership) X(LogFeed) X(NodeClock) X(RaftCore) X(Replica)          \
    X(SegmentWriter) X(Sequencer) X(ServiceTimer) X(Subscriptions) X(Upgrades) X(VoterLinks)

#define OTHER_CLASSES(X)                                                                           \
    X(AppliedBatch) X(ClientConnection) X(ClientFrame) X(ClientRecord) X(EventFilter)              \
    X(EventStream) X(FlushJob) X(FrameReader) X(Hello) X(LogState) X(NodeTrace) X(NumberedEvents)  \
    X(PackedEvents) X(PeerLink) X(RealDiskFile) X(SegmentFile) X(Timings) X(_Client) X(_Link)      \
    X(_Waiting)

#define NODE_SLOTS(X)                                                                              \
    X(Applier, _collect_at_event) X(Applier, _keeper) X(Applier, _trace)                           \
    X(Applier, recent_commits) X(Applier, sinks)                                                   \
    X(ClientConnection, _is_behind) X(ClientConnection, _is_closing) X(ClientConnection, _reader)  \
    X(ClientConnection, hello) X(ClientConnection, last_received_s) X(ClientConnection, names)     \
    X(ClientConnection, stream)                                                                    \
    X(ClientPort, is_reading) X(ClientSlots, _by_name)                                             \
    X(ClientRecord, incarnation) X(ClientRecord, last_number)                                      \
    X(Consensus, _acknowledgements_wait) X(Consensus, _announcement) X(Consensus, _core)           \
    X(Consensus, _leader_position) X(Consensus, _timer) X(Consensus, is_standby)                   \
    X(DiskGate, _closed) X(DiskGate, _done) X(DiskGate, _flusher) X(DiskGate, _is_behind)          \
    X(DiskGate, _messages) X(DiskGate, _on_thread) X(DiskGate, _started) X(DiskGate, _started_s)   \
    X(ElectionTimer, _awaits_turn) X(ElectionTimer, _busy_until_s)                                 \
    X(ElectionTimer, _campaign_doublings) X(ElectionTimer, _deadline_s)                            \
    X(ElectionTimer, _discounted_s) X(ElectionTimer, _is_asking) X(ElectionTimer, _last_heard_s)   \
    X(ElectionTimer, _leader_since_s) X(ElectionTimer, _longest_pause_s)                           \
    X(ElectionTimer, _longest_stall_s) X(ElectionTimer, _may_be_busy)                              \
    X(ElectionTimer, _round_doublings) X(ElectionTimer, _suspect_after_s)                          \
    X(ElectionTimer, _timeout_max_s) X(ElectionTimer, _timeout_s) X(ElectionTimer, leader_id)      \
    X(ElectionTimer, led_until_s) X(ElectionTimer, rank)                                           \
    X(Epochs, current) X(LogFeed, waiting) X(VoterLinks, era) X(VoterLinks, ids)                   \
    X(EventFilter, hidden_kinds)                                                                   \
    X(EventStore, _block_bytes) X(EventStore, _buffer) X(EventStore, _buffered_bytes)              \
    X(EventStore, _recent) X(EventStore, _recent_bytes) X(EventStore, _recent_limits)              \
    X(EventStore, next_event_seq) X(EventStore, on_next_append)                                    \
    X(EventStream, _answered_sent) X(EventStream, _is_live) X(EventStream, _next_event_seq)        \
    X(EventStream, client_id) X(EventStream, filter) X(EventStream, is_started)                    \
    X(EventStream, is_writable) X(EventStream, owners) X(EventStream, transport)                   \
    X(FlushJob, before) X(FlushJob, data) X(FlushJob, done) X(FlushJob, durable_index)             \
    X(FlushJob, durable_term_vote) X(FlushJob, first_index) X(FlushJob, highest_index)             \
    X(FlushJob, seconds)                                                                           \
    X(FrameReader, _buffer) X(FrameReader, _max_bytes)                                             \
    X(Journal, _buffer) X(Journal, _buffered_bytes) X(Journal, _commit_index) X(Journal, _entries) \
    X(Journal, _failure) X(Journal, _running) X(Journal, _submitted) X(Journal, _term)             \
    X(Journal, _voted_for) X(Journal, bytes_written) X(Journal, durable_index)                     \
    X(Journal, durable_term_vote) X(Journal, first_index) X(Journal, flush_timings)                \
    X(Journal, fsync_count)                                                                        \
    X(Leadership, _ask_service_at) X(Leadership, _counted_proposed_s) X(Leadership, _counted_s)    \
    X(Leadership, _cpu_clock_ns) X(Leadership, _first_waiting_s) X(Leadership, _in_flight)         \
    X(Leadership, _is_quick) X(Leadership, _propose_scheduled) X(Leadership, _proposed_s)          \
    X(Leadership, _service_is_slow) X(Leadership, _stop) X(Leadership, _transfer_to)               \
    X(Leadership, _is_spaced) X(Leadership, recent_cpu)                                            \
    X(NodeClock, _last_ns) X(NodeClock, _last_steady_ns) X(NodeClock, _limit_ns)                   \
    X(NodeClock, _offset_ns) X(NodeClock, _steady_clock_ns) X(NodeClock, _wall_clock_ns)           \
    X(NodeClock, agrees) X(NodeClock, knows_time)                                                  \
    X(NodeTrace, _due) X(NodeTrace, arrivals)                                                      \
    X(PeerLink, epoch) X(PeerLink, sent) X(PeerLink, transport)                                    \
    X(RaftCore, _SyncObj__connectedNodes) X(RaftCore, _SyncObj__lastResponseTime)                  \
    X(RaftCore, _SyncObj__newAppendEntriesTime) X(RaftCore, _SyncObj__otherNodes)                  \
    X(RaftCore, _SyncObj__raftCommitIndex) X(RaftCore, _SyncObj__raftCurrentTerm)                  \
    X(RaftCore, _SyncObj__raftLastApplied) X(RaftCore, _SyncObj__raftLeader)                       \
    X(RaftCore, _SyncObj__raftNextIndex) X(RaftCore, _SyncObj__raftState)                          \
    X(RaftCore, _announced_index) X(RaftCore, _heartbeat_s) X(RaftCore, _others_needed)            \
    X(RaftCore, match_indexes) X(RaftCore, standby_id) X(RaftCore, stop_index)                     \
    X(RealDiskFile, _descriptor)                                                                   \
    X(Replica, _rules_version) X(Replica, applied_commands) X(Replica, clients)                    \
    X(Replica, last_gaps) X(Replica, last_time_ns) X(Replica, log_index)                           \
    X(Replica, next_event_seq) X(Replica, rules) X(Replica, applying_s)                            \
    X(SegmentFile, highest_index) X(SegmentFile, number) X(SegmentFile, used_bytes)                \
    X(SegmentWriter, _file) X(SegmentWriter, _segments) X(SegmentWriter, _written_end)             \
    X(Sequencer, _arrivals) X(Sequencer, _clients) X(Sequencer, _forget_at_ns)                     \
    X(Sequencer, _max_batch_bytes) X(Sequencer, _max_pending_bytes) X(Sequencer, _waiting)         \
    X(Sequencer, batches) X(Sequencer, is_quick) X(Sequencer, pending_bytes)                       \
    X(Sequencer, rules_version)                                                                    \
    X(ServiceTimer, _awaits_until_s) X(ServiceTimer, _timer)                                       \
    X(Subscriptions, _audiences) X(Subscriptions, _of_all)                                          \
    X(Timings, _counts) X(Timings, total_s) X(Upgrades, admits_all) X(Upgrades, oldest)            \
    X(_Client, active_ns) X(_Client, costs) X(_Client, frames) X(_Client, passed_over)             \
    X(_Link, _reader) X(_Link, last_received_s) X(_Link, peer_id)                                  \
    X(_Waiting, arrival) X(_Waiting, commands) X(_Waiting, count) X(_Waiting, frame)               \
    X(_Waiting, shape) X(_Waiting, size)

#define NODE_TUPLE_FIELDS(X)                                                                       \
    X(AppliedBatch, events) X(AppliedBatch, first_event_seq) X(AppliedBatch, log_index)            \
    X(AppliedBatch, term) X(AppliedBatch, time_ns) X(ClientFrame, client_id)                       \
    X(ClientFrame, commands) X(ClientFrame, first_number) X(ClientFrame, incarnation)              \
    X(Hello, client_id) X(Hello, incarnation) X(LogState, commit_index)

/* What cluster/node/fast_path_parts.py gives besides the parts. It describes each. */
#define GIVEN(X)                                                                                   \
    X(announce_commit) X(apply_packed) X(apply_timings) X(call_later) X(call_soon) X(crc32c)       \
    X(decode_batch) X(egress_timings) X(links) X(loop_time) X(monotonic) X(pack)                   \
    X(raft_time) X(replicate_timings) X(service) X(shapes) X(submitted_sessions)                   \
    X(tool_prefix) X(wait_timings) X(watch)

/* Settings, and the constants of the reference. */
#define WHOLES(X)                                                                                  \
    X(announcing_bytes_max) X(batch_version) X(cheapest_command_ns) X(entry_ns)                    \
    X(events_per_frame) X(events_per_record) X(few_bytes) X(fixed_ns) X(frame_overhead_bytes)      \
    X(in_memory) X(is_live) X(node_id) X(quick_bytes) X(remembered_ns) X(slower)                   \
    X(unknown_command_ns) X(joined_commands_max)
#define REALS(X)                                                                                   \
    X(announce_after_s) X(pause_memory_s) X(slow_s) X(stagger_s) X(stall_s) X(timeout_pauses)      \
    X(weight_of_the_past)

// clang-format on

typedef struct {
#define X(Class, name) Py_ssize_t Class##_##name;
    NODE_SLOTS(X)
    NODE_TUPLE_FIELDS(X)
#undef X
#define X(Class) PyTypeObject *Class;
    PARTS(X)
    OTHER_CLASSES(X)
#undef X
} NodeLayout;

extern NodeLayout node_layout;

enum { TIMING_EDGES_MAX = 256 };

typedef struct {
    PyObject_HEAD
    bool is_open;
    uint64_t entries; /* that it has applied */
    PyObject **held;  /* see `hold` */
    size_t held_count, held_room;
#define X(name) PyObject *name;
    PARTS(X)
    GIVEN(X)
#undef X
#define X(name) int64_t name;
    WHOLES(X)
#undef X
#define X(name) double name;
    REALS(X)
#undef X
    size_t edge_count;
    double edges_s[TIMING_EDGES_MAX];
} FastPath;

/* Adds the class FastPath, and NODE_SLOTS. */
bool add_fast_path(PyObject *module);

/* --- fields --- */

/* A field of an object, and one of the part of this class: borrowed, and assignable. */
#define OF(object, Class, name) (*field_at(object, node_layout.Class, node_layout.Class##_##name))
#define MY(Class, name) OF(way->Class, Class, name)
#define RAFT(name) MY(RaftCore, _SyncObj__##name)
#define IS_A(object, Class) PyObject_TypeCheck(object, node_layout.Class)

/* The way reads no larger number from the network, so a sum of two cannot overflow. */
#define WHOLE_MAX (INT64_MAX / 2)
#define NO_WHOLE (-WHOLE_MAX)

/* The value of an int, limited to what a sum can take. NO_WHOLE for NULL and for None. */
static inline int64_t whole(PyObject *number)
{
    int64_t value;
    if (number == NULL || !PyLong_Check(number))
        return NO_WHOLE;
    if (read_small(number, &value))
        return value;
    int overflow;
    value = PyLong_AsLongLongAndOverflow(number, &overflow);
    return overflow ? overflow * WHOLE_MAX : Py_MAX(Py_MIN(value, WHOLE_MAX), NO_WHOLE);
}

/* Whether `whole` has not limited this value. Python takes larger terms from a peer. */
static inline bool is_exact(int64_t value)
{
    return NO_WHOLE < value && value < WHOLE_MAX;
}

static inline double real(PyObject *number)
{
    return PyFloat_Check(number) ? PyFloat_AS_DOUBLE(number) : (double)whole(number);
}

static inline void set(PyObject **field, PyObject *value)
{
    Py_XSETREF(*field, Py_NewRef(value));
}

static inline void set_flag(PyObject **field, bool value)
{
    set(field, value ? Py_True : Py_False);
}

static inline void set_whole(PyObject **field, int64_t value)
{
    Py_XSETREF(*field, allocated(PyLong_FromLongLong(value)));
}

static inline void add_whole(PyObject **field, int64_t more)
{
    set_whole(field, whole(*field) + more);
}

static inline void set_real(PyObject **field, double value)
{
    Py_XSETREF(*field, allocated(PyFloat_FromDouble(value)));
}

/* --- objects and calls ---
 *
 * Each new object is held until the call by which Python has entered returns, so no other code
 * counts references. Like a Reader, the way stays failed: once Python has raised, no call is made
 * and nothing is sent or written. The exception then stops the node. */

/* Takes over the reference. NULL, the result of a call that has raised, becomes None. */
static inline PyObject *hold(FastPath *way, PyObject *object)
{
    if (unlikely(object == NULL))
        return Py_None;
    RESERVE(way->held, way->held_room, way->held_count + 1);
    return way->held[way->held_count++] = object;
}

static inline bool has_raised(void)
{
    return unlikely(PyErr_Occurred() != NULL);
}

PyObject *invoke_function(FastPath *way, PyObject *function, PyObject **arguments, size_t count);
PyObject *invoke_method(FastPath *way, PyObject *name, PyObject **arguments, size_t count);
PyObject *make_tuple(FastPath *way, PyTypeObject *class, PyObject **items, size_t count);

#define LISTED(...)                                                                                \
    (PyObject *[]){__VA_ARGS__}, sizeof((PyObject *[]){__VA_ARGS__}) / sizeof(void *)
#define INTERNED(name)                                                                             \
    ({                                                                                             \
        static PyObject *str;                                                                      \
        str ? str : (str = allocated(PyUnicode_InternFromString(#name)));                          \
    })

#define CALL(function, ...) invoke_function(way, function, LISTED(__VA_ARGS__))
#define CALL_BARE(function) invoke_function(way, function, NULL, 0)
#define SEND(object, method, ...)                                                                  \
    invoke_method(way, INTERNED(method), LISTED(object, ##__VA_ARGS__))
#define TUPLE(...) make_tuple(way, &PyTuple_Type, LISTED(__VA_ARGS__))
#define NAMED_TUPLE(Class, ...) make_tuple(way, node_layout.Class, LISTED(__VA_ARGS__))
#define INSTANCE(Class) hold(way, allocated(node_layout.Class->tp_alloc(node_layout.Class, 0)))
#define WHOLE(value) hold(way, allocated(PyLong_FromLongLong(value)))
#define REAL(value) hold(way, allocated(PyFloat_FromDouble(value)))
#define BYTES(start, size)                                                                         \
    hold(way, allocated(PyBytes_FromStringAndSize((const char *)(start), size)))

/* The items of a deque or a set as a list. */
static inline PyObject *list_of(FastPath *way, PyObject *items)
{
    return hold(way, allocated(has_raised() ? PyList_New(0) : PySequence_List(items)));
}

static inline void put(PyObject *dict, PyObject *key, PyObject *value)
{
    if (PyDict_SetItem(dict, key, value) < 0)
        allocated(NULL);
}

static inline void append_to(PyObject *list, PyObject *item)
{
    give_to_list(list, Py_NewRef(item));
}

static inline uint8_t *content_of(PyObject *bytes)
{
    return (uint8_t *)PyBytes_AS_STRING(bytes);
}

static inline uint8_t *store_little(uint8_t *at, uint64_t value, int size)
{
    for (int i = 0; i < size; i++)
        at[i] = (uint8_t)(value >> 8 * i);
    return at + size;
}

/* --- wire.c --- */

enum { LENGTH_BYTES = 4 };

/* An append_entries with at most one entry. `standby` is NO_WHOLE if it names none. */
typedef struct {
    int64_t term, commit_index, previous_index, previous_term, standby, era;
    bool has_entry;
    Text command;
    int64_t entry_index, entry_term;
} AppendEntries;

/* A next_node_idx that reports success. */
typedef struct {
    int64_t next_index, term, epoch, era;
} Acknowledgement;

typedef struct {
    int64_t first_number;
    Text commands;
} Submission;

bool read_append_entries(Text body, AppendEntries *message);
bool read_acknowledgement(Text body, Acknowledgement *message);
bool read_submission(Text body, Submission *message);
PyObject *append_entries_frame(FastPath *way, const AppendEntries *message);
PyObject *acknowledgement_frame(FastPath *way, const Acknowledgement *message);

/* --- queue.c --- */

bool take_submission(FastPath *way, PyObject *connection, const Submission *message);
void propose_soon(FastPath *way);
void propose_next(FastPath *way);
void batch_committed(FastPath *way);
bool may_take_long(FastPath *way);
void learn_costs(FastPath *way, PyObject *frames, const int64_t *costs_ns, int64_t total_ns);
void log_reached(FastPath *way, int64_t time_ns);

/* --- raft.c --- */

enum { FOLLOWER = 0, LEADER = 2 };

static inline bool is_leader(const FastPath *way)
{
    return whole(RAFT(raftState)) == LEADER;
}

bool take_next_entry(FastPath *way, PyObject *peer, const AppendEntries *message);
bool take_acknowledgement(FastPath *way, PyObject *peer, int64_t epoch,
                          const Acknowledgement *message);
void propose(FastPath *way, PyObject *payload);
void advance(FastPath *way);

/* --- journal.c --- */

enum { RECORD_BYTES = 25, MARK_BYTES = RECORD_BYTES + 8 };

static inline int64_t last_index(const FastPath *way)
{
    return whole(MY(Journal, first_index)) + PyList_GET_SIZE(MY(Journal, _entries)) - 1;
}

PyObject *entry_at(const FastPath *way, int64_t index);
int64_t term_at(const FastPath *way, int64_t index);
void add_entry(FastPath *way, PyObject *command, int64_t index, int64_t term);
PyObject *sync_mark(FastPath *way, int64_t offset, int64_t segment_number);
bool disk_is_idle(const FastPath *way);
bool flush_would_block(const FastPath *way);
void send_when_durable(FastPath *way, PyObject *peer, PyObject *epoch, PyObject *frame);
bool only_writes(const FastPath *way, PyObject *job);
void flush(FastPath *way, bool at_once);
bool take_flush(FastPath *way, PyObject *job);

/* --- apply.c --- */

/* A committed log entry with commands of the service alone. */
typedef struct {
    PyObject *index, *term, *payload, *frames;
    int64_t time_ns;
} Entry;

size_t count_of_commands(Text commands, Text *shape);
int64_t count_of_service_commands(PyObject *frame);
bool read_entry(FastPath *way, int64_t index, Entry *entry);
void apply_entry(FastPath *way, const Entry *entry);

/* --- shell.c --- */

double read_clock(FastPath *way, PyObject *clock);
int64_t read_clock_ns(FastPath *way, PyObject *clock);
void add_timing(FastPath *way, PyObject *timings, double seconds);
PyObject *clear_link(FastPath *way, PyObject *peer);
void send_to_peer(FastPath *way, PyObject *link, PyObject *frame);
void send_to_client(FastPath *way, PyObject *stream, PyObject *frame);
void let_others_run(const FastPath *way);
PyObject *catch_exception(FastPath *way);
void write_flush(FastPath *way, PyObject *job);
void run_flush(FastPath *way, PyObject *job);

/* The simulation checks each step. No other node has a watch. */
#define WATCH(step, ...) (way->watch == Py_None ? Py_None : SEND(way->watch, step, ##__VA_ARGS__))
