"""The tables behind `State`, `ListState` and `MapState`, and calls as transactions over them."""
