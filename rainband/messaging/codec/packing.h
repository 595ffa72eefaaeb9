/* The twins of the functions in packing.py, which describes them. setup.py includes this file in the compiled code.
   They keep no state but the classes that they import once. While they look at a row, they run no Python code, so they
   can borrow its parts. After an exception they return what mypyc expects: RAISED, 2 for a bool, or NULL. */
#ifndef RAINBAND_PACKING_H
#define RAINBAND_PACKING_H
#include <Python.h>
#include <datetime.h>
#include <stdint.h>
#include <string.h>

#ifndef PACKING_API /* a test exports the functions */
#define PACKING_API static inline
#endif

enum { PACKING_CHECKED_MAX = 1 << 20, PACKING_DEPTH_MAX = 8, PACKING_RECENT_TEXT_MAX = 24, PACKING_RAISED = -113 };
enum { PACKING_DATE = 1, PACKING_NAIVE_DATETIME, PACKING_UTC_DATETIME, PACKING_UUID, PACKING_DECIMAL };

/* The first bytes of MessagePack. The wider forms of a type follow its first one. */
enum {
    MP_SHORT_MAP = 0x80, MP_SHORT_ARRAY = 0x90, MP_SHORT_TEXT = 0xa0, MP_NONE = 0xc0, MP_FALSE = 0xc2, MP_TRUE = 0xc3,
    MP_BYTES_8 = 0xc4, MP_FLOAT_64 = 0xcb, MP_UINT_8 = 0xcc, MP_INT_8 = 0xd0, MP_TEXT_8 = 0xd9, MP_ARRAY_16 = 0xdc,
    MP_MAP_16 = 0xde, MP_SHORT_NEGATIVE = 0xe0, MP_EXTENSION_8 = 0xc7, MP_FIXED_EXTENSION = 0xd4
};

static struct { PyObject *decimal, *uuid, *unknown_safety, *int_name, *is_safe_name, *half_bits; } packing_known;

static inline PyObject *packing_import(const char *module_name, const char *name) {
    PyObject *module = PyImport_ImportModule(module_name);
    PyObject *value = module == NULL ? NULL : PyObject_GetAttrString(module, name);
    Py_XDECREF(module);
    return value;
}

/* Returns 0 after an exception. Another thread may run during an import, so `half_bits` is set last. */
static inline int packing_prepare(void) {
    if (packing_known.half_bits != NULL) return 1;
    PyObject *safety;
    return (PyDateTime_IMPORT) && (packing_known.decimal = packing_import("decimal", "Decimal")) &&
           (packing_known.uuid = packing_import("uuid", "UUID")) && (safety = packing_import("uuid", "SafeUUID")) &&
           (packing_known.unknown_safety = PyObject_GetAttrString(safety, "unknown")) &&
           (packing_known.int_name = PyUnicode_InternFromString("int")) &&
           (packing_known.is_safe_name = PyUnicode_InternFromString("is_safe")) &&
           (packing_known.half_bits = PyLong_FromLong(64));
}

/* The extension that stands for a value, or 0. A Python without the C version of Decimal has a mutable class. */
static inline int packing_code_of(PyObject *value) {
    PyTypeObject *kind = Py_TYPE(value);
    if (PyDateTime_CheckExact(value)) {
        PyObject *zone = PyDateTime_DATE_GET_TZINFO(value);
        if (PyDateTime_DATE_GET_FOLD(value)) return 0;
        return zone == Py_None ? PACKING_NAIVE_DATETIME : zone == PyDateTime_TimeZone_UTC ? PACKING_UTC_DATETIME : 0;
    }
    if (PyDate_CheckExact(value)) return PACKING_DATE;
    if ((PyObject *)kind == packing_known.uuid) return PACKING_UUID;
    return (PyObject *)kind == packing_known.decimal && kind->tp_flags & Py_TPFLAGS_IMMUTABLETYPE ? PACKING_DECIMAL : 0;
}

/* Checking. A function returns how many of `left` parts may still be checked, or -1 if one is not plain. */

static inline int64_t packing_check_parts(PyObject *collection, int64_t left, int depth);

