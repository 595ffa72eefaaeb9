/* Finds the field for each key of the objects in one column.

   Most objects have the keys of the one before, in the same order. So each key remembers its successor, and one
   comparison of the raw input confirms that guess. Otherwise a hash table finds the key. Only a spelling that is new in
   this scan is decoded, and looked up in Python's dict. */
#pragma once

#include "text.h"

enum {
    NO_FIELD = -1,
    OBJECT_START = 0, /* the number of the entry that precedes the first key. In a slot or as a successor, it is none */
    SLOTS_MIN = 256,
    SLOTS_GROWTH = 8,
    PROBES_MAX = 64,  /* so keys that were made to collide cannot make a scan slow */
    HASH_SHIFT = 32,
    NAME_END = 0xFF,  /* which UTF-8 never has */
};

static const uint64_t HASH_FACTOR = UINT64_C(0x9E3779B97F4A7C15);

typedef struct {
    Cursor text; /* in the input, from the opening quote to behind the colon */
    Py_ssize_t size;
    Py_ssize_t field;
    Py_ssize_t successor;
} Key;

typedef struct {
    PyObject *fields;      /* borrowed: a dict with the index of each field, by its name in UTF-8 */
    Py_ssize_t field_count;
    Buffer entries;        /* of the type Key */
    Py_ssize_t *slots;     /* the numbers of the entries, by hash */
    Py_ssize_t slot_count; /* a power of two */
    Buffer unread;         /* the names that are not fields, each followed by NAME_END */
} Keys;

static inline bool open_keys(Keys *keys, PyObject *fields, Py_ssize_t field_count) {
    Key start = {.field = NO_FIELD};
    keys->fields = fields;
    keys->field_count = field_count;
    return append(&keys->entries, &start, sizeof(start));
}

static inline void close_keys(Keys *keys) {
    free_buffer(&keys->entries);
    free_buffer(&keys->unread);
    PyMem_Free(keys->slots);
}

/* The result is valid until the next key is added. */
static inline Key *get_key(const Keys *keys, Py_ssize_t number) {
    return (Key *)keys->entries.data + number;
}

static inline Py_ssize_t count_keys(const Keys *keys) {
    return keys->entries.size / (Py_ssize_t)sizeof(Key);
}

/* Compare the first and the last `part` bytes. For a constant `part`, that needs no call. */
static inline bool have_same_ends(Cursor left, Cursor right, size_t size, size_t part) {
    return memcmp(left, right, part) == 0 && memcmp(left + size - part, right + size - part, part) == 0;
}

static inline bool are_equal(Cursor left, Cursor right, size_t size) {
    if (size < sizeof(uint32_t) || size > 2 * sizeof(uint64_t)) {
        return memcmp(left, right, size) == 0;
    }
    if (size < sizeof(uint64_t)) {
        return have_same_ends(left, right, size, sizeof(uint32_t));
    }
    return have_same_ends(left, right, size, sizeof(uint64_t));
}

static inline uint64_t mix_hash(uint64_t hash, uint64_t word) {
    uint64_t product = (hash ^ word) * HASH_FACTOR;
    return product ^ (product >> HASH_SHIFT);
}

static inline uint64_t hash_text(Cursor text, size_t size) {
    uint64_t hash = 0;
    uint64_t word = 0;
    if (size < sizeof(word)) {
        for (size_t index = 0; index < size; index++) {
            word = (word << CHAR_BIT) | text[index];
        }
    } else {
        for (size_t index = 0; index + sizeof(word) < size; index += sizeof(word)) {
            memcpy(&word, text + index, sizeof(word));
            hash = mix_hash(hash, word);
        }
        memcpy(&word, text + size - sizeof(word), sizeof(word));
    }
    return mix_hash(mix_hash(hash, word), size);
}

