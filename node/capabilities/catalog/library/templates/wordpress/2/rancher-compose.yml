.catalog:
  name: WordPress
  version: "7"
  questions:
    - variable: DOMAIN
      label: Domain
      description: A name that leads to your hosts. The proposed one is good for a first try.
      type: domain
      required: true
      generate: domain
    - variable: DB_PASSWORD
      label: Password of the database
      description: Do not change it after the first start.
      type: password
      required: true
      generate: password
      min_length: 8
    - variable: BACKUP
      label: Back up every
      description: With inherit, the schedule of the environment applies, see `node volume schedule --help`.
      type: enum
      options: [inherit, never, 1d, 6h, 1h]
      default: inherit
      required: true
