/* Reads and writes dates and timestamps in ISO 8601, for the years that Python has. Both count from 1970. */
#pragma once

#include "numbers.h"
#include "text.h"

enum {
    YEAR_MIN = 1,
    YEAR_MAX = 9999,
    MONTHS = 12,
    FEBRUARY = 2,
    DAYS_PER_YEAR = 365,
    DAYS_PER_400_YEARS = 146097,
    DAYS_PER_MONTH_MAX = 31,
    DAYS_BEFORE_1970 = 719162, /* since the first day of YEAR_MIN */
    HOURS_PER_DAY = 24,
    MINUTES_PER_HOUR = 60,
    SECONDS_PER_MINUTE = 60,
    MICROS_DIGITS = 6,
    NANOS_DIGITS = 9,
};

static const int64_t MICROS_PER_SECOND = 1000000;
static const int64_t MICROS_PER_MINUTE = INT64_C(60000000);
static const int64_t MICROS_PER_DAY = INT64_C(86400000000);
static const double EPOCH_SECONDS_MAX = 1e10; /* the year 2286. Only Python decides what a larger number means */
static const double FRACTION_SECONDS_MAX = 8e9; /* the year 2223. Soon after, a double no longer holds microseconds */

static inline bool is_leap_year(int year) {
    return year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
}

/* Return the days from 1970 to the start of the year. */
static inline int count_days_to_year(int year) {
    int past = year - YEAR_MIN;
    return past * DAYS_PER_YEAR + past / 4 - past / 100 + past / 400 - DAYS_BEFORE_1970;
}

/* Return the days of the year that lie before the month. Month 13 stands for the end of the year. */
static inline int count_days_to_month(int year, int month) {
    static const int STARTS[MONTHS + 1] = {0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365};
    return STARTS[month - 1] + (month > FEBRUARY && is_leap_year(year));
}

/* Read a `form` such as "dd:dd", in which each run of d stands for so many digits. `fields` must start as zeros. */
static inline Cursor read_fields(Cursor at, const char *form, int *fields) {
#pragma GCC unroll 16
    for (size_t index = 0; index < strlen(form); index++) {
        if (form[index] == 'd' && is_digit(*at)) {
            *fields = *fields * 10 + (*at - '0');
        } else if (form[index] != 'd' && *at == form[index]) {
            fields++;
        } else {
            return NULL;
        }
        at++;
    }
    return at;
}

/* Read 2026-01-31. */
static inline Cursor read_day(Cursor at, int32_t *days) {
    int fields[3] = {0};
    at = read_fields(at, "dddd-dd-dd", fields);
    int year = fields[0];
    int month = fields[1];
    int day = fields[2];
    if (at == NULL || year < YEAR_MIN || month < 1 || month > MONTHS || day < 1) {
        return NULL;
    }
    int day_of_year = count_days_to_month(year, month) + day - 1;
    if (day_of_year >= count_days_to_month(year, month + 1)) {
        return NULL;
    }
    *days = count_days_to_year(year) + day_of_year;
    return at;
}

/* Read 23:59. */
static inline Cursor read_hours_and_minutes(Cursor at, int64_t *micros) {
    int fields[2] = {0};
    at = read_fields(at, "dd:dd", fields);
    int hours = fields[0];
    int minutes = fields[1];
    if (at == NULL || hours >= HOURS_PER_DAY || minutes >= MINUTES_PER_HOUR) {
        return NULL;
    }
    *micros = (hours * MINUTES_PER_HOUR + minutes) * MICROS_PER_MINUTE;
    return at;
}

/* Read 59, with up to nine decimals. Nanoseconds are cut off, as DuckDB does. */
static inline Cursor read_seconds(Cursor at, int64_t *micros) {
    int seconds = 0;
    at = read_fields(at, "dd", &seconds);
    if (at == NULL || seconds >= SECONDS_PER_MINUTE) {
        return NULL;
    }
    *micros = seconds * MICROS_PER_SECOND;
    if (*at != '.') {
        return at;
    }
    Cursor start = at + 1;
    uint64_t fraction = 0;
    at = read_digits(start, &fraction);
    if (at == start || at - start > NANOS_DIGITS) {
        return NULL;
    }
    uint64_t nanos = fraction * POWERS_OF_TEN[NANOS_DIGITS - (at - start)];
    *micros += (int64_t)(nanos / POWERS_OF_TEN[NANOS_DIGITS - MICROS_DIGITS]);
    return at;
}

/* Read +01:00, -01:00, Z, or nothing, which also means UTC. */
static inline Cursor read_offset(Cursor at, int64_t *micros) {
    *micros = 0;
    if (*at != '+' && *at != '-') {
        return *at == 'Z' ? at + 1 : at;
    }
    bool is_negative = *at == '-';
    at = read_hours_and_minutes(at + 1, micros);
    if (is_negative) {
        *micros = -*micros;
    }
    return at;
}

