/* The twins of the functions in hash_tables.py, which describes them. setup.py includes this file in the compiled code.
   They borrow their references, which is safe because they run no Python code. */
#include <Python.h>

/* The member at or after `position` in the table of a set, or NULL. A removed member leaves the hash -1. */
static inline PyObject *hash_tables_next_member(PyObject *collection, Py_ssize_t *position) {
    PySetObject *set = (PySetObject *)collection;
    while (*position <= set->mask) {
        setentry *entry = &set->table[(*position)++];
        if (entry->key != NULL && entry->hash != -1) return entry->key;
    }
    return NULL;
}

/* `last` is a type that has passed. A metaclass could hash in Python, but none of the `kinds` has one. */
static inline char hash_tables_has_kind(PyObject *part, PyObject *kinds, PyTypeObject **last) {
    PyTypeObject *kind = Py_TYPE(part);
    if (kind == &PyLong_Type || kind == *last) return 1;
    *last = kind;
    return PyType_CheckExact(kind) && PySet_Contains(kinds, (PyObject *)kind) == 1;
}

static inline char hash_tables_is_flat(PyObject *collection, PyObject *kinds) {
    Py_ssize_t position = 0;
    PyObject *key, *value;
    PyTypeObject *last_key = NULL, *last_value = NULL;
    if (PyDict_Check(collection)) {
        while (PyDict_Next(collection, &position, &key, &value)) {
            if (!hash_tables_has_kind(key, kinds, &last_key)) return 0;
            if (!hash_tables_has_kind(value, kinds, &last_value)) return 0;
        }
        return 1;
    }
    if (!PyAnySet_Check(collection)) return 0;
    while ((key = hash_tables_next_member(collection, &position)) != NULL) {
        if (!hash_tables_has_kind(key, kinds, &last_key)) return 0;
    }
    return 1;
}

static inline char hash_tables_are_identical(PyObject *collection, PyObject *other) {
    Py_ssize_t position = 0, other_position = 0;
    PyObject *key, *value, *other_key, *other_value;
    if (PyDict_Check(collection) && PyDict_Check(other)) {
        if (PyDict_GET_SIZE(collection) != PyDict_GET_SIZE(other)) return 0;
        while (PyDict_Next(collection, &position, &key, &value)
               && PyDict_Next(other, &other_position, &other_key, &other_value)) {
            if (key != other_key || value != other_value) return 0;
        }
        return 1;
    }
    if (!PyAnySet_Check(collection) || !PyAnySet_Check(other)) return 0;
    if (PySet_GET_SIZE(collection) != PySet_GET_SIZE(other)) return 0;
    while ((key = hash_tables_next_member(collection, &position)) != NULL) {
        if (key != hash_tables_next_member(other, &other_position)) return 0;
    }
    return 1;
}