static inline int64_t packing_check_value(PyObject *value, int64_t left, int depth) {
    if (PyUnicode_CheckExact(value) || PyLong_CheckExact(value) || PyFloat_CheckExact(value)) return left - 1;
    if (value == Py_None || PyBool_Check(value) || PyBytes_CheckExact(value)) return left - 1;
    if (!PyDict_CheckExact(value) && !PyList_CheckExact(value)) return packing_code_of(value) ? left - 1 : -1;
    return depth > 0 ? packing_check_parts(value, left - 1, depth - 1) : -1;
}

static inline int64_t packing_check_parts(PyObject *collection, int64_t left, int depth) {
    PyObject *key, *value;
    Py_ssize_t position = 0;
    if (PyDict_CheckExact(collection))
        for (Py_ssize_t count = PyDict_GET_SIZE(collection); left >= 0 && count > 0; count--) {
            PyDict_Next(collection, &position, &key, &value);
            left = PyUnicode_CheckExact(key) ? packing_check_value(value, left, depth) : -1;
        }
    else
        for (PyObject **items = PySequence_Fast_ITEMS(collection); left >= 0 && position < Py_SIZE(collection); position++)
            left = packing_check_value(items[position], left, depth);
    return left;
}

PACKING_API char packing_has_plain_types(PyObject *row) {
    return packing_prepare() ? packing_check_parts(row, PACKING_CHECKED_MAX, PACKING_DEPTH_MAX) >= 0 : 2;
}

/* Writing. A function returns the position after what it wrote, or NULL if that is not plain or would pass `end`. */

static inline uint8_t *packing_room(PyObject *buffer, int64_t at, int64_t size) {
    if (PyByteArray_GET_SIZE(buffer) < at + size && PyByteArray_Resize(buffer, 2 * (at + size)) < 0) return NULL;
    return (uint8_t *)PyByteArray_AS_STRING(buffer) + at;
}

static inline uint8_t *packing_put(uint8_t *at, uint8_t *end, int first, uint64_t number, int size) {
    if (end - at <= size) return NULL;
    *at++ = (uint8_t)first;
    while (size--) *at++ = (uint8_t)(number >> 8 * size);
    return at;
}

static inline uint8_t *packing_put_int(uint8_t *at, uint8_t *end, int64_t number) {
    if (number >= -32 && number < 128) return packing_put(at, end, (uint8_t)number, 0, 0);
    int form = number > 0 ? (number > UINT8_MAX) + (number > UINT16_MAX) + (number > UINT32_MAX)
                          : (number < INT8_MIN) + (number < INT16_MIN) + (number < INT32_MIN);
    return packing_put(at, end, (number > 0 ? MP_UINT_8 : MP_INT_8) + form, (uint64_t)number, 1 << form);
}

static inline uint8_t *packing_put_bytes(uint8_t *at, uint8_t *end, int first, const void *data, Py_ssize_t size) {
    int form = size > UINT8_MAX;
    if (first == MP_TEXT_8 && size < 32) at = packing_put(at, end, MP_SHORT_TEXT + (int)size, 0, 0);
    else at = packing_put(at, end, first + form, (uint64_t)size, 1 << form);
    if (at == NULL || end - at < size) return NULL;
    memcpy(at, data, (size_t)size);
    return at + size;
}

static inline uint8_t *packing_put_text(uint8_t *at, uint8_t *end, PyObject *text) {
    Py_ssize_t size = PyUnicode_GET_LENGTH(text);
    if (size > end - at) return NULL;
    const void *data = PyUnicode_IS_COMPACT_ASCII(text) ? PyUnicode_DATA(text) : PyUnicode_AsUTF8AndSize(text, &size);
    if (data != NULL) return packing_put_bytes(at, end, MP_TEXT_8, data, size);
    PyErr_Clear(); /* half a surrogate pair */
    return NULL;
}

static inline uint8_t *packing_put_length(uint8_t *at, uint8_t *end, int brief, int wide, Py_ssize_t count) {
    return count < 16 ? packing_put(at, end, brief + (int)count, 0, 0) : packing_put(at, end, wide, (uint64_t)count, 2);
}

