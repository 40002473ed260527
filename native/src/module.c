#include "codecs/blocks.h"
#include "codecs/codecs.h"
#include "gateway/gateways.h"
#include "records/records.h"
#include "rules/margin.h"
#include "rules/run.h"
#include "surveillance/surveillance.h"

/* node/fast_path.h has short names, which are for its own files. */
bool add_fast_path(PyObject *module);

static bool draw_hash_key(void)
{
    PyObject *os = PyImport_ImportModule("os");
    PyObject *drawn =
        os ? PyObject_CallMethod(os, "urandom", "n", (Py_ssize_t)sizeof hash_key) : NULL;
    Py_XDECREF(os);
    if (drawn) {
        memcpy(hash_key, PyBytes_AS_STRING(drawn), sizeof hash_key);
        hash_key[1] |= 1 | (uint64_t)1 << 63;
    }
    return returned(drawn);
}

static PyModuleDef definition = {
    PyModuleDef_HEAD_INIT,
    .m_name = "replicated_exchange.native.core",
    .m_doc = "The compiled core of the exchange. native/core.pyi describes it.",
    .m_size = -1,
    .m_methods =
        (PyMethodDef[]){
            {"learn_classes", learn_classes, METH_VARARGS, NULL},
            {"revalue_account", revalue_account, METH_VARARGS, NULL},
            {"itch_messages", itch_messages, METH_VARARGS, NULL},
            {"cut_datagrams", cut_datagrams, METH_VARARGS, NULL},
            {"receive_datagrams", receive_datagrams, METH_VARARGS, NULL},
            {"submitted_sessions", submitted_sessions, METH_VARARGS, NULL},
            {"frame_blocks", frame_blocks, METH_VARARGS, NULL},
            {"split_blocks", split_blocks, METH_VARARGS, NULL},
            {"split_packets", split_packets, METH_VARARGS, NULL},
            {"make_piece", make_piece, METH_VARARGS, NULL},
            {"kinds_in", kinds_in, METH_VARARGS, NULL},
            {"record_history", record_history, METH_VARARGS, NULL},
            {"places_by_rank", places_by_rank, METH_O, NULL},
            {"count_past_orders", count_past_orders, METH_O, NULL},
            {"replay_book", replay_book, METH_VARARGS, NULL},
            {"read_piece", read_piece, METH_VARARGS, NULL},
            {"count_business", count_business, METH_VARARGS, NULL},
            {"are_rows", are_rows, METH_VARARGS, NULL},
            {"connect_sqlite", connect_sqlite, METH_VARARGS, NULL},
            {"step_sqlite", step_sqlite, METH_VARARGS, NULL},
            {"copy_data", copy_data, METH_O, NULL},
            {"use_sha256", use_sha256, METH_VARARGS, NULL},
            {"leaf_hashes", leaf_hashes, METH_VARARGS, NULL},
            {"block_hashes", block_hashes, METH_VARARGS, NULL},
            {"tile_root", tile_root, METH_O, NULL},
            {"learn_surveillance", METHOD(learn_surveillance), METH_VARARGS | METH_KEYWORDS, NULL},
            {"watch", watch_events, METH_VARARGS, NULL},
            {0},
        },
};

PyMODINIT_FUNC PyInit_core(void)
{
    PyObject *module = draw_hash_key() && prepare_waiting() ? PyModule_Create(&definition) : NULL;
    if (module &&
        (PyModule_AddIntMacro(module, RULES_VERSION) < 0 ||
         PyModule_AddType(module, &EventsType) < 0 || PyModule_AddType(module, &StoreType) < 0 ||
         PyModule_AddType(module, &FeedOrdersType) < 0 ||
         PyModule_AddType(module, &OrderRowsType) < 0 || !add_fast_path(module) ||
         PyModule_AddType(module, &BlocksType) < 0 || !add_gateways(module)))
        Py_CLEAR(module);
    return module;
}
