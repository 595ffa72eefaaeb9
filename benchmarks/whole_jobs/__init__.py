"""Jobs that read orders, filter and change them, and write each one: in rainband, in Pathway and as a loop."""
