.catalog:
  name: Image registry
  version: "3.1"
  questions:
    - variable: DOMAIN
      label: Domain
      description: A name that leads to your hosts. The proposed one is good for a first try.
      type: domain
      required: true
      generate: domain
    - variable: USERNAME
      label: User
      type: string
      required: true
      default: admin
      valid_chars: a-zA-Z0-9_
    - variable: PASSWORD
      label: Password
      description: For `docker login`.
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
