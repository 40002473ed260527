/* Packed rows go into SQLite and PostgreSQL. The references are Sqlite.insert, Sqlite._run and
 * Postgres.insert in posttrade/store. */
#include "base/output.h"
#include "records.h"

#include <dlfcn.h>

PyObject *are_rows(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *rows;
    Py_ssize_t width;
    if (!PyArg_ParseTuple(args, "Sn", &rows, &width))
        return NULL;
    Reader reader = reader_of(text_of_bytes(rows));
    for (size_t left = read_array(&reader); left > 0 && !reader.failed; left--) {
        if (read_array(&reader) != (size_t)width)
            fail(&reader);
        for (Py_ssize_t i = 0; i < width && !reader.failed; i++)
            starts_str(next_type(&reader)) ? (void)read_str(&reader) : (void)read_signed(&reader);
    }
    return PyBool_FromLong(!reader.failed && reader.at == reader.end);
}

/* --- PostgreSQL ------------------------------------------------------------------------------- */

static void add_field(Output *data, Reader *reader)
{
    if (starts_str(next_type(reader))) {
        Text text = read_str(reader);
        uint8_t *at = store_big(begin_output(data, 4 + text.size), text.size, 4);
        end_output(data, store_bytes(at, text.at, text.size));
    } else {
        uint8_t *at = store_big(begin_output(data, 4 + 8), 8, 4);
        end_output(data, store_big(at, (uint64_t)read_signed(reader), 8));
    }
}

/* The binary format of COPY. */
PyObject *copy_data(PyObject *Py_UNUSED(module), PyObject *rows)
{
    static const uint8_t head[19] = "PGCOPY\n\377\r\n"; /* then no flags, and no extension */
    if (!PyBytes_Check(rows))
        return PyErr_Format(PyExc_TypeError, "bytes are needed, not %s", Py_TYPE(rows)->tp_name);
    Reader reader = reader_of(text_of_bytes(rows));
    Output data = {.expected = 3 * (size_t)PyBytes_GET_SIZE(rows)};
    add_output(&data, (Text){head, sizeof head});
    for (size_t left = read_array(&reader); left > 0 && !reader.failed; left--) {
        size_t width = read_array(&reader);
        end_output(&data, store_big(begin_output(&data, 2), width, 2));
        for (size_t i = 0; i < width && !reader.failed; i++)
            add_field(&data, &reader);
    }
    end_output(&data, store_big(begin_output(&data, 2), UINT16_MAX, 2));
    if (!reader.failed)
        return finish_output(&data);
    Py_DECREF(data.bytes);
    return PyErr_Format(PyExc_ValueError, "rows must be a msgpack array of arrays of SQL values");
}

/* --- SQLite -----------------------------------------------------------------------------------
 *
 * A connection of Python's module gets the table packed_rows and the function run_for_rows. They
 * run inside one step of a statement, so other threads have the interpreter meanwhile. They must
 * use the very library that the module uses, so the core looks its functions up there, and is not
 * linked with any. */

typedef struct sqlite3 Connection;
typedef struct sqlite3_stmt Statement;
typedef struct sqlite3_context Call;
typedef struct sqlite3_value Value;
typedef void Function(Call *, int, Value **);
typedef struct sqlite3_module Module;

enum { SQLITE_OK = 0, SQLITE_NOMEM = 7, SQLITE_CONSTRAINT = 19, SQLITE_MISMATCH = 20 };
enum { SQLITE_DONE = 101, SQLITE_UTF8 = 1, SQLITE_DIRECTONLY = 0x80000 };
enum { SQLITE_INDEX_CONSTRAINT_EQ = 2, SQLITE_VTAB_DIRECTONLY = 3 };

