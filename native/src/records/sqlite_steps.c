/* SQLite writes and shrinks its files in the steps of cluster/machine/disk_steps.py.
 *
 * A commit or a checkpoint is one call, in which no Python runs. So the core replaces the writing
 * calls of SQLite's unix VFS. They use SQLite's own descriptor, because closing a second one would
 * drop the locks of the process. No byte of a file differs. */
#include "records.h"

#ifdef __linux__
#include <dlfcn.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <sys/stat.h>
#include <unistd.h>

typedef void (*SystemCall)(void);

/* sqlite3_vfs, up to the first member of its version 3 */
typedef struct Vfs {
    int version, file_bytes, path_bytes;
    void *next, *name, *data;
    SystemCall methods[13];
    int (*set_system_call)(struct Vfs *, const char *, SystemCall);
} Vfs;

/* A smaller temporary file is usually gone before the kernel writes it. */
enum { LASTING_BYTES = 64 << 20 };
enum { COUNTERS = 4096 };

static size_t step_bytes, sync_bytes;
/* By descriptor. Files that share a counter only take their steps at other places. */
static atomic_size_t written_bytes[COUNTERS];

static bool will_reach_disk(int descriptor)
{
    struct stat file;
    return fstat(descriptor, &file) == 0 && (file.st_nlink > 0 || file.st_size > LASTING_BYTES);
}

/* disk_steps.end_step */
static bool end_step(int descriptor, bool syncs)
{
    unsigned all = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
    if ((syncs ? fdatasync(descriptor) : sync_file_range(descriptor, 0, 0, all)) == 0)
        return true;
    return errno == EINVAL || errno == ENOSYS || errno == EOPNOTSUPP || errno == ESPIPE ||
           errno == EPERM;
}

/* The kernel reports a failed write only once. So a failed step fails this write, and with it the
 * transaction or the checkpoint. The step comes first: a commit that fails must not be complete. */
static bool prepare_write(int descriptor, size_t size)
{
    size_t end = atomic_fetch_add(&written_bytes[(unsigned)descriptor % COUNTERS], size) + size;
    return end % step_bytes >= size || !will_reach_disk(descriptor) ||
           end_step(descriptor, end % sync_bytes < size);
}

static ssize_t pwrite_in_steps(int descriptor, const void *data, size_t size, off_t offset)
{
    return prepare_write(descriptor, size) ? pwrite(descriptor, data, size, offset) : -1;
}

static ssize_t write_in_steps(int descriptor, const void *data, size_t size)
{
    return prepare_write(descriptor, size) ? write(descriptor, data, size) : -1;
}

/* SQLite cuts off only bytes that no longer count. A log that it empties is the exception: after a
 * crash, the start of it would be applied again. */
static int shrink_in_steps(int descriptor, off_t size)
{
    struct stat file;
    off_t step = (off_t)step_bytes;
    if (size > 0 && fstat(descriptor, &file) == 0)
        for (off_t end = file.st_size - step; end > size; end -= step)
            if (ftruncate(descriptor, end) < 0)
                return -1;
    return ftruncate(descriptor, size);
}

static bool replace_calls(const char *path, size_t step, size_t sync)
{
    if (step_bytes)
        return true;
    Vfs *(*find)(const char *) = NULL;
    void *library = dlopen(path, RTLD_LAZY | RTLD_NOLOAD);
    if (library)
        *(void **)&find = dlsym(library, "sqlite3_vfs_find");
    Vfs *vfs = find ? find("unix") : NULL;
    if (vfs == NULL || vfs->version < 3 || vfs->set_system_call == NULL)
        return false;
    step_bytes = step;
    sync_bytes = sync;
    atomic_thread_fence(memory_order_seq_cst); /* other threads may be writing */
    /* A build uses one of the first three. */
    vfs->set_system_call(vfs, "write", (SystemCall)write_in_steps);
    vfs->set_system_call(vfs, "pwrite", (SystemCall)pwrite_in_steps);
    vfs->set_system_call(vfs, "pwrite64", (SystemCall)pwrite_in_steps);
    vfs->set_system_call(vfs, "ftruncate", (SystemCall)shrink_in_steps);
    return true;
}
#endif

PyObject *step_sqlite(PyObject *Py_UNUSED(module), PyObject *args)
{
    const char *path;
    Py_ssize_t step, sync;
    if (!PyArg_ParseTuple(args, "znn", &path, &step, &sync))
        return NULL;
    if (step <= 0 || sync <= 0 || sync % step)
        return PyErr_Format(PyExc_ValueError, "%zd is no positive multiple of %zd", sync, step);
#ifdef __linux__
    return PyBool_FromLong(replace_calls(path, (size_t)step, (size_t)sync));
#else
    Py_RETURN_FALSE;
#endif
}
