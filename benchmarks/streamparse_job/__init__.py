"""An unchanged streamparse word count, on Storm and on rainband."""