// clang-format off
#define SQLITE_FUNCTIONS(X)                                                                        \
    X(int, auto_extension, int (*)(Connection *, char **, const void *))                           \
    X(int, create_function, Connection *, const char *, int, int, void *, Function *, void *,      \
      void *)                                                                                      \
    X(int, create_module, Connection *, const char *, const Module *, void *)                      \
    X(int, declare_vtab, Connection *, const char *)                                               \
    X(int, vtab_config, Connection *, int, ...)                                                    \
    X(Value *, value_dup, const Value *)                                                           \
    X(void, value_free, Value *)                                                                   \
    X(void, result_int64, Call *, long long)                                                       \
    X(void, result_text, Call *, const uint8_t *, int, void (*)(void *))                           \
    X(Connection *, context_db_handle, Call *)                                                     \
    X(const uint8_t *, value_blob, Value *)                                                        \
    X(int, value_bytes, Value *)                                                                   \
    X(int, value_int, Value *)                                                                     \
    X(int, prepare_v2, Connection *, const uint8_t *, int, Statement **, const char **)            \
    X(int, bind_parameter_count, Statement *)                                                      \
    X(int, bind_int64, Statement *, int, long long)                                                \
    X(int, bind_text, Statement *, int, const uint8_t *, int, void (*)(void *))                    \
    X(int, step, Statement *)                                                                      \
    X(int, reset, Statement *)                                                                     \
    X(int, finalize, Statement *)                                                                  \
    X(const char *, errmsg, Connection *)                                                          \
    X(void, result_error, Call *, const char *, int)                                               \
    X(void, result_error_code, Call *, int)

#define DECLARE(result, name, ...) result (*name)(__VA_ARGS__);
#define LOOK_UP(result, name, ...) && (*(void **)&sqlite.name = dlsym(library, "sqlite3_" #name))
// clang-format on

static struct {
    SQLITE_FUNCTIONS(DECLARE)
} sqlite;

static Text text_of_value(Value *value)
{
    const uint8_t *at = sqlite.value_blob(value);
    return at ? (Text){at, (size_t)sqlite.value_bytes(value)} : NO_TEXT;
}

enum { MOST_COLUMNS = 32 };

/* A text of `number` bytes, or without a text the number itself. */
typedef struct {
    const uint8_t *text;
    int64_t number;
} Cell;

static bool read_row(Reader *rows, Cell *cells, size_t width)
{
    Reader reader = *rows;
    if (read_array(&reader) != width || width > MOST_COLUMNS)
        return false;
    for (size_t i = 0; i < width; i++) {
        if (starts_str(next_type(&reader))) {
            Text text = read_str(&reader);
            cells[i] = (Cell){text.at, (int64_t)text.size};
        } else {
            cells[i] = (Cell){NULL, read_signed(&reader)};
        }
    }
    *rows = reader;
    return !reader.failed;
}

/* --- run_for_rows(rows, statement) runs the statement with each row as its parameters --------- */

static bool cells_equal(Cell one, Cell other)
{
    if (one.number != other.number || !one.text != !other.text)
        return false;
    size_t size = (size_t)one.number;
    return !one.text || texts_equal((Text){one.text, size}, (Text){other.text, size});
}

/* A parameter keeps its value, and most columns repeat that of the row before. */
static int run_with_each(Statement *statement, Reader reader)
{
    Cell cells[MOST_COLUMNS], bound[MOST_COLUMNS];
    int width = sqlite.bind_parameter_count(statement), code = SQLITE_OK;
    for (size_t row = 0, rows = read_array(&reader); row < rows && code == SQLITE_OK; row++) {
        if (!read_row(&reader, cells, (size_t)width))
            return SQLITE_MISMATCH;
        for (int i = 0; i < width; i++) {
            if (row > 0 && cells_equal(cells[i], bound[i]))
                continue;
            bound[i] = cells[i];
            if (cells[i].text)
                sqlite.bind_text(statement, i + 1, cells[i].text, (int)cells[i].number, NULL);
            else
                sqlite.bind_int64(statement, i + 1, cells[i].number);
        }
        if ((code = sqlite.step(statement)) == SQLITE_DONE)
            code = sqlite.reset(statement);
    }
    return reader.failed ? SQLITE_MISMATCH : code;
}

