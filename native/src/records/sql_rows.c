/* Packed rows go into SQLite and PostgreSQL. The references are Sqlite._run and Postgres.insert
 * in posttrade/store. */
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
 * A connection of Python's module gets the SQL function run_for_rows. It runs inside one step of
 * a statement, so other threads have the interpreter meanwhile. It must use the very library that
 * the module uses, so the core looks its functions up there, and is not linked with any. */

typedef struct sqlite3 Connection;
typedef struct sqlite3_stmt Statement;
typedef struct sqlite3_context Call;
typedef struct sqlite3_value Value;
typedef void Function(Call *, int, Value **);

enum { SQLITE_OK = 0, SQLITE_MISMATCH = 20, SQLITE_DONE = 101 };
enum { SQLITE_UTF8 = 1, SQLITE_DIRECTONLY = 0x80000 };

// clang-format off
#define SQLITE_FUNCTIONS(X)                                                                        \
    X(int, auto_extension, int (*)(Connection *, char **, const void *))                           \
    X(int, create_function, Connection *, const char *, int, int, void *, Function *, void *,      \
      void *)                                                                                      \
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

/* Bind as many rows as the statement has parameters for, and return their number. */
static size_t bind_rows(Statement *statement, Reader *reader)
{
    size_t rows = 0;
    for (int bound = 0, count = sqlite.bind_parameter_count(statement); bound < count; rows++) {
        size_t width = read_array(reader);
        if (width == 0 || width > (size_t)(count - bound))
            return fail(reader);
        while (width-- > 0) {
            if (starts_str(next_type(reader))) {
                Text text = read_str(reader);
                sqlite.bind_text(statement, ++bound, text.at, (int)text.size, NULL);
            } else {
                sqlite.bind_int64(statement, ++bound, read_signed(reader));
            }
        }
    }
    return rows;
}

/* Run a statement until the next `rows` rows are used. False: the call has its error. */
static bool run_statement(Call *call, Text sql, Reader *reader, size_t rows)
{
    Connection *connection = sqlite.context_db_handle(call);
    Statement *statement = NULL;
    int code = rows ? sqlite.prepare_v2(connection, sql.at, (int)sql.size, &statement, NULL) : 0;
    while (rows > 0 && code == SQLITE_OK) {
        size_t bound = bind_rows(statement, reader);
        if (reader->failed || bound == 0 || bound > rows)
            code = SQLITE_MISMATCH;
        else if ((code = sqlite.step(statement)) == SQLITE_DONE)
            code = sqlite.reset(statement);
        rows -= bound;
    }
    if (code != SQLITE_OK) {
        bool is_ours = code == SQLITE_MISMATCH;
        sqlite.result_error(call, is_ours ? "datatype mismatch" : sqlite.errmsg(connection), -1);
        sqlite.result_error_code(call, code);
    }
    sqlite.finalize(statement);
    return code == SQLITE_OK;
}

/* run_for_rows(rows, statement for many rows, how many rows it gets, statement for each other) */
static void run_for_rows(Call *call, int Py_UNUSED(count), Value **values)
{
    Reader reader = reader_of(text_of_value(values[0]));
    size_t rows = read_array(&reader), first = (size_t)sqlite.value_int(values[2]);
    if (run_statement(call, text_of_value(values[1]), &reader, first))
        run_statement(call, text_of_value(values[3]), &reader, rows - first);
}

static _Thread_local bool is_wanted;

/* SQLite calls this for each new connection of the process. */
static int add_function(Connection *connection, char **Py_UNUSED(error), const void *Py_UNUSED(api))
{
    if (!is_wanted)
        return SQLITE_OK;
    return sqlite.create_function(connection, "run_for_rows", 4, SQLITE_UTF8 | SQLITE_DIRECTONLY,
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
    is_wanted = is_found && sqlite.auto_extension(add_function) == SQLITE_OK;
    PyObject *connection = PyObject_CallNoArgs(connect);
    is_wanted = false;
    return connection;
}
