"""A pipeline that is a package of several modules."""