static inline uint8_t *packing_put_payload(uint8_t *at, uint8_t *end, int code, const void *data, Py_ssize_t size) {
    int power = (size > 1) + (size > 2) + (size > 4) + (size > 8), form = size > UINT8_MAX;
    if (size == 1 << power) at = packing_put(at, end, MP_FIXED_EXTENSION + power, (uint64_t)code, 1);
    else at = packing_put(at, end, MP_EXTENSION_8 + form, (uint64_t)size << 8 | (uint64_t)code, 2 + form);
    if (at == NULL || end - at < size) return NULL;
    memcpy(at, data, (size_t)size);
    return at + size;
}

static inline uint8_t *packing_put_uuid(uint8_t *at, uint8_t *end, PyObject *uuid) {
    PyObject *number = PyObject_GenericGetAttr(uuid, packing_known.int_name);
    PyObject *high = number != NULL && PyLong_CheckExact(number) ? PyNumber_Rshift(number, packing_known.half_bits) : NULL;
    at = high == NULL ? NULL : packing_put(at, end, MP_FIXED_EXTENSION + 4, 0, 0);
    if (at != NULL) at = packing_put(at, end, PACKING_UUID, PyLong_AsUnsignedLongLong(high), 8);
    if (at != NULL) {
        uint64_t low = PyLong_AsUnsignedLongLongMask(number);
        at = packing_put(at, end, (int)(low >> 56), low, 7);
    }
    Py_XDECREF(number);
    Py_XDECREF(high);
    return PyErr_Occurred() ? (PyErr_Clear(), NULL) : at;
}

static inline uint8_t *packing_put_decimal(uint8_t *at, uint8_t *end, PyObject *decimal) {
    int collects = PyGC_Disable(); /* a thread's first use makes a context, which could start the collector */
    PyObject *text = PyObject_Str(decimal);
    if (collects) PyGC_Enable();
    if (text == NULL) return PyErr_Clear(), NULL;
    at = packing_put_payload(at, end, PACKING_DECIMAL, PyUnicode_DATA(text), PyUnicode_GET_LENGTH(text));
    Py_DECREF(text);
    return at;
}

static inline uint8_t *packing_put_extension(uint8_t *at, uint8_t *end, PyObject *value) {
    int code = packing_code_of(value);
    if (code == PACKING_UUID) return packing_put_uuid(at, end, value);
    if (code == PACKING_DECIMAL) return packing_put_decimal(at, end, value);
    /* These are the bytes that pickle stores too, so their layout cannot change. */
    if (code == PACKING_DATE) return packing_put_payload(at, end, code, ((PyDateTime_Date *)value)->data, 4);
    return code == 0 ? NULL : packing_put_payload(at, end, code, ((PyDateTime_DateTime *)value)->data, 10);
}

static inline uint8_t *packing_put_value(uint8_t *at, uint8_t *end, PyObject *value, int depth);

static inline uint8_t *packing_put_items(uint8_t *at, uint8_t *end, PyObject *sequence, int depth) {
    PyObject **items = PySequence_Fast_ITEMS(sequence);
    Py_ssize_t count = Py_SIZE(sequence);
    at = packing_put_length(at, end, MP_SHORT_ARRAY, MP_ARRAY_16, count);
    for (Py_ssize_t index = 0; at != NULL && index < count; index++)
        at = packing_put_value(at, end, items[index], depth);
    return at;
}

static inline uint8_t *packing_put_dict(uint8_t *at, uint8_t *end, PyObject *dict, int depth) {
    PyObject *key, *value;
    Py_ssize_t position = 0;
    at = packing_put_length(at, end, MP_SHORT_MAP, MP_MAP_16, PyDict_GET_SIZE(dict));
    while (at != NULL && PyDict_Next(dict, &position, &key, &value)) {
        at = PyUnicode_CheckExact(key) ? packing_put_text(at, end, key) : NULL;
        if (at != NULL) at = packing_put_value(at, end, value, depth);
    }
    return at;
}

