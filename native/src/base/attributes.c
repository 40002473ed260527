#include "twins.h"

#include <structmember.h>

Ref hold(Ref any, PyObject *object)
{
    Call *call = any.call;
    if (unlikely(object == NULL)) {
        call->failed = true;
        return none(any);
    }
    if (call->count < USUALLY_HELD) {
        call->held[call->count++] = object;
    } else {
        call->more = call->more ? call->more : allocated(PyList_New(0));
        give_to_list(call->more, object);
    }
    return (Ref){object, call};
}

void release_all(Call *call)
{
    while (call->count > 0)
        Py_DECREF(call->held[--call->count]);
    Py_XDECREF(call->more);
}

Ref hold_output(Ref any, Output *output)
{
    any.call->failed |= PyErr_Occurred() != NULL;
    return hold(any, finish_output(output));
}

void *instance_of(Ref ref, PyTypeObject *class)
{
    if (!ref.call->failed && !PyObject_TypeCheck(ref.object, class))
        hold(ref, PyErr_Format(PyExc_TypeError, "a %s is needed, not %s", class->tp_name,
                               Py_TYPE(ref.object)->tp_name));
    return ref.call->failed ? NULL : ref.object;
}

/* --- attributes ------------------------------------------------------------------------------- */

static PyObject *name_of(Site *site)
{
    if (unlikely(site->name == NULL))
        site->name = allocated(PyUnicode_InternFromString(site->text));
    return site->name;
}

static bool has_dict(PyTypeObject *class)
{
    return class->tp_dictoffset != 0 || PyType_HasFeature(class, Py_TPFLAGS_MANAGED_DICT);
}

static __attribute__((noinline)) void learn_class(Site *site, PyTypeObject *class)
{
    PyObject *found = _PyType_Lookup(class, name_of(site));
    bool is_slot = found && Py_IS_TYPE(found, &PyMemberDescr_Type) &&
                   ((PyMemberDescrObject *)found)->d_member->type == T_OBJECT_EX;
    bool is_method = found && (Py_IS_TYPE(found, &TwinType) ||
                               (Py_IS_TYPE(found, &PyMethodDescr_Type) && !has_dict(class)));
    site->offset = is_slot ? (int)((PyMemberDescrObject *)found)->d_member->offset : 0;
    site->method = is_method ? found : NULL;
    site->version = class->tp_version_tag;
}

/* The slot of an attribute, or NULL. A slot without a value holds NULL. */
static inline PyObject **slot_of(PyObject *owner, Site *site)
{
    if (unlikely(Py_TYPE(owner)->tp_version_tag != site->version || site->version == 0))
        learn_class(site, Py_TYPE(owner));
    return site->offset ? (PyObject **)((char *)owner + site->offset) : NULL;
}

Ref get_attribute(Ref owner, Site *site)
{
    if (owner.call->failed)
        return none(owner);
    PyObject **slot = slot_of(owner.object, site);
    return hold(owner,
                slot && *slot ? Py_NewRef(*slot) : PyObject_GetAttr(owner.object, site->name));
}

/* As get_attribute, for a value that is used at once. */
static inline Ref peek(Ref owner, Site *site)
{
    PyObject **slot = owner.call->failed ? NULL : slot_of(owner.object, site);
    return slot && *slot ? (Ref){*slot, owner.call} : get_attribute(owner, site);
}

wide get_integer(Ref owner, Site *site)
{
    return int_of(peek(owner, site));
}

bool get_truth(Ref owner, Site *site)
{
    Ref value = peek(owner, site);
    if (value.object == Py_False || value.object == Py_True)
        return value.object == Py_True;
    int truth = PyObject_IsTrue(value.object);
    owner.call->failed |= truth < 0;
    return truth > 0;
}

void put_attribute(Ref owner, Site *site, PyObject *value)
{
    if (owner.call->failed)
        return;
    PyObject **slot = slot_of(owner.object, site);
    if (slot)
        Py_XSETREF(*slot, Py_NewRef(value));
    else
        owner.call->failed = PyObject_SetAttr(owner.object, site->name, value) < 0;
}

void put_integer(Ref owner, Site *site, wide value)
{
    PyObject **slot = owner.call->failed ? NULL : slot_of(owner.object, site);
    if (slot)
        set_number(slot, value);
    else
        put_attribute(owner, site, as_int(owner, value));
}

wide add_integer(Ref owner, Site *site, wide amount)
{
    wide sum = get_integer(owner, site) + amount;
    put_integer(owner, site, sum);
    return sum;
}

Ref get_global(Ref any, Site *site)
{
    if (any.call->failed)
        return none(any);
    PyObject *value = PyDict_GetItem(any.call->globals, name_of(site));
    return hold(any, value ? Py_NewRef(value) : PyErr_Format(PyExc_NameError, "%s", site->text));
}

