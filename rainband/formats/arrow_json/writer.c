/* Writes the buffers of Arrow columns as JSON Lines, with the bytes of json/writing.py. writing.py is its only caller.

   No library serves. pyarrow writes no JSON, DuckDB and Polars spell values in their own ways, and msgspec needs a
   Python object for each value, which is most of the cost.

   Run tools/fuzz_json.py after any change in this folder. buffers.h has the conventions. */
#include "doubles.h"
#include "numbers.h"
#include "text.h"
#include "times.h"

/* As `Kind` in writing.py. */
typedef enum { BOOLEAN, INTEGER, DECIMAL, TEXT, DATE, TIMESTAMP, ENCODED, DOUBLE } Kind;

typedef struct {
    /* From its `Column` in writing.py, which describes them. */
    int kind;
    const char *prefix;
    Py_ssize_t prefix_size;
    Py_buffer values;
    Py_buffer validity;
    Py_buffer offsets;
    Py_ssize_t start;
    int scale;
    char separator;
    const char *zone;

    Py_ssize_t encoded_size; /* how much of `values` has been written, if it is ENCODED */
} Column;

/* Copy an item of an array. Fails if the array has none at this index, so no buffer has to be trusted. */
static inline bool load_item(const Py_buffer *array, Py_ssize_t index, void *item, Py_ssize_t size) {
    if (index >= array->len / size) {
        return false;
    }
    memcpy(item, (const char *)array->buf + index * size, size);
    return true;
}

static inline bool load_bit(const Py_buffer *bitmap, Py_ssize_t index, bool *bit) {
    unsigned char byte;
    if (!load_item(bitmap, index / CHAR_BIT, &byte, sizeof(byte))) {
        return false;
    }
    *bit = (byte >> (index % CHAR_BIT)) & 1;
    return true;
}

static inline bool write_literal(Buffer *output, const char *literal) {
    return append(output, literal, strlen(literal));
}

static inline bool write_text(Buffer *output, const Column *column, Py_ssize_t index) {
    int32_t start;
    int32_t end;
    if (!load_item(&column->offsets, index, &start, sizeof(start)) ||
        !load_item(&column->offsets, index + 1, &end, sizeof(end))) {
        return false;
    }
    if (start < 0 || start > end || end > column->values.len) {
        return false;
    }
    if (start == end) { /* then the buffer may have no address */
        return write_literal(output, "\"\"");
    }
    Cursor text = column->values.buf;
    return write_string(output, text + start, text + end);
}

/* Copy the next line of the column's values. */
static inline bool write_encoded(Buffer *output, Column *column) {
    Py_ssize_t remaining = column->values.len - column->encoded_size;
    if (remaining == 0) {
        return false;
    }
    const char *start = (const char *)column->values.buf + column->encoded_size;
    const char *end = memchr(start, '\n', remaining);
    if (end == NULL) {
        return false;
    }
    column->encoded_size += end - start + 1;
    return append(output, start, end - start);
}

static inline bool write_non_null(Buffer *output, Column *column, Py_ssize_t index) {
    const Py_buffer *values = &column->values;
    bool bit;
    int32_t days;
    int64_t number;
    int128 units;
    double real;
    switch (column->kind) {
    case BOOLEAN:
        return load_bit(values, index, &bit) && (bit ? write_literal(output, "true") : write_literal(output, "false"));
    case INTEGER:
        return load_item(values, index, &number, sizeof(number)) && write_integer(output, number);
    case DOUBLE:
        return load_item(values, index, &real, sizeof(real)) && write_double(output, real);
    case DECIMAL:
        return load_item(values, index, &units, sizeof(units)) && write_decimal(output, units, column->scale);
    case TEXT:
        return write_text(output, column, index);
    case DATE:
        return load_item(values, index, &days, sizeof(days)) && write_date(output, days);
    case TIMESTAMP:
        return load_item(values, index, &number, sizeof(number)) &&
               write_timestamp(output, number, column->separator, column->zone);
    case ENCODED:
        return write_encoded(output, column);
    default:
        return false;
    }
}

static inline bool write_member(Buffer *output, Column *column, Py_ssize_t row) {
    Py_ssize_t index = column->start + row;
    bool is_valid = true;
    if (column->validity.len > 0 && !load_bit(&column->validity, index, &is_valid)) {
        return false;
    }
    if (!append(output, column->prefix, column->prefix_size)) {
        return false;
    }
    return is_valid ? write_non_null(output, column, index) : write_literal(output, "null");
}

static bool write_rows(Buffer *output, Column *columns, Py_ssize_t column_count, Py_ssize_t row_count) {
    for (Py_ssize_t row = 0; row < row_count; row++) {
        for (Py_ssize_t index = 0; index < column_count; index++) {
            if (!write_member(output, &columns[index], row)) {
                return false;
            }
        }
        if (!write_literal(output, "}\n")) {
            return false;
        }
    }
    return true;
}

/* Fill columns that are all zeros. They must be closed even if this fails, and the `descriptions` must outlive them. */
static bool open_columns(Column *columns, PyObject *descriptions) {
    for (Py_ssize_t index = 0; index < PyTuple_GET_SIZE(descriptions); index++) {
        Column *column = &columns[index];
        if (!PyArg_ParseTuple(PyTuple_GET_ITEM(descriptions, index), "iy#y*y*y*nicy", &column->kind, &column->prefix,
                              &column->prefix_size, &column->values, &column->validity, &column->offsets,
                              &column->start, &column->scale, &column->separator, &column->zone)) {
            return false;
        }
        if (column->start < 0 || column->scale < 0 || column->scale >= WIDE_DIGITS_MAX) {
            return false;
        }
    }
    return true;
}

static void close_columns(Column *columns, Py_ssize_t column_count) {
    for (Py_ssize_t index = 0; index < column_count; index++) {
        PyBuffer_Release(&columns[index].values);
        PyBuffer_Release(&columns[index].validity);
        PyBuffer_Release(&columns[index].offsets);
    }
    PyMem_Free(columns);
}

/* writer.pyi describes it. */
static PyObject *write_lines(PyObject *Py_UNUSED(module), PyObject *arguments) {
    PyObject *descriptions;
    Py_ssize_t row_count;
    if (!PyArg_ParseTuple(arguments, "O!n", &PyTuple_Type, &descriptions, &row_count)) {
        return NULL;
    }
    Py_ssize_t column_count = PyTuple_GET_SIZE(descriptions);
    Column *columns = PyMem_Calloc(column_count, sizeof(Column));
    if (columns == NULL) {
        return PyErr_NoMemory();
    }
    Buffer output = {0};
    PyObject *result = NULL;
    if (open_columns(columns, descriptions) && write_rows(&output, columns, column_count, row_count)) {
        result = take_bytes(&output);
    } else if (PyErr_Occurred() == NULL) {
        result = Py_NewRef(Py_None);
    }
    free_buffer(&output);
    close_columns(columns, column_count);
    return result;
}

static PyMethodDef methods[] = {
    {"write_lines", write_lines, METH_VARARGS, NULL},
    {NULL, NULL, 0, NULL},
};

static PyModuleDef definition = {.m_base = PyModuleDef_HEAD_INIT, .m_name = "writer", .m_methods = methods};

PyMODINIT_FUNC PyInit_writer(void) {
    return PyModuleDef_Init(&definition);
}
