#include "templates.h"

#include "base/msgpack.h"

/* A full cache is emptied after this many unknown keys per entry. Learning costs as much as several
 * translations, so a client whose messages all differ must not cause it for each of them. */
enum { MISSES_PER_ENTRY = 16 };

static void forget_all(Templates *self)
{
    for (size_t i = 0; i < self->keys.count; i++)
        free(self->all[i]);
    names_free(&self->keys);
    self->misses = 0;
}

/* It is false also when it has just made room, because a key may refer to a forgotten template. */
static bool has_room(Templates *self)
{
    if (self->keys.count < self->capacity)
        return true;
    if (++self->misses > MISSES_PER_ENTRY * self->capacity)
        forget_all(self);
    return false;
}

/* --- learning --------------------------------------------------------------------------------- */

/* The constant is borrowed from the tuple. */
static bool read_step(PyObject *tuple, const Message *message, Step *step)
{
    PyObject *constant;
    int form;
    if (!PyArg_Parse(tuple, "(SCb)", &constant, &form, &step->slot))
        return false;
    step->constant = text_of_bytes(constant);
    step->form = (uint8_t)form;
    if (step->slot < SLOTS_OF_MESSAGE && (form == AS_NOTHING || has_variable(message, step->slot)))
        return true;
    return BROKEN("a template uses slot %d, which has no variable", step->slot);
}

/* The constants stand behind the steps, in the same block of memory. */
static Template *template_of_steps(PyObject *steps, const Message *message)
{
    size_t count = (size_t)PyList_GET_SIZE(steps), size = sizeof(Template) + count * sizeof(Step);
    Template *template = allocated(calloc(1, size));
    for (size_t i = 0; i < count; i++) {
        if (!read_step(PyList_GET_ITEM(steps, i), message, &template->steps[i])) {
            free(template);
            return NULL;
        }
        size += template->steps[i].constant.size;
    }
    template = allocated(realloc(template, size + SHORT_CONSTANT));
    memset((uint8_t *)template + size, 0, SHORT_CONSTANT);
    template->step_count = count;
    uint8_t *at = (uint8_t *)(template->steps + count);
    for (Step *step = template->steps; step < template->steps + count; step++) {
        at = store_bytes(at, step->constant.at, step->constant.size);
        step->constant.at = at - step->constant.size;
    }
    return template;
}

static Template *template_that_fixes(PyObject *slots, const Message *message)
{
    uint64_t fixed = PyLong_AsUnsignedLongLong(slots);
    if (PyErr_Occurred() || fixed == 0 || (fixed & ~message->variables)) {
        BROKEN("%R are neither steps nor variables of the message", slots);
        return NULL;
    }
    Template *template = allocated(calloc(1, sizeof(Template)));
    template->fixed = fixed;
    return template;
}

/* Returns whether the answer is to be kept. */
static bool learn(const Templates *self, const Message *message, Template **template)
{
    PyObject *answer = PyObject_CallFunction(self->learn, "y#K", message->bytes.at,
                                             (Py_ssize_t)message->bytes.size,
                                             (unsigned long long)message->variables);
    bool is_given = answer != NULL && answer != Py_False;
    *template = !is_given || answer == Py_None ? NULL
                : PyList_Check(answer)         ? template_of_steps(answer, message)
                                               : template_that_fixes(answer, message);
    Py_XDECREF(answer);
    return is_given && !PyErr_Occurred();
}

/* --- finding ---------------------------------------------------------------------------------- */

static const Template *template_of_key(Templates *self, const Message *message)
{
    if (message->key_size > LONGEST_KEY)
        return NULL;
    Text key = {message->key, message->key_size};
    uint64_t hash = name_hash(key);
    uint32_t entry = names_find(&self->keys, key, hash);
    if (entry != NO_ENTRY)
        return self->all[*target_of(&self->keys, entry)];
    Template *template;
    if (!has_room(self) || !learn(self, message, &template))
        return NULL;
    size_t place = self->keys.count;
    RESERVE(self->all, self->all_room, place + 1);
    entry = names_add(&self->keys, key, hash);
    *target_of(&self->keys, entry) = (uint32_t)place;
    if (template)
        template->place = (uint32_t)place;
    return self->all[place] = template;
}

/* The next key consists of the template that the last one has found and the variables that it
 * fixes, as msgpack. */
static void fix_variables(Message *message, const Template *template)
{
    uint8_t *at = write_typed(message->key, 1, template->place, 4);
    message->variables &= ~template->fixed;
    for (uint64_t slots = template->fixed; slots; slots &= slots - 1) {
        const Value *value = &message->values[__builtin_ctzll(slots)];
        if (LONGEST_HEAD + value->text.size > (size_t)(message->key + LONGEST_KEY - at)) {
            message->key_size = LONGEST_KEY + 1;
            return;
        }
        if (value->text.size > 0)
            at = write_str(at, value->text);
        else
            at = write_unsigned(at, value->number);
    }
    message->key_size = (size_t)(at - message->key);
}

const Template *find_template(Templates *templates, Message *message)
{
    const Template *template;
    while ((template = template_of_key(templates, message)) && template->fixed)
        fix_variables(message, template);
    return template;
}

/* --- commands --------------------------------------------------------------------------------- */

void write_command(Output *output, const Template *template, const Message *message)
{
    for (const Step *step = template->steps; step < template->steps + template->step_count;
         step++) {
        const Value *value = &message->values[step->slot];
        size_t text_size = step->form == AS_NOTHING ? 0 : value->text.size;
        uint8_t *at = begin_output(output, step->constant.size + LONGEST_HEAD + text_size);
        at = store_bytes(at, step->constant.at, step->constant.size);
        switch (step->form) {
        case AS_PACKED_NUMBER: at = write_unsigned(at, value->number); break;
        case AS_PACKED_NEGATIVE: at = write_negative(at, value->number); break;
        case AS_PACKED_STR: at = write_str(at, value->text); break;
        case AS_PACKED_BIN: at = write_bin(at, value->text); break;
        }
        end_output(output, at);
    }
}

/* --- the type --------------------------------------------------------------------------------- */

static PyObject *templates_new(PyTypeObject *type, PyObject *args, PyObject *Py_UNUSED(options))
{
    PyObject *learn;
    Py_ssize_t capacity;
    if (!PyArg_ParseTuple(args, "On", &learn, &capacity))
        return NULL;
    Templates *self = allocated(type->tp_alloc(type, 0));
    self->learn = Py_NewRef(learn);
    self->capacity = (size_t)Py_MAX(capacity, 0);
    return (PyObject *)self;
}

static void templates_dealloc(Templates *self)
{
    forget_all(self);
    free(self->all);
    Py_DECREF(self->learn);
    Py_TYPE(self)->tp_free(self);
}

static Py_ssize_t templates_length(Templates *self)
{
    return (Py_ssize_t)self->keys.count;
}

// clang-format off
PyTypeObject TemplatesType = {
    PyVarObject_HEAD_INIT(NULL, 0)
    .tp_name = "replicated_exchange.native.core.Templates",
    .tp_basicsize = sizeof(Templates),
    .tp_flags = Py_TPFLAGS_DEFAULT,
    .tp_new = templates_new,
    .tp_dealloc = (destructor)templates_dealloc,
    .tp_as_sequence = &(PySequenceMethods){.sq_length = (lenfunc)templates_length},
};
