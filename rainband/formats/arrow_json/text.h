/* Reads and writes JSON strings, and skips the punctuation between values. */
#pragma once

#include "buffers.h"

enum {
    ASCII_END = 0x80,
    CONTINUATION = 0x80, /* the high bits of each later byte of a character in UTF-8 */
    CONTINUATION_MASK = 0xC0,
    PAYLOAD_BITS = 6,
    PAYLOAD_MASK = 0x3F,
    TWO_BYTE_LEAD = 0xC0,
    THREE_BYTE_LEAD = 0xE0,
    FOUR_BYTE_LEAD = 0xF0,
    LEAD_END = 0xF8,
    UTF8_SIZE_MAX = 4,
};

/* Code points */
enum {
    NO_CODE = -1,
    NEXT_LINE = 0x85,
    THREE_BYTE_MIN = 0x800,
    LINE_SEPARATOR = 0x2028,
    PARAGRAPH_SEPARATOR = 0x2029,
    HIGH_SURROGATE_MIN = 0xD800,
    LOW_SURROGATE_MIN = 0xDC00,
    SURROGATE_END = 0xE000,
    FOUR_BYTE_MIN = 0x10000,
    CODE_END = 0x110000,
};

enum {
    SURROGATE_BITS = 10,
    SHORT_ESCAPE_SIZE = 2, /* as in \n */
    LONG_ESCAPE_SIZE = 6,  /* a backslash, u, and four digits */
    HEX_DIGIT_BITS = 4,
    HEX_DIGIT_MASK = 0xF,
};

#define EACH_BYTE(byte) (UINT64_C(0x0101010101010101) * (byte))

/* A line feed is not skipped, because it ends a record. */
static inline Cursor skip_space(Cursor at) {
    while (*at <= ' ' && (*at == ' ' || *at == '\t' || *at == '\r')) {
        at++;
    }
    return at;
}

static inline Cursor skip_literal(Cursor at, const char *literal) {
    while (*literal != '\0') {
        if (*at != (unsigned char)*literal) {
            return NULL;
        }
        at++;
        literal++;
    }
    return at;
}

/* Skip the characters that stand for themselves: all of ASCII, except for quotes, backslashes and control codes. */
static inline Cursor skip_ordinary(Cursor at, Cursor end) {
    uint64_t word;
    while (end - at >= (Py_ssize_t)sizeof(word)) {
        memcpy(&word, at, sizeof(word));
        /* A subtraction sets the high bit of a byte that is too small. Its borrow can only mark later bytes. */
        uint64_t quotes = (word ^ EACH_BYTE('"')) - EACH_BYTE(1);
        uint64_t backslashes = (word ^ EACH_BYTE('\\')) - EACH_BYTE(1);
        uint64_t controls = word - EACH_BYTE(' ');
        uint64_t marks = (quotes | backslashes | controls | word) & EACH_BYTE(ASCII_END);
        if (marks != 0) {
            return at + __builtin_ctzll(marks) / CHAR_BIT;
        }
        at += sizeof(word);
    }
    while (at < end && *at >= ' ' && *at < ASCII_END && *at != '"' && *at != '\\') {
        at++;
    }
    return at;
}

static inline bool is_surrogate(int code) {
    return code >= HIGH_SURROGATE_MIN && code < SURROGATE_END;
}

static inline int measure_utf8(int code) {
    return 1 + (code >= ASCII_END) + (code >= THREE_BYTE_MIN) + (code >= FOUR_BYTE_MIN);
}

/* Read a character beyond ASCII. Overlong forms and surrogates are not valid. */
static inline Cursor read_utf8(Cursor at, Cursor end, int *code) {
    if (*at < TWO_BYTE_LEAD || *at >= LEAD_END) {
        return NULL;
    }
    int size = 2 + (*at >= THREE_BYTE_LEAD) + (*at >= FOUR_BYTE_LEAD);
    if (end - at < size) {
        return NULL;
    }
    *code = *at & (PAYLOAD_MASK >> (size - 1));
    for (int index = 1; index < size; index++) {
        if ((at[index] & CONTINUATION_MASK) != CONTINUATION) {
            return NULL;
        }
        *code = (*code << PAYLOAD_BITS) | (at[index] & PAYLOAD_MASK);
    }
    if (measure_utf8(*code) != size || is_surrogate(*code) || *code >= CODE_END) {
        return NULL;
    }
    return at + size;
}

static inline bool append_utf8(Buffer *buffer, int code) {
    static const unsigned char LEADS[UTF8_SIZE_MAX + 1] = {0, 0, TWO_BYTE_LEAD, THREE_BYTE_LEAD, FOUR_BYTE_LEAD};
    if (!reserve(buffer, UTF8_SIZE_MAX)) {
        return false;
    }
    int size = measure_utf8(code);
    char *bytes = buffer->data + buffer->size;
    for (int index = size - 1; index > 0; index--) {
        bytes[index] = (char)(CONTINUATION | (code & PAYLOAD_MASK));
        code >>= PAYLOAD_BITS;
    }
    bytes[0] = (char)(LEADS[size] | code);
    buffer->size += size;
    return true;
}

