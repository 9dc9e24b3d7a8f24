"""The flags of fields in the API's schemas, as `define` takes them."""

from enum import Flag, auto


class FieldFlag(Flag):
    """The boolean attributes of a field in Rancher's schemas."""

    READ_ONLY = 0
    CREATE = auto()
    """A client may set the field when it creates the resource."""
    UPDATE = auto()
    """A client may change the field later."""
    NULLABLE = auto()
    REQUIRED = auto()
    UNIQUE = auto()


CREATE, UPDATE, NULLABLE, REQUIRED, UNIQUE = FieldFlag
