"""Learns online with river: the model of each shop predicts whether a visit ends in a purchase, then learns from it.

The models are state, so they continue after a crash or a deploy. It needs `pip install river`.

    rainband local examples/online_learning.py
"""

from random import Random

from river.linear_model import LogisticRegression

from rainband import State, StatefulBolt, Tuple
from rainband.streams import StreamBuilder


class Learn(StatefulBolt):
    outputs = ("shop", "is_right")
    model = State(LogisticRegression())

    def execute(self, visit: Tuple) -> None:
        features = {"interest": visit["interest"]}
        self.emit([visit["shop"], self.model.predict_one(features) == visit["bought"]])
        self.model.learn_one(features, visit["bought"])


dice = Random(1)
interests = [(dice.choice(["tea", "jam"]), dice.gauss(0, 1)) for _ in range(400)]
visits = [{"shop": shop, "interest": x, "bought": (x > 0) == (shop == "tea")} for shop, x in interests]

builder = StreamBuilder("learning")
builder.source(visits, name="visits").to("learn", Learn(), key=["shop"], parallelism=2)
accuracy = builder.stream("learn").key_by("shop").mean("is_right", name="accuracy")
accuracy.print()
topology = builder.create_topology()
