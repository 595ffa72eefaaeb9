"""Windows, joins and streams: CPU per row of whole jobs."""