/* values[0] is free for the owner. */
Ref call_method(Ref owner, Site *site, PyObject **values, size_t count)
{
    if (owner.call->failed)
        return none(owner);
    if (slot_of(owner.object, site))
        return run_function(get_attribute(owner, site), values + 1, count - 1);
    values[0] = owner.object;
    if (site->method)
        return run_function(hold(owner, Py_NewRef(site->method)), values, count);
    return hold(owner, PyObject_VectorcallMethod(site->name, values, count, NULL));
}

Ref run_function(Ref function, PyObject **values, size_t count)
{
    if (function.call->failed)
        return none(function);
    return hold(function, PyObject_Vectorcall(function.object, values, count, NULL));
}

Ref new_instance(Ref class)
{
    PyTypeObject *type = instance_of(class, &PyType_Type);
    return type ? hold(class, type->tp_alloc(type, 0)) : none(class);
}

/* --- values ----------------------------------------------------------------------------------- */

wide int_of(Ref number)
{
    int64_t small;
    if (read_small(number.object, &small))
        return small;
    if (instance_of(number, &PyLong_Type) == NULL)
        return 0;
    int overflow;
    wide value = PyLong_AsLongLongAndOverflow(number.object, &overflow);
    if (overflow) {
        value = PyLong_AsUnsignedLongLong(number.object);
        number.call->failed = PyErr_Occurred() != NULL;
    }
    return number.call->failed ? 0 : value;
}

wide written_by(Ref count)
{
    if (!count.call->failed || !PyErr_ExceptionMatches(PyExc_OSError))
        return int_of(count);
    PyErr_Clear();
    count.call->failed = false;
    return 0;
}

double float_of(Ref number)
{
    if (PyFloat_Check(number.object))
        return PyFloat_AS_DOUBLE(number.object);
    return (double)int_of(number);
}

Text text_of(Ref bytes)
{
    return instance_of(bytes, &PyBytes_Type) ? text_of_bytes(bytes.object) : NO_TEXT;
}

Text ascii_of(Ref str)
{
    if (instance_of(str, &PyUnicode_Type) && PyUnicode_IS_ASCII(str.object))
        return (Text){PyUnicode_DATA(str.object), (size_t)PyUnicode_GET_LENGTH(str.object)};
    if (!str.call->failed)
        hold(str, PyErr_Format(PyExc_TypeError, "a str of ASCII is needed, not %R", str.object));
    return NO_TEXT;
}

/* --- containers ------------------------------------------------------------------------------- */

Ref new_tuple(Ref class, PyObject **items, size_t count)
{
    PyTypeObject *type = instance_of(class, &PyType_Type);
    if (type == NULL)
        return none(class);
    assert(PyType_IsSubtype(type, &PyTuple_Type));
    PyObject *tuple = allocated(type == &PyTuple_Type ? PyTuple_New((Py_ssize_t)count)
                                                      : type->tp_alloc(type, (Py_ssize_t)count));
    for (size_t i = 0; i < count; i++)
        PyTuple_SET_ITEM(tuple, i, Py_NewRef(items[i]));
    return hold(class, tuple);
}

size_t length_of(Ref sized)
{
    Py_ssize_t length = sized.call->failed ? 0 : PyObject_Length(sized.object);
    sized.call->failed |= length < 0;
    return (size_t)Py_MAX(length, 0);
}

Ref item_at(Ref sequence, size_t place)
{
    PyObject *items = sequence.object;
    if (sequence.call->failed)
        return none(sequence);
    if (PyTuple_Check(items) && place < (size_t)PyTuple_GET_SIZE(items))
        return (Ref){PyTuple_GET_ITEM(items, place), sequence.call};
    return hold(sequence, PySequence_GetItem(items, (Py_ssize_t)place));
}

Ref value_for(Ref dict, PyObject *key)
{
    PyObject *value = instance_of(dict, &PyDict_Type) ? PyDict_GetItem(dict.object, key) : NULL;
    return value ? hold(dict, Py_NewRef(value)) : none(dict);
}

void add_key(Ref dict, PyObject *key)
{
    if (instance_of(dict, &PyDict_Type))
        dict.call->failed = PyDict_SetItem(dict.object, key, Py_None) < 0;
}

bool next_item(Ref dict, Py_ssize_t *place, Ref *key, Ref *value)
{
    *key = *value = none(dict);
    return instance_of(dict, &PyDict_Type) &&
           PyDict_Next(dict.object, place, &key->object, &value->object);
}

void append_to(Ref list, PyObject *item)
{
    if (instance_of(list, &PyList_Type))
        give_to_list(list.object, Py_NewRef(item));
}

Ref take_joined(Ref list)
{
    Ref empty = hold(list, PyBytes_FromStringAndSize("", 0));
    Ref joined = length_of(list) == 1 ? item_at(list, 0) : CALL(empty, join, list.object);
    if (instance_of(list, &PyList_Type))
        list.call->failed = PyList_SetSlice(list.object, 0, PY_SSIZE_T_MAX, NULL) < 0;
    return joined;
}