static void run_for_rows(Call *call, int Py_UNUSED(count), Value **values)
{
    Connection *connection = sqlite.context_db_handle(call);
    Statement *statement = NULL;
    Text sql = text_of_value(values[1]);
    int code = sqlite.prepare_v2(connection, sql.at, (int)sql.size, &statement, NULL);
    if (code == SQLITE_OK)
        code = run_with_each(statement, reader_of(text_of_value(values[0])));
    if (code != SQLITE_OK) {
        bool is_ours = code == SQLITE_MISMATCH;
        sqlite.result_error(call, is_ours ? "datatype mismatch" : sqlite.errmsg(connection), -1);
        sqlite.result_error_code(call, code);
    }
    sqlite.finalize(statement);
}

/* --- packed_rows(rows, width) is a table with the columns c0, c1 and so on -----------------------
 *
 * One INSERT from it keeps its place in the target from row to row, and binds no value. The next
 * types are those of sqlite3.h, as far as they are used. */

typedef struct sqlite3_vtab {
    const Module *module;
    int users;
    char *error;
} VirtualTable;

typedef struct sqlite3_index_info {
    int condition_count;
    struct {
        int column;
        unsigned char comparison, is_usable;
        int internal;
    } *conditions;
    int order_count;
    void *orders;
    struct {
        int argument;
        unsigned char is_omitted;
    } *uses;
} Plan;

typedef struct sqlite3_vtab_cursor {
    VirtualTable *table; /* SQLite knows only this field */
    Value *rows;
    Reader reader;
    size_t row, count, width;
    Cell cells[MOST_COLUMNS];
} Cursor;

struct sqlite3_module {
    int version;
    void *create;
    int (*connect)(Connection *, void *, int, const char *const *, VirtualTable **, char **);
    int (*plan)(VirtualTable *, Plan *);
    int (*disconnect)(VirtualTable *);
    void *destroy;
    int (*open)(VirtualTable *, Cursor **);
    int (*close)(Cursor *);
    int (*start)(Cursor *, int, const char *, int, Value **);
    int (*next)(Cursor *);
    int (*is_at_end)(Cursor *);
    int (*column)(Cursor *, Call *, int);
    int (*rowid)(Cursor *, long long *);
    void *unused[12];
};

static int table_connect(Connection *connection, void *Py_UNUSED(data), int Py_UNUSED(count),
                         const char *const *Py_UNUSED(names), VirtualTable **table,
                         char **Py_UNUSED(error))
{
    int code = sqlite.declare_vtab(
        connection, "CREATE TABLE x(c0, c1, c2, c3, c4, c5, c6, c7, c8, c9, c10, c11, c12, c13, "
                    "c14, c15, c16, c17, c18, c19, c20, c21, c22, c23, c24, c25, c26, c27, c28, "
                    "c29, c30, c31, packed HIDDEN, width HIDDEN)");
    if (code != SQLITE_OK)
        return code;
    sqlite.vtab_config(connection, SQLITE_VTAB_DIRECTONLY);
    return (*table = calloc(1, sizeof **table)) ? SQLITE_OK : SQLITE_NOMEM;
}

static int table_disconnect(VirtualTable *table)
{
    free(table);
    return SQLITE_OK;
}

/* The two arguments arrive as conditions on the hidden columns. */
static int table_plan(VirtualTable *Py_UNUSED(table), Plan *plan)
{
    int found = 0;
    for (int i = 0; i < plan->condition_count; i++) {
        int argument = plan->conditions[i].column - MOST_COLUMNS + 1;
        if (argument > 0 && plan->conditions[i].is_usable &&
            plan->conditions[i].comparison == SQLITE_INDEX_CONSTRAINT_EQ) {
            plan->uses[i].argument = argument;
            plan->uses[i].is_omitted = true;
            found++;
        }
    }
    return found == 2 ? SQLITE_OK : SQLITE_CONSTRAINT;
}

