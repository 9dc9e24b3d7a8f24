# The documentation site. scripts/docs builds it with Zensical, for which this file marks the project's root.
site_name: Corral
site_dir: dist/site
use_directory_urls: false # So that the pages also open from a folder.

exclude_docs: |
  examples/*/*
  !examples/*/README.md

theme:
  font: false # No requests to other sites.
  features: [navigation.tabs, navigation.footer, content.code.copy]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: teal}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: teal}

extra_css: [site.css]

markdown_extensions:
  - toc: {permalink: true}
  - pymdownx.highlight
  - pymdownx.superfences

nav:
  - Home: index.md
  - Getting started: getting-started.md
  - Guides:
      - Moving to Corral:
          - guides/from-compose.md
          - guides/from-swarm.md
          - guides/from-rancher.md
      - Setting up:
          - guides/install.md
          - guides/workers.md
          - guides/clouds.md
          - guides/command-line.md
          - guides/access.md
          - guides/production.md
      - Running applications:
          - guides/deploying.md
          - guides/git-and-ci.md
          - guides/domains.md
          - guides/cloudflare.md
          - guides/jobs.md
          - guides/catalog.md
          - guides/postgres-upgrade.md
      - Operating:
          - guides/backups.md
          - guides/standby.md
          - guides/monitoring.md
          - guides/hosts.md
          - guides/upgrading.md
      - When things go wrong:
          - guides/troubleshooting.md
          - guides/dead-host.md
          - guides/recovery.md
      - Other orchestrators:
          - guides/kubernetes.md
          - guides/swarm.md
      - Examples:
          - examples/shop/README.md
          - examples/postgres-ha/README.md
  - Concepts:
      - concepts/cluster.md
      - concepts/services.md
      - concepts/volumes.md
      - concepts/networking.md
      - concepts/security.md
      - concepts/guarantees.md
      - concepts/glossary.md
  - Reference:
      - reference/commands.md
      - reference/compose.md
      - reference/x-corral.md
      - reference/labels.md
      - reference/settings.md
      - reference/hosts.md
      - reference/load-balancers.md
      - reference/metadata.md
      - reference/templates.md
      - API:
          - reference/api.md
          - reference/api-types.md
          - reference/processes.md
          - reference/schema-differences.md
  - Internals:
      - architecture.md
      - testing.md
      - internals/web-pages.md
      - internals/security-checklist.md
      - internals/dependencies.md
      - internals/benchmarks.md
