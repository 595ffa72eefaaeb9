"""What commands print: results, errors, progress and screens. `output` decides between text and JSON."""
