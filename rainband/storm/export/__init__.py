"""rainband's classes on a Storm cluster: `package.py` writes Flux and resources, and Storm starts `hosted.py`."""
