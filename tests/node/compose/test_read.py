"""Files of all versions and what they come to.  UPDATE_GOLDEN=1 writes the expected texts: read their diff."""

import json
import os
from contextlib import suppress
from pathlib import Path

import pytest

from node.compose.document import MAX_FILE_BYTES, MAX_WARNINGS, ComposeError
from node.compose.project import UpgradeStrategy
from tests.node.compose.projects import CASES, plain, read

BALANCER = "\n  lb: {image: rancher/load-balancer-service, "


def outcome(text: str) -> str:
    try:
        project = read(text)
    except ComposeError as error:
        return f"error {error}\n"
    lines = [f"stack {project.name}"]
    for each in project.services.values():
        lines.append(json.dumps(plain(each)))
        lines += [f"  {each.strategy}"] if each.strategy not in (UpgradeStrategy(1), UpgradeStrategy(2)) else []
        lines += ["  sets its scale"] if each.sets_scale else []
    lines += [f"build {image} {each}" for image, each in project.builds.items()]
    lines += [f"placeholder {name}" for name in project.placeholders]
    lines += [f"secret {name} {value!r}" for name, value in project.secrets.items()]
    return "".join(f"{line}\n" for line in (*lines, *(f"warning {each}" for each in project.warnings)))


@pytest.mark.parametrize("case", CASES, ids=lambda path: path.stem)
def test_files_come_to_what_is_written_beside_them(case: Path) -> None:
    found, golden = outcome(case.read_text()), case.with_suffix(".golden")
    if os.environ.get("UPDATE_GOLDEN"):
        golden.write_text(found)
    assert found == golden.read_text()


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("tty: maybe", "4:10: tty: expected true or false, got 'maybe'"),
        ("tty: $PASSED", "4:10: tty: expected true or false, got '$PASSED'"),
        ("ports: [80, 70000]", "4:17: ports: expected ports from 1 to 65535"),
        ("ports: [1-2:1-3]", "4:13: ports: expected ranges of the same length"),
        ("ports: [1000-2000]", "4:13: ports: a container has at most 256 ports"),
        ("ports: [80:80, 80:81]", "4:5: ports: port 80/tcp is published twice"),
        ("ports: [{published: 80}]", "4:13: ports: expected the key target"),
        ("mem_limit: lots", "4:16: mem_limit: expected a size"),
        ("mem_limit: 512", "4:5: mem_limit: a container needs at least"),
        ("stop_grace_period: 10", "4:24: stop_grace_period: expected a duration"),
        ("command: say 'a", "4:14: command: expected a closing quote"),
        ("environment: [A: b]", "4:19: environment: expected NAME=VALUE"),
        ('user: "a\\0"', "4:11: user: expected UTF-8 text without NUL"),
        ("user: ${WHO:?say who}", "4:11: user: variable WHO needs a value: say who"),
        ("user: ${WHO", "4:11: user: expected ${NAME}"),
        ("user: *who", "4:11: user: expected the anchor &who"),
        ("user: &a [*a]", "4:15: user: expected the anchor &a"),
        ("user: !!python/object:os.system a", "4:11: user: expected no tag"),
        ("user: a: b", "4:12: invalid YAML"),
        ("user: \x01", "4:11: invalid YAML"),
        ("user: \udcff", "4:11: expected UTF-8"),
        ("image: b", "4:5: key image is there twice: see line 3"),
        ("links: [wep]", "4:13: links: the files have no service wep: did you mean web?"),
        ("networks: [a]", "4:15: networks: a is not declared"),
        ("secrets: [a]", "4:15: secrets: a is not declared"),
        ("cap_add: [NET_ADMN]", "4:15: cap_add: there is no capability NET_ADMN: did you mean net_admin?"),
        ("volumes: [data]", "4:15: volumes: expected /in/container"),
        ("volumes: ['/a:/b:fast']", "4:5: volumes: expected ro, rw"),
        ("env_file: a.env", "4:15: env_file: cannot read /srv/shop/a.env: No such file"),
        ("deploy: {replica: 2}", "4:14: unknown key 'replica' in service.deploy: did you mean replicas?"),
        ("deploy: {replicas: -1}", "4:14: replicas: scale is at least 0"),
        ("labels: {io.rancher.container.create_agent: true}", "4:5: labels: label io.rancher.container.create_agent"),
        ("extends: web", "4:14: extends: services extend each other in a cycle"),
        ("depends_on: [db]\n  db: {image: a, depends_on: [web]}", "4:5: services depend on each other in a cycle"),
        ("links: [db]\n  db: {image: a, profiles: [x]}", "4:13: links: service db is in a profile that is not active"),
        ("\n  WEB: {image: a}", "5:3: web and WEB would have the same name"),
        ("certs: [a]", "4:5: certs is only for a service with the image rancher/load-balancer-service"),
        ("x-corral: {domains: [a.example.com, 'a b']}", "4:41: domains: "),
        ("x-corral: {domain: a}", "4:16: unknown key 'domain' in service.x-corral: did you mean domains?"),
        ("x-corral: {backup: {every: daily}}", "4:24: backup: the backup setting 'every' is the time between two"),
        ("\n  x: {image: rancher/none}", "5:14: image: rancher/none needs the label"),
        ("\n  x: {image: rancher/external-service, external_ips: [a]}", "5:54: external_ips: expected an IPv4"),
        (f"{BALANCER}ports: [42]}}", "5:46: ports: port 42 is for the balancer's own health check"),
        (f"{BALANCER}volumes_from: [web]}}", "5:3: rancher/load-balancer-service cannot have a sidekick"),
        (f"{BALANCER}labels: {{io.rancher.loadbalancer.target.web: a=1=2}}}}", "5:54: labels: expected [host]"),
        (f"{BALANCER}labels: {{io.rancher.service.selector.container: a}}}}", "5:46: load balancer lb cannot have"),
        (f"{BALANCER}lb_config: {{port_rules: [{{source_port: 1}}]}}}}", "5:71: port_rules: expected either the key"),
        (f"{BALANCER}lb_config: {{port_rules: [{{source_port: 0, service: web}}]}}}}", "5:71: port_rules: expected a"),
        ("\ninclude: [compose.yaml]", "5:11: include: files include each other in a cycle"),
        ("configs: [{source: a, mode: 755}]\nconfigs: {a: {content: b}}", "4:5: configs: expected a mode up to octal"),
        ("secrets: [a]\nsecrets: {a: {name: a b, content: b}}", "4:5: secrets: the name of a secret has"),
        ("secrets: [{source: a, target: /b}]\n    tmpfs: /b\nsecrets: {a: {content: b}}", "4:5: secrets: something"),
        ("labels: {io.rancher.service.selector.link: a not in b}", "4:13: labels: expected a term"),
        ("\nversion: 4", "5:10: version: expected 2 or 3"),
    ],
)
def test_error_names_its_place_and_what_was_expected(line: str, message: str) -> None:
    assert outcome(f"services:\n  web:\n    image: a\n    {line}\n").startswith(f"error compose.yaml:{message}")


