#include "gateways.h"

#include "base/twins.h"
#include "fix/fix_ids.h"
#include "fix/fix_store.h"

int numbered_events(PyObject *object, void *events)
{
    const Events *found = *(Events **)events = (Events *)object;
    if (PyObject_TypeCheck(object, &EventsType) && (found->numbers || found->count == 0))
        return true;
    PyErr_Format(PyExc_TypeError, "events that came in a frame are needed");
    return false;
}

int ascii_text(PyObject *object, void *text)
{
    if (!PyUnicode_Check(object) || !PyUnicode_IS_ASCII(object)) {
        PyErr_Format(PyExc_TypeError, "a str of ASCII is needed, not %R", object);
        return false;
    }
    *(Text *)text = (Text){PyUnicode_DATA(object), (size_t)PyUnicode_GET_LENGTH(object)};
    return true;
}

static PyMethodDef functions[] = {
    {"fix_frames", fix_frames, METH_VARARGS, NULL},
    {"fix_commands", fix_commands, METH_VARARGS, NULL},
    {"fix_routed_commands", fix_routed_commands, METH_VARARGS, NULL},
    {"fix_reports", fix_reports, METH_VARARGS, NULL},
    {"fix_stored_frames", fix_stored_frames, METH_VARARGS, NULL},
    {"ouch_commands", ouch_commands, METH_VARARGS, NULL},
    {"ouch_answers", ouch_answers, METH_VARARGS, NULL},
    {0},
};

bool add_gateways(PyObject *module)
{
    prepare_crc32c();
    return PyModule_AddFunctions(module, functions) == 0 &&
           PyModule_AddType(module, &TwinType) == 0 &&
           PyModule_AddType(module, &TemplatesType) == 0 &&
           PyModule_AddType(module, &IdSetType) == 0 &&
           PyModule_AddType(module, &OuchOrdersType) == 0;
}
