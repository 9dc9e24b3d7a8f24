.catalog:
  name: Gitea
  version: "1.27"
  questions:
    - variable: DOMAIN
      label: Domain
      description: A name that leads to your hosts. The proposed one is private, and needs a line in your /etc/hosts.
      type: domain
      required: true
      generate: domain
    - variable: BACKUP
      label: Back up every
      description: A schedule needs a repository, see `node volume repository set --help`.
      type: enum
      options: [never, 1d, 6h, 1h]
      default: never
      required: true