def doubling(step: str, levels: int = 40) -> str:
    return "".join(step.replace("NEXT", str(level + 1)).replace("THIS", str(level)) for level in range(levels))


BOMBS = {
    "aliases": ("x-0: &a0 [1]\n" + doubling("x-NEXT: &aNEXT [*aTHIS, *aTHIS]\n"), "expand to more than"),
    "merges": ("x-0: &a0 {a: 1}\n" + doubling("x-NEXT: &aNEXT {<<: [*aTHIS, *aTHIS]}\n"), "expand to more than"),
    "long texts": (f"x-0: &a {'a' * 100_000}\nx-1: [{'*a,' * 1000}]", "expand to more than"),
    "nesting": ("[\n" * 100_000, "nested deeper"),
    "defaults": ("a: {image: '" + "${A:-" * 1000 + "}" * 1000 + "'}", "nested deeper"),
    "variables": ("a: {image: a}\n# file: .env\nA0=a\n" + doubling("ANEXT=${ATHIS}${ATHIS}\n"), "more than 1048576"),
    "extends": (doubling("sTHIS: {extends: sNEXT}\n", 2000), "in a row"),
    "includes": (doubling("include: [fNEXT]\n# file: fNEXT\n", 2000), "in a row"),
    "size": ("#" * (MAX_FILE_BYTES + 1), "more than 4 MiB"),
    "quotes": ("a: {image: a, command: '" + '\\"' * 15_000 + '"' + '\\"' * 15_000 + "'}", "a closing quote"),
    "secret": (
        "services: {a: {image: a, secrets: [s]}}\nsecrets: {s: {file: s}}\n# file: s\n" + "a" * 600_000,
        "500 KiB",
    ),
    "services": (doubling("sTHIS:\n", 1001), "expected 1 to 1000 services"),
}