static inline uint8_t *packing_put_value(uint8_t *at, uint8_t *end, PyObject *value, int depth) {
    if (PyUnicode_CheckExact(value)) return packing_put_text(at, end, value);
    if (PyLong_CheckExact(value)) {
        int overflow;
        int64_t number = PyLong_AsLongLongAndOverflow(value, &overflow);
        return overflow ? NULL : packing_put_int(at, end, number);
    }
    if (PyFloat_CheckExact(value)) {
        double real = PyFloat_AS_DOUBLE(value);
        uint64_t bits;
        memcpy(&bits, &real, 8);
        return packing_put(at, end, MP_FLOAT_64, bits, 8);
    }
    if (value == Py_None) return packing_put(at, end, MP_NONE, 0, 0);
    if (PyBool_Check(value)) return packing_put(at, end, value == Py_True ? MP_TRUE : MP_FALSE, 0, 0);
    if (PyBytes_CheckExact(value))
        return packing_put_bytes(at, end, MP_BYTES_8, PyBytes_AS_STRING(value), PyBytes_GET_SIZE(value));
    if (depth > 0 && PyList_CheckExact(value)) return packing_put_items(at, end, value, depth - 1);
    if (depth > 0 && PyDict_CheckExact(value)) return packing_put_dict(at, end, value, depth - 1);
    return packing_put_extension(at, end, value);
}

PACKING_API int64_t packing_pack_row(PyObject *buffer, int64_t at, PyObject *row, int64_t bytes_max) {
    uint8_t *start = packing_prepare() ? packing_room(buffer, at, bytes_max) : NULL;
    if (start == NULL) return PACKING_RAISED;
    uint8_t *end = packing_put_items(start, start + bytes_max, row, PACKING_DEPTH_MAX);
    return end == NULL ? -1 : at + (end - start);
}

PACKING_API int64_t packing_put_number(PyObject *buffer, int64_t at, int64_t number, int64_t size) {
    uint8_t *start = packing_room(buffer, at, 8);
    if (start == NULL) return PACKING_RAISED;
    if (PY_LITTLE_ENDIAN) memcpy(start, &number, 8);
    else for (int index = 0; index < size; index++) start[index] = (uint8_t)(number >> 8 * index);
    return at + size;
}

/* Reading. The bytes are not trusted. For bad ones, a function returns NULL or -1, with or without an exception. */

typedef struct {
    const uint8_t *at, *end;
    PyObject *recent;
    int has_containers; /* the current row */
} PackingReader;

static inline int packing_take(PackingReader *reader, int size, uint64_t *number) {
    if (reader->end - reader->at < size) return -1;
    for (*number = 0; size--;) *number = *number << 8 | *reader->at++;
    return 0;
}

/* The length of an array or map that began with the byte `first`. Each part takes a byte, which limits the memory. */
static inline Py_ssize_t packing_take_length(PackingReader *reader, int first, int brief, int wide) {
    uint64_t count = (uint64_t)(first & 15);
    if (first == wide ? packing_take(reader, 2, &count) < 0 : first - (int)count != brief) return -1;
    return count <= (uint64_t)(reader->end - reader->at) ? (Py_ssize_t)count : -1;
}

static inline PyObject *packing_take_text(PackingReader *reader, uint64_t size) {
    const uint8_t *data = reader->at;
    if (size > (uint64_t)(reader->end - data)) return NULL;
    reader->at += size;
    uint32_t hash = 0x811c9dc5u, bits = size > PACKING_RECENT_TEXT_MAX ? 128 : 0;
    for (uint64_t index = 0; bits < 128 && index < size; index++) {
        bits |= data[index];
        hash = (hash ^ data[index]) * 0x01000193u;
    }
    if (bits >= 128) return PyUnicode_DecodeUTF8((const char *)data, (Py_ssize_t)size, NULL);
    Py_ssize_t place = (hash ^ hash >> 16) & (PyList_GET_SIZE(reader->recent) - 1);
    PyObject *known = PyList_GET_ITEM(reader->recent, place);
    if (PyUnicode_CheckExact(known) && PyUnicode_IS_COMPACT_ASCII(known) &&
        PyUnicode_GET_LENGTH(known) == (Py_ssize_t)size && memcmp(PyUnicode_DATA(known), data, size) == 0)
        return Py_NewRef(known);
    PyObject *text = PyUnicode_New((Py_ssize_t)size, 127);
    if (text == NULL) return NULL;
    memcpy(PyUnicode_DATA(text), data, size);
    PyList_SET_ITEM(reader->recent, place, Py_NewRef(text));
    Py_DECREF(known);
    return text;
}

