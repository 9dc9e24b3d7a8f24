"""The small projects with which `test_compose_judge.py` compares Corral and Docker Compose."""

from collections.abc import Mapping
from dataclasses import dataclass, field

ANCHORS = """
x-idle: &idle {image: "busybox:latest", command: [pause], stop_grace_period: 1s}
x-web: &web {<<: *idle, command: [sh, -c, "mkdir /www; echo $$ME >/www/index.html; httpd -h /www; exec pause"]}
"""
"""The start of each compose file. A service with `*web` answers HTTP requests with its variable ME."""


@dataclass(frozen=True, slots=True)
class Example:
    """A compose project. In all its files, `@` stands for 1 before the change, and for 2 after it."""

    services: str
    probe: str = ""
    """Shell commands that run in the service `app` after each `up`. Their output is compared."""
    shows: str = ""
    """A text that the probe must print under Docker Compose, so that two equal failures do not pass."""
    top: str = ""
    """Further top-level keys."""
    files: Mapping[str, str] = field(default_factory=dict)
    differs: str = ""
    """The known difference, in the words of the first column of the table in docs/reference/compose.md."""


NGINX = """events {}
http { server { resolver 127.0.0.11 valid=1s; location / { set $target api; proxy_pass http://$target; } } }
"""

EXAMPLES = {
    "variables": Example(
        """
        app:
          <<: *idle
          env_file: [a.env, {path: missing.env, required: false}]
          environment: {A: "${SET}", B: "${UNSET:-default}", C: "$$kept", D: "", SET: null, BOTH: file, E: "${SET:+y}"}
        """,
        files={".env": "SET=v@\n", "a.env": "BOTH=env\nQUOTED=\"a b\" # comment\nRAW='$SET'\nUSES=${SET}\n"},
    ),
    "override": Example(
        "app: {<<: *idle, environment: [A=base, B=base], tmpfs: [/a], user: nobody}",
        files={"compose.override.yaml": "services: {app: {environment: {B: v@}, tmpfs: [/b], user: !reset null}}"},
    ),
    "extends": Example(
        "app: {extends: {file: base.yaml, service: base}, environment: {OWN: own}}",
        top="include: [more.yaml]",
        files={
            "base.yaml": "services: {base: {image: busybox, command: pause, environment: {BASE: v@}}}",
            "more.yaml": "services: {more: {image: busybox, command: pause}}",
        },
    ),
    "profiles": Example(
        """
        app: {<<: *idle, profiles: [p1, p2]}
        later: {<<: *idle, profiles: [p2]}
        never: {<<: *idle, profiles: [debug]}
        """,
        files={".env": "COMPOSE_PROFILES=p@\n"},
    ),
    "process": Example(
        """app: {<<: *idle, user: "10@:50", group_add: ["7"], working_dir: /etc, entrypoint: pause, command: a 'b c'}"""
    ),
    "limits": Example(
        """
        app:
          <<: *idle
          read_only: true
          tmpfs: ["/tmp:size=@m"]
          shm_size: 8m
          cap_drop: [CHOWN]
          ulimits: {nofile: {soft: 100, hard: 200}}
          sysctls: {net.core.somaxconn: 77}
        """,
        "grep 'open files' /proc/1/limits | tr -s ' ' | cut -d' ' -f4;"
        " cat /proc/sys/net/core/somaxconn; grep CapBnd /proc/1/status; stat -fc %b /tmp /dev/shm",
        "100\n77",
    ),
    "image": Example(
        "app: {image: '${IMAGE@}'}",
        "get 127.0.0.1 | grep -o nginx:.*",
        "1.9",
        files={".env": "IMAGE1=nginx:1.8-alpine\nIMAGE2=nginx:1.9-alpine\n"},
    ),
    "replicas": Example("app: {<<: *idle, deploy: {replicas: @}}"),
    "orphans": Example("name@: *idle"),
    "names": Example(
        """
        app: {<<: *idle, links: ["my_db:linked"], extra_hosts: ["extra:192.0.2.@"], hostname: own, domainname: a.test}
        my_db: {<<: *web, environment: {ME: db}, container_name: fixed, networks: {default: {aliases: [db.alias]}}}
        """,
        "for n in my_db linked fixed db.alias no; do get $n; embedded $n; done; hostname; grep extra /etc/hosts",
        "db\nresolves\n" * 4,
    ),
    "resolver": Example(
        """
        app: {image: "nginx:1.9-alpine", configs: [{source: conf, target: /etc/nginx/nginx.conf}]}
        api: {<<: *web, environment: {ME: api@}}
        """,
        "embedded api; get 127.0.0.1",
        "resolves\napi2",
        "configs: {conf: {file: nginx.conf}}",
        {"nginx.conf": NGINX},
    ),
    "networks": Example(
        """
        app: {<<: *idle, networks: [front]}
        api: {<<: *web, environment: {ME: api}, networks: [front, back]}
        db: {<<: *web, environment: {ME: db}, networks: [back]}
        """,
        "get api; get db",
        "api\nunreachable",
        "networks: {front: {}, back: {internal: true}}",
    ),
    "sidecar": Example(
        """
        app: {<<: *idle, network_mode: "service:api"}
        api: {<<: *web, environment: {ME: api@}}
        """,
        "get 127.0.0.1; embedded api",
        "api2\nresolves",
    ),
    "volume": Example(
        "app: {<<: *idle, environment: [V=@], volumes: ['data:/data', 'data:/ro:ro']}",
        "note /data; cat /ro/notes",
        "up change again",
        "volumes: {data: {}}",
    ),
    "prefilled": Example(
        "app: {image: 'nginx:1.9-alpine', volumes: ['conf:/etc/nginx', 'empty:/var/log/nginx:nocopy']}",
        "ls /etc/nginx /var/log/nginx",
        "mime.types",
        "volumes: {conf: {}, empty: {name: own-name}}",
    ),
    "anonymous": Example("app: {<<: *idle, environment: [V=@], volumes: [/data]}", "note /data", "up change"),
    "secrets": Example(
        "app: {<<: *idle, secrets: [{source: key, target: key@}], configs: [conf]}",
        "cat /run/secrets/* /conf",
        "secret\nconfig",
        "secrets: {key: {file: key}}\nconfigs: {conf: {file: conf}}",
        {"key": "secret\n", "conf": "config\n"},
    ),
    "healthy": Example(
        """
        app:
          <<: *idle
          command: [sh, -c, "wget -qO /first db/standin; exec pause"]
          depends_on: {db: {condition: service_healthy}}
        db:
          <<: *idle
          command: [sh, -c, "sleep 2; httpd -h /etc; exec pause"]
          healthcheck: {test: pidof httpd, interval: 1s, retries: 30}
        """,
        "cat /first",
        "stand-in",
    ),
    "job": Example(
        """
        app:
          <<: *idle
          command: [sh, -c, "cp /data/runs /first@; exec pause"]
          volumes: ["data:/data"]
          depends_on: {migrate: {condition: service_completed_successfully}}
        migrate: {<<: *idle, command: [sh, -c, "sleep 1; echo @ >>/data/runs"], volumes: ["data:/data"]}
        """,
        "cat /first?",
        "1\n2\n2",
        "volumes: {data: {}}",
    ),
    "folder": Example(
        "app: {<<: *idle, environment: [V=@], volumes: ['./site:/site:ro', './data:/data']}",
        "cat /site/page; note /data",
        "v2\nup change again",
        files={"site/page": "v@\n"},
    ),
    "writable": Example(
        "app: {<<: *idle, volumes: ['./conf:/etc/app']}",
        "note /etc/app",
        "up change again",
        files={"conf/app.conf": "a\n"},
    ),
    "large": Example(
        "app: {<<: *idle, volumes: ['./initdb:/initdb:ro']}",
        "ls /initdb",
        "dump.sql",
        files={"initdb/dump.sql": "x" * 600_000},
    ),
    "numbers": Example("app: {<<: *idle, environment: {VERSION: 1.10}}", differs="`1.10` in `environment`"),
    "numbered": Example(
        "{app: *idle, my_db: {<<: *web, environment: {ME: db}}}",
        "embedded numbered-app-1; get numbered-my_db-1",
        "resolves\ndb",
    ),
    "addresses": Example(
        """
        app: *idle
        api: {<<: *idle, scale: 2}
        """,
        "nslookup -type=a api. | grep -c ^Name",
        "2",
        differs="the name of a service with replicas",
    ),
    "rewired": Example(
        "app: {<<: *idle, networks: [net@]}", top="networks: {net1: {}, net2: {}}", differs="a change of `networks`"
    ),
}
