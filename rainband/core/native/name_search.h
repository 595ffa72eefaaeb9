/* The twin of the function in name_search.py, which describes it. setup.py includes this file in the compiled code. */
#include <Python.h>

static inline int64_t name_search_find_identical(PyObject *parts, PyObject *wanted) {
    Py_ssize_t position = PyTuple_GET_SIZE(parts) - 1;
    while (position >= 0 && PyTuple_GET_ITEM(parts, position) != wanted) position--;
    return position;
}