/* Read a number of ticks since 1970. Python converts it to seconds in a double, and rounds those in the same way. */
static inline Cursor read_epoch_time(Cursor at, int ticks_per_second, int64_t *micros) {
    Number number;
    double ticks;
    at = read_number(at, &number);
    if (at == NULL || !convert_to_double(&number, &ticks)) {
        return NULL;
    }
    double seconds = ticks / ticks_per_second;
    if (fabs(seconds) >= EPOCH_SECONDS_MAX) {
        return NULL;
    }
    int64_t whole = (int64_t)seconds;
    if (fabs(seconds) >= FRACTION_SECONDS_MAX && seconds != (double)whole) {
        return NULL;
    }
    *micros = whole * MICROS_PER_SECOND + (int64_t)rint((seconds - (double)whole) * (double)MICROS_PER_SECOND);
    return at;
}

/* Read "2026-01-31", with its quotes. */
static inline Cursor read_date(Cursor at, int32_t *days) {
    if (*at != '"') {
        return NULL;
    }
    at = read_day(at + 1, days);
    return at == NULL ? NULL : skip_literal(at, "\"");
}

/* Read "2026-01-31T23:59:59.5+01:00", with its quotes. A space may replace the T. */
static inline Cursor read_timestamp(Cursor at, int64_t *micros) {
    int32_t days;
    int64_t minute_micros;
    int64_t second_micros;
    int64_t offset_micros;
    if (*at != '"') {
        return NULL;
    }
    at = read_day(at + 1, &days);
    if (at == NULL || (*at != 'T' && *at != ' ')) {
        return NULL;
    }
    at = read_hours_and_minutes(at + 1, &minute_micros);
    if (at == NULL || *at != ':') {
        return NULL;
    }
    at = read_seconds(at + 1, &second_micros);
    if (at == NULL) {
        return NULL;
    }
    at = read_offset(at, &offset_micros);
    if (at == NULL) {
        return NULL;
    }
    *micros = days * MICROS_PER_DAY + minute_micros + second_micros - offset_micros;
    return skip_literal(at, "\"");
}

/* Write the character `before`, and then `value` with exactly `width` digits. */
static inline bool write_field(Buffer *output, char before, unsigned value, int width) {
    if (!reserve(output, 1 + width)) {
        return false;
    }
    char *text = output->data + output->size;
    text[0] = before;
    for (int index = width; index > 0; index--) {
        text[index] = (char)('0' + value % 10);
        value /= 10;
    }
    output->size += 1 + width;
    return true;
}

/* Write an opening quote and 2026-01-31. Fails for a year that Python does not have. */
static inline bool write_day(Buffer *output, int64_t days) {
    if (days < count_days_to_year(YEAR_MIN) || days >= count_days_to_year(YEAR_MAX + 1)) {
        return false;
    }
    /* Both estimates are either right or one too small. */
    int year = YEAR_MIN + (int)((days + DAYS_BEFORE_1970) * 400 / DAYS_PER_400_YEARS);
    if (days >= count_days_to_year(year + 1)) {
        year++;
    }
    int day_of_year = (int)days - count_days_to_year(year);
    int month = 1 + day_of_year / DAYS_PER_MONTH_MAX;
    if (day_of_year >= count_days_to_month(year, month + 1)) {
        month++;
    }
    int day = 1 + day_of_year - count_days_to_month(year, month);
    return write_field(output, '"', year, 4) && write_field(output, '-', month, 2) && write_field(output, '-', day, 2);
}

static inline bool write_date(Buffer *output, int32_t days) {
    return write_day(output, days) && append_byte(output, '"');
}

/* Write what `datetime.isoformat(separator)` gives for a time without a zone, and then `zone`, all in quotes. */
static inline bool write_timestamp(Buffer *output, int64_t micros, char separator, const char *zone) {
    int64_t days = micros / MICROS_PER_DAY;
    int64_t micros_of_day = micros % MICROS_PER_DAY;
    if (micros_of_day < 0) {
        days--;
        micros_of_day += MICROS_PER_DAY;
    }
    unsigned minutes = (unsigned)(micros_of_day / MICROS_PER_MINUTE);
    unsigned seconds = (unsigned)(micros_of_day % MICROS_PER_MINUTE / MICROS_PER_SECOND);
    unsigned fraction = (unsigned)(micros_of_day % MICROS_PER_SECOND);
    return write_day(output, days) &&
           write_field(output, separator, minutes / MINUTES_PER_HOUR, 2) &&
           write_field(output, ':', minutes % MINUTES_PER_HOUR, 2) &&
           write_field(output, ':', seconds, 2) &&
           (fraction == 0 || write_field(output, '.', fraction, MICROS_DIGITS)) &&
           append(output, zone, strlen(zone)) &&
           append_byte(output, '"');
}
