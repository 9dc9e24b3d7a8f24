"""The names of a launch config's fields in Docker's API, to create containers and to read inspected ones.

Fields that Docker has in another format (ports, volumes, devices, policies) are not listed here: node.engine.creating
writes them, node.api.resources.transform reads them.  The keys are names of the v1 API.
"""

HOST_CONFIG = {
    "capAdd": "CapAdd",
    "capDrop": "CapDrop",
    "cpuSet": "CpusetCpus",
    "cpuShares": "CpuShares",
    "dns": "Dns",
    "dnsSearch": "DnsSearch",
    "memory": "Memory",
    "memoryReservation": "MemoryReservation",
    "memorySwap": "MemorySwap",
    "pidMode": "PidMode",
    "privileged": "Privileged",
    "publishAllPorts": "PublishAllPorts",
    "readOnly": "ReadonlyRootfs",
    "securityOpt": "SecurityOpt",
    "volumeDriver": "VolumeDriver",
}
"""Maps the name of a launch config field to the field of Docker's HostConfig that takes the same value."""

NEWER_HOST_CONFIG = {
    "cgroupParent": "CgroupParent",
    "cpuPeriod": "CpuPeriod",
    "cpuQuota": "CpuQuota",
    "deviceCgroupRules": "DeviceCgroupRules",
    "dnsOpt": "DnsOptions",
    "groupAdd": "GroupAdd",
    "ipcMode": "IpcMode",
    "memorySwappiness": "MemorySwappiness",
    "oomKillDisable": "OomKillDisable",
    "oomScoreAdj": "OomScoreAdj",
    "pidsLimit": "PidsLimit",
    "runInit": "Init",
    "runtime": "Runtime",
    "shmSize": "ShmSize",
    "storageOpt": "StorageOpt",
    "sysctls": "Sysctls",
    "tmpfs": "Tmpfs",
    "usernsMode": "UsernsMode",
    "uts": "UTSMode",
}
"""More HostConfig fields, used only to create containers.

The API's `POST scripts/transform`, which converts an inspected container, omits them: clients hash its response, so
that must never change.
"""

CONFIG = {
    "command": ("Cmd", "command"),
    "domainName": ("Domainname", "domainname"),
    "entryPoint": ("Entrypoint", "entrypoint"),
    "hostname": ("Hostname", "hostname"),
    "labels": ("Labels", "labels"),
    "stdinOpen": ("OpenStdin", "stdin_open"),
    "tty": ("Tty", "tty"),
    "user": ("User", "user"),
    "workingDir": ("WorkingDir", "working_dir"),
}
"""Maps the name of a launch config field to (field of Docker's Config, argument of `APIClient.create_container`)."""

NEWER_ARGUMENTS = {"platform": "platform", "stopSignal": "stop_signal", "stopTimeout": "stop_timeout"}
"""More arguments of `create_container`, which `POST scripts/transform` leaves out, too."""
