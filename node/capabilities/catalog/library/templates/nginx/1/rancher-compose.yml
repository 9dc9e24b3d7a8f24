.catalog:
  name: Static site
  version: "1.30"
  questions:
    - variable: DOMAIN
      label: Domain
      description: A name that leads to your hosts. The proposed one is good for a first try.
      type: domain
      required: true
      generate: domain
    - variable: PAGE
      label: Start page
      description: HTML that is shown until the site has an index.html.
      type: multiline
      required: true
      default: <h1>It works</h1>
    - variable: BACKUP
      label: Back up every
      description: With inherit, the schedule of the environment applies, see `node volume schedule --help`.
      type: enum
      options: [inherit, never, 1d, 6h, 1h]
      default: inherit
      required: true