@pytest.mark.parametrize("kind", BOMBS)
def test_bound_stops_a_file_that_would_take_for_ever(kind: str) -> None:
    text, message = BOMBS[kind]
    with pytest.raises(ComposeError, match=message):
        read(text)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "expected 1 to"),
        ("- a", "expected a mapping"),
        ("servces:\n  web: {image: a}", "did you mean services?"),
        ("web:\n\timage: a", "indent with spaces"),
        ("a: {image: a}\n# file: .env\nA=1\nB='secret", ".env:2:1: expected a closing quote\n"),
        ("include: [a, b]\n# file: a\nweb: {image: a}\n# file: b\nweb: {image: b}", "b:1:1: service web is in a, too"),
    ],
)
def test_file_that_is_no_project_says_why(text: str, message: str) -> None:
    assert message in outcome(text)


def test_large_real_shapes_are_within_the_bounds() -> None:
    included = doubling("# file: fTHIS\nservices: {iTHIS: {image: a}}\n", 100)
    merges = doubling("  sTHIS: {<<: [*a, *b]}\n", 131)
    head = f"include: [{doubling('fTHIS,', 100)}]\nx-a: &a {{image: a}}\nx-b: &b {{command: {'word ' * 500}}}\n"
    project = read(f"{head}services:\n{merges}{included}")
    assert len(project.services) == 231
    assert project.services["s130"].config.launch.command == ("word",) * 500


def test_warning_is_given_once_and_their_number_is_bounded() -> None:
    assert len(read(doubling("sTHIS: {image: a, mac_address: a}\n")).warnings) == 1
    assert len(read(doubling("sTHIS: {image: a$VTHIS}\n", 300)).warnings) == MAX_WARNINGS + 1


def test_named_service_counts_with_what_it_needs_whatever_their_profiles() -> None:
    text = "a: {image: a, profiles: [x], links: [b]}\nb: {image: a, profiles: [y]}\nc: {image: a, profiles: [x]}"
    assert list(read(text, named=["a"]).services) == ["a", "b"]
    assert list(read(text, profiles=["*"]).services) == ["a", "b", "c"]


def test_optional_env_file_is_missing_where_there_are_no_files() -> None:
    text = "services: {a: {image: a, env_file: [{path: .env, required: false}]}}"
    assert read(text, read_file=None).services["a"].config.launch.environment == {}


def test_too_many_variables_are_refused_with_their_place_and_the_limit() -> None:
    text = "services:\n  a:\n    image: a\n    environment:\n" + "".join(f"      V{n}: a\n" for n in range(4097))
    with pytest.raises(ComposeError, match=r":5:7: environment: a service has at most 4096 variables, got 4097"):
        read(text)


def test_variables_of_the_shell_count_most_and_those_of_the_stack_least() -> None:
    text = "a: {image: $A-$B-$C}\n# file: .env\nA=file\nB=file"
    project = read(text, variables={"A": "shell"}, stack_variables=lambda name: dict.fromkeys("ABC", name))
    assert project.services["a"].config.launch.image == "shell-file-shop"


