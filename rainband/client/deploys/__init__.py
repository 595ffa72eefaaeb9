"""Reviews a new version, replaces the old one with it, and watches how it does."""
