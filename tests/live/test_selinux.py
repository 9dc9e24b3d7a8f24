"""Labels for SELinux.  Root can set them on any kernel; that an enforcing one accepts them is not tested."""

import os
from pathlib import Path

from node.engine.selinux import ATTRIBUTE, label_for_containers


def test_folder_is_relabeled_only_where_files_have_labels(tmp_path: Path) -> None:
    label_for_containers(tmp_path)
    assert ATTRIBUTE not in os.listxattr(tmp_path)
    os.setxattr(tmp_path, ATTRIBUTE, b"system_u:object_r:var_run_t:s0")
    label_for_containers(tmp_path)
    assert b":container_file_t:" in os.getxattr(tmp_path, ATTRIBUTE)
