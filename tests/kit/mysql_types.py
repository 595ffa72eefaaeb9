"""Values of each column type of MySQL and MariaDB: the SQL that writes one, and what `MySqlChanges` must emit."""

import struct
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from itertools import zip_longest
from uuid import UUID

DIGITS = "-12345678901234567890123456789012345.123456789012345678901234567891"
AN_ID = "f47ac10b-58cc-4372-a567-0e02b2c3d400"

# The session that writes them is two hours ahead of UTC.
COMMON = {
    "TINYINT": {"-128": -128},
    "TINYINT UNSIGNED": {"255": 255},
    "SMALLINT UNSIGNED": {"65535": 65535},
    "MEDIUMINT": {"-8388608": -8388608},
    "YEAR": {"0": 0, "2155": 2155},
    "INT": {"-1": -1},
    "INT UNSIGNED": {"4294967295": 2**32 - 1},
    "BIT(1)": {"1": 1},
    "BIT(17)": {"65537": 65537},
    "BIT(64)": {"18446744073709551615": 2**64 - 1},
    "BIGINT": {"-9223372036854775808": -(2**63)},
    "BIGINT UNSIGNED": {"18446744073709551615": 2**64 - 1},
    "INT(5) ZEROFILL": {"42": 42},
    "BOOLEAN": {"TRUE": 1, "7": 7},
    "FLOAT": {"0.1": 0.1, "1234567": 1234567.0, "-3.4e38": -3.4e38},
    "FLOAT(7,2)": {"19.99": 19.99},
    "DOUBLE": {"0.1": 0.1, "1.7976931348623157e308": 1.7976931348623157e308},
    "DECIMAL(65,30)": {DIGITS: Decimal(DIGITS)},
    "DECIMAL(10,2)": {"-0.05": Decimal("-0.05"), "19.9": Decimal("19.90")},
    "DECIMAL(9,9)": {"0.000000001": Decimal("1e-9")},
    "DECIMAL(18,0)": {"-999999999999999999": Decimal(1 - 10**18)},
    "DATE": {"'2024-02-29'": date(2024, 2, 29), "'0000-00-00'": None, "'2020-00-00'": None},
    "DATETIME": {"'0000-00-00 00:00:00'": None, "'1000-01-01 00:00:01'": datetime(1000, 1, 1, 0, 0, 1)},
    "DATETIME(3)": {"'2024-02-29 23:59:59.123'": datetime(2024, 2, 29, 23, 59, 59, 123_000)},
    "DATETIME(6)": {"'9999-12-31 23:59:59.999999'": datetime.max},
    "TIMESTAMP NULL": {"'0000-00-00 00:00:00'": None, "'2038-01-18 03:14'": datetime(2038, 1, 18, 1, 14, tzinfo=UTC)},
    "TIMESTAMP(5) NULL": {"'2024-10-27 02:30:00.99999'": datetime(2024, 10, 27, 0, 30, 0, 999_990, UTC)},
    "TIME": {"'-838:59:59'": timedelta(hours=-839, seconds=1), "'00:00:00'": timedelta()},
    "TIME(1)": {"'-00:00:00.5'": timedelta(seconds=-0.5)},
    "TIME(3)": {"'-01:02:03.456'": timedelta(milliseconds=-3_723_456)},
    "TIME(6)": {"'-00:00:01.000001'": timedelta(microseconds=-1_000_001)},
    "CHAR(5)": {"'ab  '": "ab", "''": ""},
    "CHAR(255)": {"REPEAT('é', 255)": "é" * 255},
    "VARCHAR(300)": {"'🌧 '": "🌧 "},
    "VARCHAR(9) CHARSET latin1": {"'€é'": "€é", "_latin1 X'81'": "\x81"},
    "CHAR(3) CHARSET utf16": {"'é'": "é"},
    "VARCHAR(9) CHARSET gbk": {"'雨'": "雨"},
    "VARCHAR(9) CHARSET ujis": {"'雨'": "雨"},
    "VARCHAR(9) CHARSET utf8mb3": {"'é'": "é"},
    "VARCHAR(9) CHARSET cp1251": {"'я'": "я"},
    "VARCHAR(9) COLLATE utf8mb4_bin": {"'é'": "é"},
    "BINARY(4)": {"X'41'": b"A\0\0\0", "X'FFFFFF20'": b"\xff\xff\xff "},
    "VARBINARY(4)": {"X'4100'": b"A\0"},
    "TINYBLOB": {"X'00FF'": b"\0\xff"},
    "POINT": {"ST_GeomFromText('POINT(1 2)')": struct.pack("<IBIdd", 0, 1, 1, 1, 2)},
    "TEXT CHARSET latin1": {"'€'": "€"},
    "MEDIUMTEXT": {"REPEAT('é', 70000)": "é" * 70000},
    "ENUM('a', 'b,c', 'é')": {"'b,c'": "b,c", "'other'": ""},
    "ENUM('x', 'é') CHARSET latin1": {"'é'": "é"},
    "SET('b', 'a', 'é')": {"'a,b'": ["b", "a"], "''": []},
}
MYSQL = COMMON | {
    "JSON": {
        """'{"b": [1, 2.5, null], "a": {"é": "x"}}'""": {"a": {"é": "x"}, "b": [1, 2.5, None]},
        "'\"text\"'": "text",
        "'18446744073709551615'": 2**64 - 1,
        "JSON_ARRAY(REPEAT('x', 70000), 70000, -5, true)": ["x" * 70000, 70000, -5, True],
        "JSON_ARRAY(19.90, DATE'2024-02-29', TIME'-01:02:03')": [19.9, "2024-02-29", "-01:02:03.000000"],
        "JSON_ARRAY(TIMESTAMP'2024-02-29 01:02:03')": ["2024-02-29 01:02:03.000000"],
    },
}
VECTORS = {"VECTOR(2)": {"STRING_TO_VECTOR('[1.5, 2]')": [1.5, 2.0]}, "CHAR(2) CHARSET latin1": {"'é'": "é"}}
MARIADB = COMMON | {
    "JSON": {"'{\"a\": 1}'": '{"a": 1}'},
    "UUID": {f"'{AN_ID}'": UUID(AN_ID)},
    "INET6": {"'2001:db8::'": "2001:db8::"},
    "INET4": {"'10.0.0.0'": "10.0.0.0"},
    "TEXT COMPRESSED": {"REPEAT('é', 500)": "é" * 500, "'short'": "short", "''": ""},
    "VARCHAR(300) COMPRESSED": {"REPEAT('é', 300)": "é" * 300},
    "VARCHAR(9) COLLATE utf8mb4_uca1400_ai_ci": {"'é'": "é"},
}


def small_rows(types):
    """A few rows that together have all but the largest values. Each cell is its SQL and its value."""
    columns = [[case for case in values.items() if "70000" not in case[0]] for values in types.values()]
    return list(zip_longest(*columns, fillvalue=("NULL", None)))
