# The manual as a site. ./dev docs builds it into build/site.
site_name: skiff
site_dir: build/site
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
exclude_docs: |
  /site/
  *.py
  __pycache__/
not_in_nav: |
  /decisions/0*
hooks: [docs/site/hooks.py]
theme:
  name: material
  font: false  # the theme would download its fonts
  logo: assets/icon.svg  # hooks.py adds the dashboard's
  favicon: assets/icon.svg
  features: [content.code.copy, navigation.footer, navigation.tabs, search.highlight]
  palette:
  - {media: "(prefers-color-scheme: light)", scheme: default, primary: custom, accent: custom}
  - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: custom, accent: custom}
plugins:
- offline
- search:
    separator: '\W+'
    pipeline: [stopWordFilter, trimmer]
    fields:
      title: {boost: 3}
extra:
  # hooks.py writes it. Without a script of this name, the offline plugin would download one.
  polyfills: [assets/iframe-worker.js]
extra_css: [assets/site.css]
markdown_extensions:
- pymdownx.superfences
- toc:
    permalink: true
    # The anchors of code hosts, which tests/tidy/documents.py checks.
    slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
nav:
- Home: README.md
- Get skiff: installation.md
- Tutorials:
  - tutorials/laptop.md
  - tutorials/edge.md
  - tutorials/three-servers.md
- Guides:
  - Develop and test:
    - guides/local-clusters.md
    - guides/docker.md
    - guides/save-and-clone.md
    - guides/history-and-undo.md
    - guides/dashboard.md
    - guides/kubectl.md
    - guides/ci.md
    - guides/simulated-nodes.md
    - guides/embedding.md
  - Run workloads:
    - guides/images-and-private-registries.md
    - guides/manifests-and-helm.md
    - guides/networking.md
    - guides/ingress.md
    - guides/storage.md
    - guides/container-runtimes.md
    - guides/scheduling.md
  - Operate a cluster:
    - guides/install-and-upgrade.md
    - guides/upgrading.md
    - guides/kubernetes-versions.md
    - guides/agent-nodes.md
    - guides/unattended-nodes.md
    - guides/fleets.md
    - guides/high-availability.md
    - guides/upstream-components.md
    - guides/external-etcd.md
    - guides/backup-and-restore.md
    - guides/monitoring-and-logging.md
  - Secure a cluster:
    - guides/hardened-installation.md
    - guides/certificates.md
    - guides/authentication-and-authorization.md
    - guides/secrets-encryption.md
  - Migrate:
    - migrating-from-kind.md
    - migrating-from-k3s.md
- Troubleshooting: troubleshooting.md
- Known issues: known-issues.md
- Reference:
  - reference/flags.md
  - reference/configuration.md
  - reference/requirements.md
  - reference/memory.md
  - reference/limits.md
  - reference/differences.md
  - reference/compatibility.md
  - reference/comparison.md
  - reference/security.md
  - reference/default-roles.md
  - reference/formats.md
  - reference/data-directory.md
  - reference/deletion.md
  - reference/repair.md
  - reference/diagnostics.md
  - reference/metrics.md
  - reference/k3s.md
  - reference/networking.md
  - reference/outgoing-connections.md
  - reference/ingress-annotations.md
  - SECURITY.md
  - CHANGELOG.md
- Contributors:
  - CONTRIBUTING.md
  - ARCHITECTURE.md
  - Internals:
    - internals/apiserver.md
    - internals/controllers.md
    - internals/etcd.md
    - internals/event-loop.md
    - internals/fuzzing.md
    - internals/installation.md
    - internals/node.md
    - internals/raft.md
    - internals/registry.md
    - internals/releases.md
    - internals/simulation.md
    - internals/store.md
    - internals/upstream.md
  - Decisions: decisions/README.md
