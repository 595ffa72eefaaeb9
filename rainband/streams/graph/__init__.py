"""What the methods of streams record. Nothing here runs."""