@pytest.mark.parametrize(
    ("in_use", "name"), [((), "shop_data"), (("data",), "data"), (("data", "shop_data"), "shop_data")]
)
def test_undeclared_volume_gets_the_prefix_unless_the_stack_has_its_data_without(
    in_use: tuple[str, ...], name: str
) -> None:
    project = read("services: {a: {image: a, volumes: ['data:/a']}}", stack_volumes=lambda: in_use)
    assert project.services["a"].config.launch.named_volumes == (name,)
    assert "`data: {name: data}`" in project.warnings[0]


def test_file_that_is_cut_off_anywhere_is_read_or_refused() -> None:
    for text in map(Path.read_text, CASES):
        for end in range(0, len(text), 5):
            with suppress(ComposeError):
                read(text[:end])


@pytest.mark.parametrize(
    ("text", "batch_size"),
    [
        ("web: {image: a}", 2),
        ("version: '2'\nservices: {web: {image: a}}", 1),
        ("services: {web: {image: a, deploy: {replicas: 2, update_config: {delay: 1s}}}}", 1),
        ("services: {web: {image: a, deploy: {update_config: {parallelism: 2}}}}", 2),
        ("services: {web: {image: a}}\n# file: rancher-compose.yml\nweb: {scale: 2}", 1),
    ],
)
def test_files_of_version_2_and_later_upgrade_one_container_at_a_time(text: str, batch_size: int) -> None:
    assert read(text).services["web"].strategy.batch_size == batch_size


@pytest.mark.parametrize("condition", ["always", "unless-stopped"])
def test_restart_policy_takes_the_words_of_restart(condition: str) -> None:
    text = "services: {web: {image: a, restart: 'no', deploy: {restart_policy: {condition: %s}}}}"
    assert read(text % condition).services == read(text % "any").services


FIRST = "upgrade_strategy: {start_first: true}"
GLOBAL = "deploy: {mode: global}"


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ("ports: [81:80], deploy: {mode: global, update_config: {order: start-first}}", "order: a runs on every host"),
        (f"ports: [80], {GLOBAL}, {FIRST}", "the public side of port 80: let the old ones stop first"),
        (f"ports: [81:80], labels: [corral.move=no], {FIRST}", "start_first: a stays on its host"),
        (f"retain_ip: true, {FIRST}", "start_first: the containers of a keep their addresses"),
        ("upgrade_strategy: {batch_size: 0}", "batch_size: expected a batch of 1"),
        ("deploy: {update_config: {delay: 25h}}", "delay: expected an interval of at most a day"),
        ("ports: ['169.254.169.250:53:53/udp']", "in use as the DNS server"),
        (f"ports: [82:80], {GLOBAL}", "a runs on every host and has port 82/tcp there: give b another one"),
        (f"{GLOBAL}, {FIRST}", None),
        (f"ports: [82:80, 53:53/udp], {FIRST}", None),
        ("ports: [82:80], deploy: {mode: global, placement: {constraints: [node.labels.edge==yes]}}", None),
    ],
)
def test_what_can_never_work_is_refused_with_its_place(keys: str, message: str | None) -> None:
    found = outcome(f"services:\n  b: {{image: b, ports: [82:80]}}\n  a: {{image: a, {keys}}}")
    assert found.startswith("stack" if message is None else "error compose.yaml:")
    assert (message or "") in found


@pytest.mark.parametrize(
    "text",
    [
        "a: {image: $A$B}",
        "a: {image: 'a${A+1}'}",
        "a: {image: a, environment: [A, B]}",
        "services: {a: {image: a, env_file: more}}\n# file: more\nX=$A",
        "include: [more.yml]\n# file: more.yml\nservices: {a: {image: '${A:-a}${UNSET:-a}'}}",
    ],
)
def test_project_names_the_variables_that_came_from_the_stack(text: str) -> None:
    project = read(text, variables={"B": "shell"}, stack_variables=lambda name: dict.fromkeys("ABC", name))
    assert project.from_stack == ("A",)
