"""Plans joins: of two streams, as of a time, with static tables and with lookups."""
