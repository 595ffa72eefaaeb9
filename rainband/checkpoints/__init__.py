"""checkpoints: the stored format of checkpoints and savepoints, and the code that writes and reads it."""