static inline PyObject *packing_make_uuid(const uint8_t *data) {
    PyTypeObject *kind = (PyTypeObject *)packing_known.uuid;
    PyObject *number = _PyLong_FromByteArray(data, 16, 0, 0), *uuid = number == NULL ? NULL : kind->tp_alloc(kind, 0);
    if (uuid != NULL && (PyObject_GenericSetAttr(uuid, packing_known.int_name, number) < 0 ||
                         PyObject_GenericSetAttr(uuid, packing_known.is_safe_name, packing_known.unknown_safety) < 0))
        Py_CLEAR(uuid);
    Py_XDECREF(number);
    return uuid;
}

/* Reads the code of an extension, and its `size` bytes. The constructors refuse a date that does not exist. */
static inline PyObject *packing_take_extension(PackingReader *reader, uint64_t size) {
    if (size >= (uint64_t)(reader->end - reader->at)) return NULL;
    int code = *reader->at;
    const uint8_t *data = reader->at + 1;
    reader->at = data + size;
    if (code == PACKING_DATE && size == 4) return PyDate_FromDate(data[0] << 8 | data[1], data[2], data[3]);
    if ((code == PACKING_NAIVE_DATETIME || code == PACKING_UTC_DATETIME) && size == 10)
        return PyDateTimeAPI->DateTime_FromDateAndTime(
            data[0] << 8 | data[1], data[2], data[3], data[4], data[5], data[6], data[7] << 16 | data[8] << 8 | data[9],
            code == PACKING_UTC_DATETIME ? PyDateTime_TimeZone_UTC : Py_None, PyDateTimeAPI->DateTimeType);
    if (code == PACKING_UUID && size == 16) return packing_make_uuid(data);
    PyObject *text = code == PACKING_DECIMAL ? PyUnicode_DecodeASCII((const char *)data, (Py_ssize_t)size, NULL) : NULL;
    PyObject *decimal = text == NULL ? NULL : PyObject_CallOneArg(packing_known.decimal, text);
    Py_XDECREF(text);
    return decimal;
}

static inline PyObject *packing_take_value(PackingReader *reader, int depth);

/* Fills a new list or tuple, and releases it if that fails. */
static inline PyObject *packing_take_items(PackingReader *reader, PyObject *items, int depth) {
    for (Py_ssize_t index = 0; items != NULL && index < Py_SIZE(items); index++) {
        PyObject *value = packing_take_value(reader, depth);
        if (value == NULL) Py_CLEAR(items);
        else if (PyList_CheckExact(items)) PyList_SET_ITEM(items, index, value);
        else PyTuple_SET_ITEM(items, index, value);
    }
    return items;
}

static inline PyObject *packing_take_dict(PackingReader *reader, Py_ssize_t count, int depth) {
    PyObject *dict = PyDict_New();
    while (dict != NULL && count--) {
        PyObject *key = packing_take_value(reader, 0);
        PyObject *value = key != NULL && PyUnicode_CheckExact(key) ? packing_take_value(reader, depth) : NULL;
        if (value == NULL || PyDict_SetItem(dict, key, value) < 0) Py_CLEAR(dict);
        Py_XDECREF(key);
        Py_XDECREF(value);
    }
    return dict;
}

