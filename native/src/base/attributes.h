/* The attributes and methods of any Python object, for the twins of methods (twins.h).
 *
 * A Ref is valid until the twin returns, so a twin counts no references. After an exception, each
 * function here does nothing and returns None or 0, so a twin need not check for errors: the
 * exception reaches its caller, and nothing is changed or sent after it. */
#pragma once

#include "objects.h"
#include "output.h"

enum { USUALLY_HELD = 64 };

/* One call of a twin. */
typedef struct {
    PyObject *held[USUALLY_HELD];
    size_t count;
    PyObject *more; /* a list of further objects, or NULL */
    bool failed;
    PyObject *globals; /* of the method's module */
    PyObject *result;
} Call;

typedef struct {
    PyObject *object;
    Call *call;
} Ref;

/* A place in the source that names an attribute. It remembers where the last class has it, since a
 * look-up in cold caches costs more than the rest of a twin. */
typedef struct {
    const char *text;
    PyObject *name;
    unsigned int version; /* of the class; any change of a class gives it a new one */
    int offset;           /* of the slot; 0: it is no slot */
    PyObject *method;     /* one that an instance cannot replace, or NULL */
} Site;

#define SITE(name)                                                                                 \
    ({                                                                                             \
        static Site site = {.text = #name};                                                        \
        &site;                                                                                     \
    })

#define GET(owner, name) get_attribute(owner, SITE(name))
#define GET_INT(owner, name) get_integer(owner, SITE(name))
#define HAS(owner, name) get_truth(owner, SITE(name)) /* bool(owner.name) */
#define PUT(owner, name, value) put_attribute(owner, SITE(name), value)
#define PUT_INT(owner, name, value) put_integer(owner, SITE(name), value)
#define ADD_INT(owner, name, amount) add_integer(owner, SITE(name), amount)
#define GLOBAL(any, name) get_global(any, SITE(name))

#define OBJECTS(...)                                                                               \
    (PyObject *[]){__VA_ARGS__}, sizeof (PyObject *[]){__VA_ARGS__} / sizeof(void *)
/* owner.name(...), function(...), (...) and class(...). The values are objects that a Ref holds. */
#define CALL(owner, name, ...) call_method(owner, SITE(name), OBJECTS(NULL, ##__VA_ARGS__))
#define RUN(function, ...) run_function(function, OBJECTS(__VA_ARGS__))
#define TUPLE(any, ...)                                                                            \
    new_tuple((Ref){(PyObject *)&PyTuple_Type, (any).call}, OBJECTS(__VA_ARGS__))
#define NAMED_TUPLE(class, ...) new_tuple(class, OBJECTS(__VA_ARGS__))

Ref get_attribute(Ref owner, Site *site);
wide get_integer(Ref owner, Site *site);
bool get_truth(Ref owner, Site *site);
void put_attribute(Ref owner, Site *site, PyObject *value);
void put_integer(Ref owner, Site *site, wide value);
wide add_integer(Ref owner, Site *site, wide amount); /* returns the sum */
Ref get_global(Ref any, Site *site);
Ref call_method(Ref owner, Site *site, PyObject **values, size_t count);
Ref run_function(Ref function, PyObject **values, size_t count);
Ref new_tuple(Ref class, PyObject **items, size_t count);

/* Release the objects of a call that has ended. */
void release_all(Call *call);

/* Take over a new reference; NULL stands for an exception. `any` is another Ref of the call. */
Ref hold(Ref any, PyObject *object);

/* The bytes of an output. Its writer may have raised an exception. */
Ref hold_output(Ref any, Output *output);

/* An instance of a class, without attributes. */
Ref new_instance(Ref class);

wide int_of(Ref number); /* one that has 64 bits, with or without a sign */
wide written_by(Ref count); /* of os.write; 0 after an OSError, so that Python tries again */
double float_of(Ref number);
Text text_of(Ref bytes);
Text ascii_of(Ref str);
size_t length_of(Ref sized);
Ref item_at(Ref sequence, size_t place);
Ref value_for(Ref dict, PyObject *key); /* dict.get(key) */
void add_key(Ref dict, PyObject *key);  /* dict[key] = None */
void append_to(Ref list, PyObject *item);

/* PyDict_Next, for a dict that nothing else refers to. */
bool next_item(Ref dict, Py_ssize_t *place, Ref *key, Ref *value);

/* b"".join(list), after which the list is empty. */
Ref take_joined(Ref list);

/* The object, if it is an instance of the class. Else NULL, with an exception. */
void *instance_of(Ref ref, PyTypeObject *class);

static inline PyObject *as_int(Ref any, wide value)
{
    return hold(any, new_number(value)).object;
}

static inline PyObject *as_float(Ref any, double value)
{
    return hold(any, PyFloat_FromDouble(value)).object;
}

static inline Ref none(Ref any)
{
    return (Ref){Py_None, any.call};
}

static inline bool is_none(Ref ref)
{
    return ref.object == Py_None;
}

/* Whether a member of a StrEnum has this value. */
static inline bool is_named(Ref member, const char *value)
{
    PyObject *str = member.object;
    return PyUnicode_Check(str) && PyUnicode_IS_ASCII(str) &&
           texts_equal((Text){PyUnicode_DATA(str), (size_t)PyUnicode_GET_LENGTH(str)},
                       (Text){(const uint8_t *)value, strlen(value)});
}
