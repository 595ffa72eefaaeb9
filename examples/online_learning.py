"""Learns online with river: the model of each shop predicts whether a visit ends in a purchase, then learns from it.

The models are state, so they continue after a crash or a deploy. It needs `pip install river`.

    rainband local examples/online_learning.py
"""

from random import Random

from river.linear_model import LogisticRegression

from rainband import InPlaceState, StatefulBolt, Tuple
from rainband.streams import StreamBuilder


def predict_and_learn(model: LogisticRegression, visit: Tuple) -> tuple[LogisticRegression, bool]:
    features = {"interest": visit["interest"]}
    is_right = model.predict_one(features) == visit["bought"]
    model.learn_one(features, visit["bought"])
    return model, is_right


class Learn(StatefulBolt):
    outputs = ("shop", "is_right")
    model = InPlaceState(LogisticRegression(), predict_and_learn)  # a State would copy the model for each visit

    def execute(self, visit: Tuple) -> None:
        self.emit([visit["shop"], self.model.apply(visit)])


dice = Random(1)
interests = [(dice.choice(["tea", "jam"]), dice.gauss(0, 1)) for _ in range(400)]
visits = [{"shop": shop, "interest": x, "bought": (x > 0) == (shop == "tea")} for shop, x in interests]

builder = StreamBuilder("learning")
builder.source(visits, name="visits").to("learn", Learn(), key=["shop"], parallelism=2)
accuracy = builder.stream("learn").key_by("shop").mean("is_right", name="accuracy")
accuracy.print()
topology = builder.create_topology()