static int cursor_open(VirtualTable *Py_UNUSED(table), Cursor **cursor)
{
    return (*cursor = calloc(1, sizeof **cursor)) ? SQLITE_OK : SQLITE_NOMEM;
}

static int cursor_close(Cursor *cursor)
{
    sqlite.value_free(cursor->rows);
    free(cursor);
    return SQLITE_OK;
}

static int cursor_is_at_end(Cursor *cursor)
{
    return cursor->row > cursor->count;
}

static int cursor_next(Cursor *cursor)
{
    cursor->row++;
    if (cursor_is_at_end(cursor) || read_row(&cursor->reader, cursor->cells, cursor->width))
        return SQLITE_OK;
    return SQLITE_MISMATCH;
}

static int cursor_start(Cursor *cursor, int Py_UNUSED(plan), const char *Py_UNUSED(plan_text),
                        int Py_UNUSED(count), Value **arguments)
{
    sqlite.value_free(cursor->rows);
    if ((cursor->rows = sqlite.value_dup(arguments[0])) == NULL)
        return SQLITE_NOMEM;
    cursor->reader = reader_of(text_of_value(cursor->rows));
    cursor->width = (size_t)sqlite.value_int(arguments[1]);
    cursor->count = read_array(&cursor->reader);
    cursor->row = 0;
    return cursor->reader.failed ? SQLITE_MISMATCH : cursor_next(cursor);
}

static int cursor_column(Cursor *cursor, Call *call, int column)
{
    if ((size_t)column >= cursor->width)
        return SQLITE_MISMATCH;
    Cell cell = cursor->cells[column];
    if (cell.text)
        sqlite.result_text(call, cell.text, (int)cell.number, NULL);
    else
        sqlite.result_int64(call, cell.number);
    return SQLITE_OK;
}

static int cursor_rowid(Cursor *cursor, long long *rowid)
{
    *rowid = (long long)cursor->row;
    return SQLITE_OK;
}

static const Module PACKED_ROWS = {
    .connect = table_connect,
    .plan = table_plan,
    .disconnect = table_disconnect,
    .open = cursor_open,
    .close = cursor_close,
    .start = cursor_start,
    .next = cursor_next,
    .is_at_end = cursor_is_at_end,
    .column = cursor_column,
    .rowid = cursor_rowid,
};

/* --- connections ------------------------------------------------------------------------------ */

static _Thread_local bool is_wanted;

/* SQLite calls this for each new connection of the process. */
static int extend(Connection *connection, char **Py_UNUSED(error), const void *Py_UNUSED(api))
{
    if (!is_wanted)
        return SQLITE_OK;
    int code = sqlite.create_module(connection, "packed_rows", &PACKED_ROWS, NULL);
    if (code != SQLITE_OK)
        return code;
    return sqlite.create_function(connection, "run_for_rows", 2, SQLITE_UTF8 | SQLITE_DIRECTONLY,
                                  NULL, run_for_rows, NULL, NULL);
}

static bool find_sqlite(const char *path)
{
    void *library = dlopen(path, RTLD_LAZY | RTLD_NOLOAD);
    return library SQLITE_FUNCTIONS(LOOK_UP);
}

PyObject *connect_sqlite(PyObject *Py_UNUSED(module), PyObject *args)
{
    static bool is_found;
    const char *path;
    PyObject *connect;
    if (!PyArg_ParseTuple(args, "zO", &path, &connect))
        return NULL;
    is_found = is_found || find_sqlite(path);
    is_wanted = is_found && sqlite.auto_extension(extend) == SQLITE_OK;
    PyObject *connection = PyObject_CallNoArgs(connect);
    is_wanted = false;
    return connection;
}
