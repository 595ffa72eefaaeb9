"""Windows of event time. They use only the public API of stateful bolts.

`kinds` decides which windows a tuple belongs to. `operator` keeps a record for each window, and closes it at its end.
"""

from rainband.windows.bolt import WindowedBolt
from rainband.windows.kinds import Days, Last, Months, Sessions, Sliding, Tumbling, Weeks, Window

__all__ = ["Days", "Last", "Months", "Sessions", "Sliding", "Tumbling", "Weeks", "Window", "WindowedBolt"]
