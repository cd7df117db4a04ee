# build.py adds the navigation, which pages.py takes from docs/index.md and docs/contents.md.
site_name: Paxos Bank manual
use_directory_urls: false
extra_css: [manual.css]
extra:
  generator: false

theme:
  font: false # it would come from another site
  logo: favicon.svg
  favicon: favicon.svg
  features: [content.code.copy, navigation.footer, navigation.prune, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: lucide/moon, name: Use the dark theme}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: lucide/sun, name: Use the light theme}

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # as on GitHub

plugins:
  - search:
      # A section must have every word of a query, and there is no list of stop words or of endings.
      # So the small words of a question, and endings such as "-ing", count as separators.
      separator: "(?:[\\s\\-_,:;?!=\\[\\]()\"`/]|\\.(?!\\d)\
        |\\b(?:[Aa]n?|[Tt]he|I|my|to|of|is|are|do|does|can|[Hh]ow|[Ww]hat|[Ww]here|[Ww]hy)(?=\\s)\
        |(?<=[a-z]{4})(?:ing|ed|es|e|s)\\b)+"
  - mkdocstrings:
      handlers:
        python:
          options:
            docstring_section_style: list
            docstring_options: {warn_missing_types: false}
            filters:
              - "!^_"
              # What the parts of the client call on each other.
              - "!^(require_running|now)$"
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