/* Return the value of a long escape, or NO_CODE if there is none. */
static inline int parse_long_escape(Cursor at) {
    /* Each value is one too large, so that 0 stands for all other bytes. A table needs no branch for letters. */
    static const unsigned char DIGITS[UCHAR_MAX + 1] = {
        ['0'] = 1,  ['1'] = 2,  ['2'] = 3,  ['3'] = 4,  ['4'] = 5,  ['5'] = 6,  ['6'] = 7,  ['7'] = 8,
        ['8'] = 9,  ['9'] = 10, ['a'] = 11, ['b'] = 12, ['c'] = 13, ['d'] = 14, ['e'] = 15, ['f'] = 16,
        ['A'] = 11, ['B'] = 12, ['C'] = 13, ['D'] = 14, ['E'] = 15, ['F'] = 16,
    };
    if (at[0] != '\\' || at[1] != 'u') {
        return NO_CODE;
    }
    int code = 0;
    for (int index = SHORT_ESCAPE_SIZE; index < LONG_ESCAPE_SIZE; index++) {
        if (DIGITS[at[index]] == 0) {
            return NO_CODE;
        }
        code = (code << HEX_DIGIT_BITS) | (DIGITS[at[index]] - 1);
    }
    return code;
}

/* Read what a backslash begins. A surrogate must be part of a pair. */
static inline Cursor read_escape(Cursor at, int *code) {
    static const char MEANINGS[UCHAR_MAX + 1] = {
        ['"'] = '"', ['\\'] = '\\', ['/'] = '/', ['b'] = '\b', ['f'] = '\f', ['n'] = '\n', ['r'] = '\r', ['t'] = '\t',
    };
    if (MEANINGS[at[1]] != 0) {
        *code = MEANINGS[at[1]];
        return at + SHORT_ESCAPE_SIZE;
    }
    *code = parse_long_escape(at);
    if (*code == NO_CODE) {
        return NULL;
    }
    at += LONG_ESCAPE_SIZE;
    if (!is_surrogate(*code)) {
        return at;
    }
    int low = parse_long_escape(at);
    if (*code >= LOW_SURROGATE_MIN || low < LOW_SURROGATE_MIN || low >= SURROGATE_END) {
        return NULL;
    }
    *code = FOUR_BYTE_MIN + ((*code - HIGH_SURROGATE_MIN) << SURROGATE_BITS) + (low - LOW_SURROGATE_MIN);
    return at + LONG_ESCAPE_SIZE;
}

/* Skip valid text up to the next quote, backslash or control code. */
static inline Cursor skip_unescaped(Cursor at, Cursor end) {
    int code;
    at = skip_ordinary(at, end);
    while (*at >= ASCII_END) {
        at = read_utf8(at, end, &code);
        if (at == NULL) {
            return NULL;
        }
        if (*at < ASCII_END) {
            at = skip_ordinary(at, end);
        }
    }
    return at;
}

/* Read a string with its quotes, and append its UTF-8. If `output` is NULL, it is only checked. */
static inline Cursor read_string(Cursor at, Cursor end, Buffer *output) {
    if (*at != '"') {
        return NULL;
    }
    at++;
    while (true) {
        Cursor start = at;
        at = skip_unescaped(at, end);
        if (at == NULL || *at < ' ') {
            return NULL;
        }
        if (output != NULL && !append(output, start, at - start)) {
            return NULL;
        }
        if (*at == '"') {
            return at + 1;
        }
        while (*at == '\\') {
            int code;
            at = read_escape(at, &code);
            if (at == NULL || (output != NULL && !append_utf8(output, code))) {
                return NULL;
            }
        }
    }
}

/* Read a UUID in its usual form, with its quotes, and append it in lower case. */
static inline Cursor read_uuid(Cursor at, Buffer *output) {
    static const char FORM[] = "\"xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx\"";
    for (const char *expected = FORM; *expected != '\0'; expected++) {
        bool is_expected = *expected == 'x' ? Py_ISXDIGIT(*at) != 0 : *at == *expected;
        if (!is_expected) {
            return NULL;
        }
        if (*at != '"' && !append_byte(output, Py_TOLOWER(*at))) {
            return NULL;
        }
        at++;
    }
    return at;
}

static inline bool write_escape(Buffer *output, int code) {
    static const char LETTERS[ASCII_END] = {
        ['"'] = '"', ['\\'] = '\\', ['\b'] = 'b', ['\f'] = 'f', ['\n'] = 'n', ['\r'] = 'r', ['\t'] = 't',
    };
    char escape[LONG_ESCAPE_SIZE] = {'\\', 'u'};
    if (code < ASCII_END && LETTERS[code] != 0) {
        escape[1] = LETTERS[code];
        return append(output, escape, SHORT_ESCAPE_SIZE);
    }
    for (int index = LONG_ESCAPE_SIZE - 1; index >= SHORT_ESCAPE_SIZE; index--) {
        escape[index] = "0123456789abcdef"[code & HEX_DIGIT_MASK];
        code >>= HEX_DIGIT_BITS;
    }
    return append(output, escape, LONG_ESCAPE_SIZE);
}

/* Python's `str.splitlines` would end a line at these, so they are escaped too. */
static inline bool is_line_break(int code) {
    return code == NEXT_LINE || code == LINE_SEPARATOR || code == PARAGRAPH_SEPARATOR;
}

/* Write text as a string with its quotes. It needs no NUL at its `end`. Fails unless it is UTF-8. */
static inline bool write_string(Buffer *output, Cursor at, Cursor end) {
    if (!append_byte(output, '"')) {
        return false;
    }
    Cursor unwritten = at;
    at = skip_ordinary(at, end);
    while (at < end) {
        int code = *at;
        Cursor next = code < ASCII_END ? at + 1 : read_utf8(at, end, &code);
        if (next == NULL) {
            return false;
        }
        if (code < ASCII_END || is_line_break(code)) {
            if (!append(output, unwritten, at - unwritten) || !write_escape(output, code)) {
                return false;
            }
            unwritten = next;
        }
        at = next < end && *next >= ASCII_END ? next : skip_ordinary(next, end);
    }
    return append(output, unwritten, end - unwritten) && append_byte(output, '"');
}
