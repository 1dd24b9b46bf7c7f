# stage.py adds the navigation from docs/README.md.
site_name: Fairlead
site_description: A shared load balancer for many Kubernetes clusters
docs_dir: pages
site_dir: site
use_directory_urls: false
# check.py checks the built HTML instead.
validation: false
extra_css: [assets/site.css]
markdown_extensions:
- attr_list
- toc: {permalink: true, toc_depth: 3}
theme:
  custom_dir: overrides
  font: false
  logo: assets/logo.svg
  favicon: assets/logo.svg
  features:
  - content.code.copy
  - navigation.footer
  - navigation.sections
  - navigation.tabs
  - search.highlight
  - toc.follow
  palette:
  - media: "(prefers-color-scheme: light)"
    scheme: default
    toggle: {icon: lucide/sun, name: Switch to dark mode}
  - media: "(prefers-color-scheme: dark)"
    scheme: slate
    toggle: {icon: lucide/moon, name: Switch to light mode}
