/* The twins of the functions in hash_tables.py, which describes them. setup.py includes this file in the compiled code.
   They borrow their references, which is safe while they run no Python code. */
#include <Python.h>

#ifndef HASH_TABLES_API /* a test exports the function */
#define HASH_TABLES_API static inline
#endif

enum { HASH_TABLES_JSON_DEPTH_MAX = 64, HASH_TABLES_JSON_CONTAINERS_MAX = 1 << 16 };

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
    if (kind == &PyLong_Type || kind == &PyUnicode_Type || kind == &PyFloat_Type || kind == *last) return 1;
    if (part == Py_None || kind == &PyBool_Type) return 1;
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
    PyObject *passed = hash_tables_next_member(collection, &position);
    if (passed == NULL) return 1;
    if (!hash_tables_has_kind(passed, kinds, &last_key)) return 0;
    PySetObject *set = (PySetObject *)collection;
    PyTypeObject *usual = Py_TYPE(passed);
    for (setentry *entry = set->table, *end = entry + set->mask + 1; entry < end; entry++) {
        key = entry->key == NULL ? passed : entry->key; /* no branch, because empty slots cannot be predicted */
        if (Py_TYPE(key) != usual && entry->hash != -1 && !hash_tables_has_kind(key, kinds, &last_key)) return 0;
    }
    return 1;
}

static inline Py_ALWAYS_INLINE char hash_tables_is_flat_row(PyObject *row, PyObject *kinds) {
    PyTypeObject *last = NULL;
    PyObject **parts = PySequence_Fast_ITEMS(row);
    for (Py_ssize_t at = Py_SIZE(row); at-- > 0;) {
        if (PyUnicode_CheckExact(parts[at]) || PyLong_CheckExact(parts[at]) || PyFloat_CheckExact(parts[at])) continue;
        if (!hash_tables_has_kind(parts[at], kinds, &last)) return 0;
    }
    return 1;
}

static inline char hash_tables_is_flat_record(PyObject *entries, PyObject *kinds) {
    Py_ssize_t position = 0;
    PyObject *key, *value;
    PyTypeObject *last = NULL;
    if (!PyDict_CheckExact(entries) || PyDict_GET_SIZE(entries) == 0) return 0;
    while (PyDict_Next(entries, &position, &key, &value)) {
        if (!PyUnicode_CheckExact(key) || PyUnicode_GET_LENGTH(key) == 0) return 0;
        if (!hash_tables_has_kind(value, kinds, &last)) return 0;
    }
    return 1;
}

static inline char hash_tables_are_identical(PyObject *members, PyObject *others) {
    Py_ssize_t position = 0, other_position = 0;
    PySetObject *set = (PySetObject *)members, *other = (PySetObject *)others;
    PyObject *member;
    if (!PyAnySet_Check(members) || !PyAnySet_Check(others) || set->used != other->used) return 0;
    if (set->mask == other->mask && memcmp(set->table, other->table, (set->mask + 1) * sizeof(setentry)) == 0) return 1;
    while ((member = hash_tables_next_member(members, &position)) != NULL) {
        if (member != hash_tables_next_member(others, &other_position)) return 0;
    }
    return 1;
}

/* Like the next function, it returns 2 after an exception. */
static inline char hash_tables_ask(PyObject *are_same, PyObject *part, PyObject *other, PyObject *depth) {
    if (part == other) return 1;
    PyObject *arguments[] = {part, other, depth}, *result = PyObject_Vectorcall(are_same, arguments, 3, NULL);
    char answer = result == NULL ? 2 : result == Py_True;
    Py_XDECREF(result);
    return answer;
}

static inline char hash_tables_same_items(PyObject *entries, PyObject *others, PyObject *are_same, PyObject *depth) {
    Py_ssize_t position = 0, other_position = 0;
    PyObject *parts[4]; /* two keys and two values */
    char answer = PyDict_Check(entries) && PyDict_Check(others) && PyDict_GET_SIZE(entries) == PyDict_GET_SIZE(others);
    while (answer == 1 && PyDict_Next(entries, &position, &parts[0], &parts[2])) {
        if (!PyDict_Next(others, &other_position, &parts[1], &parts[3])) return 0;
        if (parts[0] == parts[1] && parts[2] == parts[3]) continue;
        for (int at = 0; at < 4; at++) Py_INCREF(parts[at]);
        answer = hash_tables_ask(are_same, parts[2], parts[3], depth);
        if (answer == 1) answer = hash_tables_ask(are_same, parts[0], parts[1], depth);
        for (int at = 0; at < 4; at++) Py_DECREF(parts[at]);
    }
    return answer;
}

static inline int hash_tables_scan_json(PyObject *value, int depth, int left) {
    int overflow = 0;
    Py_ssize_t position = 0;
    PyObject *key, *part;
    if (PyUnicode_CheckExact(value) || value == Py_None || PyBool_Check(value)) return left;
    if (PyFloat_CheckExact(value)) return isfinite(PyFloat_AS_DOUBLE(value)) ? left : -1;
    if (PyLong_CheckExact(value)) {
        PyLong_AsLongLongAndOverflow(value, &overflow);
        return overflow ? -1 : left;
    }
    if (depth == 0 || left == 0) return -1;
    left--;
    if (PyList_CheckExact(value)) {
        while (left >= 0 && position < PyList_GET_SIZE(value)) {
            left = hash_tables_scan_json(PyList_GET_ITEM(value, position++), depth - 1, left);
        }
        return left;
    }
    if (!PyDict_CheckExact(value)) return -1;
    while (left >= 0 && PyDict_Next(value, &position, &key, &part)) {
        left = PyUnicode_CheckExact(key) ? hash_tables_scan_json(part, depth - 1, left) : -1;
    }
    return left;
}

HASH_TABLES_API char hash_tables_survives_json(PyObject *value) {
    return hash_tables_scan_json(value, HASH_TABLES_JSON_DEPTH_MAX, HASH_TABLES_JSON_CONTAINERS_MAX) >= 0;
}
