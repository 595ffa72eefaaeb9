site_name: rainband
site_dir: build/site
strict: true
hooks: [tools/site_hooks.py]
theme:
  name: material
  font: false
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}
  features: [content.code.copy, search.highlight]
plugins:
  - search:
      separator: '[\s\-,:;=.()\[\]{}"''`/]+'  # so that a name is also found inside code, as in `Spout(name=1)`
extra_css: [site.css]
markdown_extensions:
  - pymdownx.superfences
  - toc: {permalink: true}
