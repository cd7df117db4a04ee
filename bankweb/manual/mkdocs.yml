# build.py sets the folders, and hooks.py takes the navigation from docs/index.md.
site_name: Paxos Bank manual
use_directory_urls: false
exclude_docs: images/stage.gif # only the README shows it
hooks: [hooks.py]
extra_css: [manual.css]
extra:
  generator: false

theme:
  name: material
  font: false # it would come from another site
  logo: favicon.svg
  favicon: favicon.svg
  features: [content.code.copy, navigation.footer, navigation.prune, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: black
      toggle: {icon: material/weather-night, name: Use the dark theme}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: black
      toggle: {icon: material/weather-sunny, name: Use the light theme}

validation:
  anchors: warn
  omitted_files: warn
  unrecognized_links: warn

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # as on GitHub

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [../..]
          options:
            docstring_section_style: list
            docstring_options: {warn_missing_types: false}
            filters:
              - "!^_"
              # What the parts of the client call on each other.
              - "!^(require_running|now|call_.*|link.*|lane_ready|leader_up|session_lost|route|give_up)$"
            line_length: 1000 # the browser wraps signatures, so no formatter is needed
            members_order: source
            merge_init_into_class: true
            separate_signature: true
            show_if_no_docstring: true
            show_root_full_path: false
            show_root_toc_entry: false
            show_signature_annotations: true
            show_source: false
            extensions: [bankweb.manual.docstrings]
