"""What components declare to the engine, such as their retries, their limits and the order that they need."""