static inline PyObject *packing_take_value(PackingReader *reader, int depth) {
    if (reader->at == reader->end) return NULL;
    int first = *reader->at++;
    uint64_t number;
    if (first >= MP_SHORT_TEXT && first < MP_NONE) return packing_take_text(reader, (uint64_t)(first - MP_SHORT_TEXT));
    if (first < MP_SHORT_MAP || first >= MP_SHORT_NEGATIVE) return PyLong_FromLong((int8_t)first);
    switch (first) {
    case MP_NONE: return Py_NewRef(Py_None);
    case MP_FALSE: return Py_NewRef(Py_False);
    case MP_TRUE: return Py_NewRef(Py_True);
    case MP_FLOAT_64: {
        double real;
        if (packing_take(reader, 8, &number) < 0) return NULL;
        memcpy(&real, &number, 8);
        return PyFloat_FromDouble(real);
    }
    case MP_UINT_8: case MP_UINT_8 + 1: case MP_UINT_8 + 2: case MP_UINT_8 + 3:
        if (packing_take(reader, 1 << (first - MP_UINT_8), &number) < 0) return NULL;
        return PyLong_FromUnsignedLongLong(number);
    case MP_INT_8: case MP_INT_8 + 1: case MP_INT_8 + 2: case MP_INT_8 + 3: {
        int size = 1 << (first - MP_INT_8);
        uint64_t sign = (uint64_t)1 << (8 * size - 1);
        if (packing_take(reader, size, &number) < 0) return NULL;
        return PyLong_FromLongLong((int64_t)((number ^ sign) - sign));
    }
    case MP_TEXT_8: case MP_TEXT_8 + 1:
        if (packing_take(reader, 1 << (first - MP_TEXT_8), &number) < 0) return NULL;
        return packing_take_text(reader, number);
    case MP_BYTES_8: case MP_BYTES_8 + 1:
        if (packing_take(reader, 1 << (first - MP_BYTES_8), &number) < 0) return NULL;
        if (number > (uint64_t)(reader->end - reader->at)) return NULL;
        reader->at += number;
        return PyBytes_FromStringAndSize((const char *)reader->at - number, (Py_ssize_t)number);
    case MP_EXTENSION_8: case MP_EXTENSION_8 + 1:
        if (packing_take(reader, 1 << (first - MP_EXTENSION_8), &number) < 0) return NULL;
        return packing_take_extension(reader, number);
    }
    if (first >= MP_FIXED_EXTENSION && first < MP_TEXT_8)
        return packing_take_extension(reader, 1 << (first - MP_FIXED_EXTENSION));
    if (depth == 0) return NULL;
    int is_map = first < MP_SHORT_ARRAY || first == MP_MAP_16;
    Py_ssize_t count = is_map ? packing_take_length(reader, first, MP_SHORT_MAP, MP_MAP_16)
                              : packing_take_length(reader, first, MP_SHORT_ARRAY, MP_ARRAY_16);
    if (count < 0) return NULL;
    reader->has_containers = 1;
    if (is_map) return packing_take_dict(reader, count, depth - 1);
    return packing_take_items(reader, PyList_New(count), depth - 1);
}

PACKING_API PyObject *packing_unpack_rows(PyObject *data, int64_t count, int64_t width, PyObject *recent) {
    const uint8_t *start = (const uint8_t *)PyBytes_AS_STRING(data);
    PackingReader reader = {start, start + PyBytes_GET_SIZE(data), recent, 0};
    if (count < 0 || count > reader.end - start || (count > 0 && width < 0)) Py_RETURN_NONE;
    PyObject *rows = packing_prepare() ? PyList_New((Py_ssize_t)count) : NULL;
    for (Py_ssize_t index = 0; rows != NULL && index < count; index++) {
        PyObject *row = NULL;
        reader.has_containers = 0;
        int first = reader.at < reader.end ? *reader.at++ : MP_NONE;
        if (packing_take_length(&reader, first, MP_SHORT_ARRAY, MP_ARRAY_16) == width)
            row = packing_take_items(&reader, PyTuple_New((Py_ssize_t)width), PACKING_DEPTH_MAX);
        /* Such a row is in no cycle. Taking it from the collector later would touch rows that have left the cache. */
        if (row != NULL && width > 0 && !reader.has_containers) PyObject_GC_UnTrack(row);
        if (row == NULL) Py_CLEAR(rows);
        else PyList_SET_ITEM(rows, index, row);
    }
    if (rows != NULL && reader.at == reader.end) return rows;
    Py_XDECREF(rows);
    if (PyErr_Occurred() && !PyErr_ExceptionMatches(PyExc_ValueError) && !PyErr_ExceptionMatches(PyExc_ArithmeticError))
        return NULL;
    PyErr_Clear();
    Py_RETURN_NONE;
}

PACKING_API int64_t packing_number_at(PyObject *data, int64_t at, int64_t size) {
    if (at + size > PyBytes_GET_SIZE(data)) return -1;
    const uint8_t *start = (const uint8_t *)PyBytes_AS_STRING(data) + at;
    uint64_t number = 0;
    if (PY_LITTLE_ENDIAN) memcpy(&number, start, (size_t)size);
    else while (size--) number = number << 8 | start[size];
    return (int64_t)(number & INT64_MAX);
}

#endif