/* Return the slot of a key, or else the free one for it, or NULL if too many others have its hash. */
static inline Py_ssize_t *find_slot(const Keys *keys, Cursor text, Py_ssize_t size) {
    uint64_t position = hash_text(text, size);
    for (int probe = 0; probe < PROBES_MAX; probe++) {
        position += probe;
        Py_ssize_t *slot = &keys->slots[position & (keys->slot_count - 1)];
        const Key *key = get_key(keys, *slot);
        if (*slot == OBJECT_START || (key->size == size && are_equal(text, key->text, size))) {
            return slot;
        }
    }
    return NULL;
}

static bool grow_slots(Keys *keys) {
    Py_ssize_t slot_count = Py_MAX(SLOTS_MIN, SLOTS_GROWTH * keys->slot_count);
    Py_ssize_t *slots = PyMem_Calloc(slot_count, sizeof(*slots));
    if (slots == NULL) {
        PyErr_NoMemory();
        return false;
    }
    PyMem_Free(keys->slots);
    keys->slots = slots;
    keys->slot_count = slot_count;
    for (Py_ssize_t number = OBJECT_START + 1; number < count_keys(keys); number++) {
        const Key *key = get_key(keys, number);
        Py_ssize_t *slot = find_slot(keys, key->text, key->size);
        if (slot != NULL) {
            *slot = number;
        }
    }
    return true;
}

/* Add the entry for a valid key that has a new spelling. */
static bool add_key(Keys *keys, Cursor text, Py_ssize_t size) {
    Key key = {.text = text, .size = size, .field = NO_FIELD};
    Py_ssize_t name_start = keys->unread.size;
    if (read_string(text, text + size, &keys->unread) == NULL) {
        return false;
    }
    PyObject *name = PyBytes_FromStringAndSize(keys->unread.data + name_start, keys->unread.size - name_start);
    if (name == NULL) {
        return false;
    }
    PyObject *field = PyDict_GetItem(keys->fields, name);
    Py_DECREF(name);
    if (field != NULL) {
        keys->unread.size = name_start;
        key.field = PyLong_AsSsize_t(field);
        if (key.field < 0 || key.field >= keys->field_count) {
            PyErr_SetString(PyExc_ValueError, "the plan has a name without a field");
            return false;
        }
    } else if (!append_byte(&keys->unread, (char)NAME_END)) {
        return false;
    }
    return append(&keys->entries, &key, sizeof(key));
}

/* Skip a key and its colon. */
static inline Cursor skip_key(Cursor at, Cursor end) {
    at = read_string(at, end, NULL);
    return at == NULL ? NULL : skip_literal(skip_space(at), ":");
}

static Cursor read_unexpected_key(Keys *keys, Cursor start, Cursor end, Py_ssize_t *number) {
    Cursor at = skip_key(start, end);
    if (at == NULL) {
        return NULL;
    }
    if (2 * count_keys(keys) > keys->slot_count && !grow_slots(keys)) {
        return NULL;
    }
    Py_ssize_t *slot = find_slot(keys, start, at - start);
    if (slot == NULL) {
        return NULL;
    }
    if (*slot == OBJECT_START) {
        if (!add_key(keys, start, at - start)) {
            return NULL;
        }
        *slot = count_keys(keys) - 1;
    }
    get_key(keys, *number)->successor = *slot;
    *number = *slot;
    return at;
}

/* Do what `read_key` does, but only for the key that has followed the previous one before. */
static inline Cursor read_expected_key(const Keys *keys, Cursor at, Cursor end, Py_ssize_t *number) {
    Py_ssize_t expected = get_key(keys, *number)->successor;
    const Key *key = get_key(keys, expected);
    if (expected == OBJECT_START || key->size > end - at || !are_equal(at, key->text, key->size)) {
        return NULL;
    }
    *number = expected;
    return at + key->size;
}

/* Read a key and its colon. `number` is that of the previous key, or OBJECT_START, and becomes that of this one. */
static inline Cursor read_key(Keys *keys, Cursor at, Cursor end, Py_ssize_t *number) {
    Cursor next = read_expected_key(keys, at, end, number);
    return next != NULL ? next : read_unexpected_key(keys, at, end, number);
}
