/* Growing output, and the conventions of all C files in this folder.

   A function that returns `bool` returns false if it has failed. One that reads JSON returns a `Cursor` behind what it
   has read, or NULL if that is not plain. Neither sets an exception, except when it runs out of memory.

   The JSON that is read is always a `bytes` object, so it ends with a NUL. That is valid nowhere in JSON. So code that
   accepts each byte before it looks at the next one cannot leave the input, and only code that looks further ahead
   takes an `end`. */
#pragma once

#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <stdint.h>
#include <string.h>

#if !PY_LITTLE_ENDIAN
#error "words and integers are read and written in little-endian order"
#endif

typedef const unsigned char *Cursor;

enum { BUFFER_CAPACITY_MIN = 256 };

/* It starts as zeros. Its memory is that of a `bytes` object, so Python gets the result without a copy. */
typedef struct {
    PyObject *bytes;
    char *data;
    Py_ssize_t size;
    Py_ssize_t capacity;
} Buffer;

/* If this fails, the buffer is empty, and can only be freed. */
static bool grow_buffer(Buffer *buffer, Py_ssize_t more) {
    Py_ssize_t capacity = 2 * buffer->capacity + more + BUFFER_CAPACITY_MIN;
    if (buffer->bytes == NULL) {
        buffer->bytes = PyBytes_FromStringAndSize(NULL, capacity);
    } else {
        _PyBytes_Resize(&buffer->bytes, capacity);
    }
    if (buffer->bytes == NULL) {
        *buffer = (Buffer){0};
        return false;
    }
    buffer->data = PyBytes_AS_STRING(buffer->bytes);
    buffer->capacity = capacity;
    return true;
}

/* Make room for `more` bytes. After that, `data` is not NULL, even if `more` is 0. */
static inline bool reserve(Buffer *buffer, Py_ssize_t more) {
    return buffer->size + more < buffer->capacity || grow_buffer(buffer, more);
}

static inline bool append(Buffer *buffer, const void *data, Py_ssize_t size) {
    if (!reserve(buffer, size)) {
        return false;
    }
    memcpy(buffer->data + buffer->size, data, size);
    buffer->size += size;
    return true;
}

static inline bool append_byte(Buffer *buffer, char byte) {
    return append(buffer, &byte, 1);
}

static inline void free_buffer(Buffer *buffer) {
    Py_XDECREF(buffer->bytes);
    *buffer = (Buffer){0};
}

/* Return the contents as `bytes`, or NULL with an exception. The buffer is then empty. */
static inline PyObject *take_bytes(Buffer *buffer) {
    PyObject *bytes = buffer->bytes;
    Py_ssize_t size = buffer->size;
    *buffer = (Buffer){0};
    if (bytes == NULL) {
        return PyBytes_FromStringAndSize(NULL, 0);
    }
    _PyBytes_Resize(&bytes, size);
    return bytes;
}
