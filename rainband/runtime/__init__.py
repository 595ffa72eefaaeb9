"""The parts of the engine that several of its processes use."""
