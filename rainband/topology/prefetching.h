/* The twin of the function in prefetching.py, which describes it. setup.py includes this file in the compiled code. */
#include <Python.h>
#include <stddef.h>

/* How mypyc lays out a Tuple. */
typedef struct {
    PyObject_HEAD
    void *methods;
    PyObject *values, *source, *anchor;
} PrefetchedTuple;

/* setup.py puts this at the end of each file that mypyc writes, where mypyc's own struct is known. */
#define PREFETCHING_SAME(ours, theirs) \
    (offsetof(PrefetchedTuple, ours) == offsetof(rainband___topology___tuples___TupleObject, theirs))
#define PREFETCHING_CHECK_LAYOUT \
    _Static_assert(PREFETCHING_SAME(values, m__values) && PREFETCHING_SAME(anchor, m__anchor), \
                   "mypyc lays out a Tuple otherwise than prefetching.h assumes");

/* Each of three calls goes one step further from a Tuple, and reads only what the call before it has asked for.
   Unless it is inlined, GCC takes it for a function without effects, and drops its calls. */
static inline __attribute__((always_inline)) char prefetching_prefetch(PyObject *tups, int64_t position) {
    if (position + 3 >= PyList_GET_SIZE(tups)) return 1;
    PrefetchedTuple **next = (PrefetchedTuple **)PySequence_Fast_ITEMS(tups) + position + 1;
    __builtin_prefetch(next[2]);
    __builtin_prefetch(&next[2]->anchor);
    __builtin_prefetch((char *)next[1]->values - 16); /* its header for the garbage collector */
    __builtin_prefetch((char *)next[1]->values + 24);
    __builtin_prefetch(next[1]->anchor);
    PyObject *values = next[0]->values;
    if (PyTuple_CheckExact(values) && PyTuple_GET_SIZE(values) > 0) {
        __builtin_prefetch(PyTuple_GET_ITEM(values, 0));
        __builtin_prefetch((char *)PyTuple_GET_ITEM(values, 0) + sizeof(PyASCIIObject)); /* the letters of a text */
    }
    return 1;
}
