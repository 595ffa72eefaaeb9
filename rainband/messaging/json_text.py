"""`JsonText`, the value of a SQL script's JSON column on its way to a sink."""


class JsonText(str):
    """The text of a JSON document. Sinks that write JSON embed it, and all others take it as the text that it is.

    It is not parsed on the way, because that would round long numbers, and turn `null` into a missing value.
    """

    __slots__ = ()
