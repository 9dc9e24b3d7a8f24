name: Bug report
description: Something does not work as the documentation says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Do not report vulnerabilities here. Use "Report a vulnerability" on the Security tab.
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Include the commands with their output, and the compose file if it matters. Leave out keys and passwords.
    validations: {required: true}
  - type: textarea
    id: version
    attributes:
      label: Output of `node version` and `node problems`
      render: text
    validations: {required: true}
  - type: textarea
    id: bundle
    attributes:
      label: Debug bundle
      description: >-
        Run `node debug bundle` on any host, and attach the zip file. It has no secrets, variables or commands. It does have the
        addresses and names of your hosts, stacks and images, so look through it first.
