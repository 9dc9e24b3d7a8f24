.catalog:
  version: "1.0"
  questions:
    - {variable: MEMBERS, label: Members, type: int, default: 2, min: 1}
    - {variable: PORT, label: Public port, type: int, required: true}
    - {variable: PASSWORD, label: Password of the user ring, type: password, generate: password}
member:
  scale: ${MEMBERS}
