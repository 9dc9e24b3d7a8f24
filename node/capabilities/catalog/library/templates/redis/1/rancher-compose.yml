.catalog:
  name: Redis
  version: "7.4"
  questions:
    - variable: PASSWORD
      label: Password
      description: Clients send it with AUTH.
      type: password
      required: true
      generate: password
      min_length: 8
      valid_chars: a-zA-Z0-9_.+/=-
    - variable: MEMORY
      label: Memory for data, in MiB
      type: int
      required: true
      default: 256
      min: 16
    - variable: BACKUP
      label: Back up every
      description: With inherit, the schedule of the environment applies, see `node volume schedule --help`.
      type: enum
      options: [inherit, never, 1d, 6h, 1h]
      default: inherit
      required: true
