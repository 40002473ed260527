/* The core is not linked with libcrypto, and needs none of its headers: it looks the functions up
 * in the library that Python has loaded. Where a Python hides them, the core calls hashlib.
 *
 * SHA256() and the EVP functions of OpenSSL 3 allocate a context for each message, which costs more
 * than the hash of one to three blocks. The functions used here do not. */
#include "sha256.h"

#include "codecs.h"

#include <dlfcn.h>

enum { BLOCK_SIZE = 64, LENGTH_SIZE = 8, WORDS = 8, WORD_SIZE = 4 };

/* SHA256_CTX of <openssl/sha.h>, which has 112 bytes. */
typedef struct {
    uint32_t state[WORDS];
    uint64_t rest[28];
} Context;

static int (*init)(Context *);
static int (*update)(Context *, const void *, size_t);
static bool has_library;
static PyObject *constructor, *digest_name;

/* With the padding in place, the library takes all blocks in one pass and copies none. */
static void hash_by_library(uint8_t *message, size_t size, uint8_t *result)
{
    Context context;
    size_t padded = (size + MOST_PADDING) / BLOCK_SIZE * BLOCK_SIZE;
    memset(message + size, 0, BLOCK_SIZE);
    message[size] = 0x80;
    store_big(message + padded - LENGTH_SIZE, 8 * (uint64_t)size, LENGTH_SIZE);
    init(&context);
    update(&context, message, padded);
    for (int i = 0; i < WORDS; i++)
        result = store_big(result, context.state[i], WORD_SIZE);
}

static void hash_by_hashlib(uint8_t *message, size_t size, uint8_t *result)
{
    PyObject *bytes = new_bytes(message, message + size);
    PyObject *hash =
        constructor && !PyErr_Occurred() ? PyObject_CallOneArg(constructor, bytes) : NULL;
    PyObject *digest = hash ? PyObject_CallMethodNoArgs(hash, digest_name) : NULL;
    if (digest && PyBytes_Check(digest) && PyBytes_GET_SIZE(digest) == HASH_SIZE)
        memcpy(result, PyBytes_AS_STRING(digest), HASH_SIZE);
    else if (!PyErr_Occurred())
        BROKEN("use_sha256 has not been given hashlib.sha256");
    Py_DECREF(bytes);
    Py_XDECREF(hash);
    Py_XDECREF(digest);
}

void sha256(uint8_t *message, size_t size, uint8_t *result)
{
    (has_library ? hash_by_library : hash_by_hashlib)(message, size, result);
}

/* A library with another layout of its context fails this check. */
static bool agrees_with_hashlib(void)
{
    uint8_t message[BLOCK_SIZE + MOST_PADDING] = "abc", ours[HASH_SIZE], theirs[HASH_SIZE] = {0};
    hash_by_hashlib(message, BLOCK_SIZE, theirs);
    hash_by_library(message, BLOCK_SIZE, ours);
    return memcmp(ours, theirs, HASH_SIZE) == 0;
}

PyObject *use_sha256(PyObject *Py_UNUSED(module), PyObject *args)
{
    const char *path;
    PyObject *given;
    if (!PyArg_ParseTuple(args, "zO", &path, &given))
        return NULL;
    Py_XSETREF(constructor, Py_NewRef(given));
    Py_XSETREF(digest_name, allocated(PyUnicode_InternFromString("digest")));
    void *library = dlopen(path, RTLD_LAZY | RTLD_NOLOAD);
    has_library = library && (init = dlsym(library, "SHA256_Init")) &&
                  (update = dlsym(library, "SHA256_Update")) && agrees_with_hashlib();
    return PyErr_Occurred() ? NULL : PyBool_FromLong(has_library);
}
