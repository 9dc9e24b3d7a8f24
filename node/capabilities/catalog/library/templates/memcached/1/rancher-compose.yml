.catalog:
  name: Memcached
  version: "1.6"
  questions:
    - variable: MEMORY
      label: Memory for data, in MiB
      type: int
      required: true
      default: 64
      min: 16
