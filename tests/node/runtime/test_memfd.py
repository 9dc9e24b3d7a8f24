"""Files in memory can be read through /proc, and do not leak to child processes."""

import os
from pathlib import Path

import pytest

from node.runtime.memfd import create_memfd


def test_file_is_in_memory_and_not_inherited() -> None:
    with os.fdopen(create_memfd("secret"), "wb", buffering=0) as file:
        file.write(b"password")
        path = Path(f"/proc/self/fd/{file.fileno()}")
        assert path.read_bytes() == b"password"
        assert os.readlink(path).startswith("/memfd:secret")
        assert not os.get_inheritable(file.fileno())


def test_refusal_of_the_kernel_is_an_os_error() -> None:
    with pytest.raises(OSError, match="Invalid argument"):
        create_memfd("x" * 300)
