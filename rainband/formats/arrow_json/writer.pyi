from rainband.formats.arrow_json.writing import Column

def write_lines(columns: tuple[Column, ...], row_count: int, /) -> bytes | None:
    """Return a line for each row, or None if a value is one that Python does not have, such as the year 10000."""
