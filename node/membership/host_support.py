"""Checks of a host's capabilities.  A host that lacks one of them can join, and is told what will not work."""

import re
from contextlib import suppress

from node.ports import EngineVersion
from node.runtime.processes import run_program
from protocol.join import Finding

MIN_RESTIC = (0, 14)
RESTIC_TIMEOUT = 5.0
ARCHITECTURES_OF_32_BITS = ("386", "arm", "mips", "mipsle")
"""As Go, and so Docker, names them."""


async def check_capabilities(engine: EngineVersion | None) -> list[Finding]:
    """Return a warning for each capability that this host lacks; `engine` is None if Docker has not answered."""
    return [*(engine_warnings(engine) if engine else ()), *restic_warnings(await _restic_version_output())]


def engine_warnings(engine: EngineVersion) -> list[Finding]:
    """Return the warnings that follow from what Docker says about its host."""
    findings = []
    if not engine.has_memory_cgroup:
        detail = "the kernel has it turned off, so Docker ignores memory limits, and memory use is not shown"
        advice = "add `cgroup_enable=memory` to the kernel's command line, and reboot"
        findings.append(Finding("memory cgroup", "warn", detail, advice))
    if engine.architecture in ARCHITECTURES_OF_32_BITS:
        detail = f"{engine.architecture} has 32 bits: many images do not exist for it, and Corral is not tested there"
        findings.append(Finding("architecture", "warn", detail, "a 64-bit system"))
    if engine.has_selinux:
        detail = "containers cannot use folders of this host that lack their label; Corral labels only its own files"
        findings.append(Finding("SELinux", "warn", detail, "`:z` at the end of a bind mount, as in /srv/data:/data:z"))
    return findings


def restic_warnings(output: str) -> list[Finding]:
    """Return a warning unless the output of `restic version` names a release that Corral can use."""
    found = re.match(r"restic ([0-9]{1,4})\.([0-9]{1,4})", output)
    if found and (int(found[1]), int(found[2])) >= MIN_RESTIC:
        return []
    detail = f"{found[0]} is too old" if found else "it is not installed, or does not run"
    advice = f"install restic {'.'.join(map(str, MIN_RESTIC))} or later"
    return [Finding("restic", "warn", f"{detail}, so the volumes of this host cannot be backed up", advice)]


async def _restic_version_output() -> str:
    with suppress(OSError):
        return (await run_program(["restic", "version"], timeout=RESTIC_TIMEOUT)).stdout
    return ""
