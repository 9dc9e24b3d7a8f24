"""Dokploy's templates become stacks that need nothing beside their two files."""

import json
from typing import Any

import pytest

from node.capabilities.catalog.templates.reading import is_wanted, read_catalog, read_version
from node.capabilities.catalog.templates.template import TemplateError, Version
from node.compose.project import HASH
from node.compose.questions import read_questions
from node.model import LaunchConfig
from tests.node.capabilities.catalog.templates.launching import planned, proposed_answers

DOMAIN = '[[config.domains]]\nserviceName = "web"\nport = 8_000\n'


def files_of(toml: str, compose: str) -> dict[str, bytes]:
    return {"blueprints/shop/template.toml": toml.encode(), "blueprints/shop/docker-compose.yml": compose.encode()}


def convert(toml: str = "", top: dict[str, Any] | None = None, **web: Any) -> Version:
    """Return the version of a template with the service `web`."""
    files = files_of(toml, json.dumps({"services": {"web": {"image": "shop:1", **web}}, **(top or {})}))
    [template] = read_catalog(files)
    return read_version(files, template, template.default_revision)


def web_of(version: Version, **answers: str) -> LaunchConfig:
    project = planned(version, **answers)
    assert project.warnings == ()
    return project.services["web"].config.launch


def asked(version: Version) -> dict[str, tuple[str, str]]:
    return {each.variable: (each.type, each.generate or each.default) for each in read_questions(version.files)}


@pytest.mark.parametrize("is_at_top", [False, True])
def test_the_list_shows_what_meta_json_says(is_at_top: bool) -> None:
    meta = {"id": "shop", "name": "Shop", "version": "2.1", "logo": "a.svg", "tags": ["web"], "links": {"github": "u"}}
    files = files_of("", "") | {"blueprints/shop/a.svg": b"<svg/>"}
    files["meta.json" if is_at_top else "blueprints/shop/meta.json"] = json.dumps(
        [{"id": 1}, meta] if is_at_top else meta
    ).encode()
    assert all(map(is_wanted, files))
    [found] = read_catalog(files)
    assert (found.name, found.categories, found.project_url) == ("Shop", ("web",), "u")
    assert (found.icon, found.versions) == ("blueprints/shop/a.svg", ((found.default_revision, "2.1"),))


def test_the_revision_changes_with_either_file_and_with_nothing_else() -> None:
    first = files_of("a", "b")
    others = (first | {"blueprints/shop/meta.json": b'{"name": "New"}'}, files_of("A", "b"), files_of("a", "B"))
    same = [read_catalog(each)[0].default_revision == read_catalog(first)[0].default_revision for each in others]
    assert same == [True, False, False]
    assert not any(read_catalog(files_of(str(n), ""))[0].default_revision.isdecimal() for n in range(500))


def test_variables_that_are_used_become_questions_and_derived_ones_are_filled_in() -> None:
    version = convert(
        """
        [variables]
        url = "db://${db-user}:${password}@db"
        db-user = "shop"
        password = "${password:20}"
        unused = "${uuid}"
        [config.env]
        URL = "${url}"
        SAME = "${password}"
        WORKERS = 4
        MAIL_PASSWORD = ""
        """,
        environment=["A=${URL}", "B=$SAME", "C=${WORKERS:-1} $$HOME", "MAIL_PASSWORD", "D=${NONE:-x}", "E=${OWN}"],
    )
    assert asked(version) == {
        "password": ("password", "password:20"),
        "db_user": ("string", "shop"),
        "WORKERS": ("string", "4"),
        "MAIL_PASSWORD": ("password", ""),
        "NONE": ("string", "x"),
        "OWN": ("string", ""),
    }
    found = web_of(version, password="pw", WORKERS="").environment
    assert found == {"A": "db://shop:pw@db", "B": "pw", "C": "1 $HOME", "MAIL_PASSWORD": "", "D": "x", "E": ""}


def test_a_list_is_read_as_the_env_file_that_it_becomes() -> None:
    lines = ["# note", "", "A='x y'", "B=1 # note", "C=${A}/${NONE:-z}", {"D": True}, "E=${APP}"]
    toml = "[config]\nenv = " + json.dumps(lines).replace('"D":', "D =")
    found = web_of(convert(toml, env_file=".env", environment={"E": "${APP_NAME}"})).environment
    assert found == {"A": "x y", "B": "1", "C": "x y/z", "D": "true", "E": "app"}


@pytest.mark.parametrize(
    ("helper", "question"),
    [
        ("password", ("password", "password:16")),
        ("base64:64", ("password", "base64:64")),
        ("hash", ("password", "hex:8")),
        ("jwt:32", ("password", "hex:64")),
        ("uuid", ("password", "uuid")),
        ("randomPort", ("int", "port")),
        ("email", ("string", "email")),
        ("username", ("string", "username")),
        ("timestamp", ("string", "milliseconds")),
        ("timestamps", ("string", "seconds")),
        ("timestamps:2030-01-01T00:00:00Z", ("string", "1893456000")),
    ],
)
def test_a_helper_becomes_a_question(helper: str, question: tuple[str, str]) -> None:
    version = convert(f'config.env.A = "${{{helper}}}"', env_file=[".env"])
    assert asked(version) == {"A": question}
    assert web_of(version).environment == proposed_answers(version)


def test_a_token_keeps_its_claims_and_the_question_of_its_secret() -> None:
    toml = """
        config.env.TOKEN = "${jwt:key:claims}"
        variables = {key = "${password:40}", claims = '{"role": "guest", "exp": ${timestamps:2031-01-01}}'}
        """
    version = convert(toml, env_file=".env")
    claims = '{"iss": "dokploy", "role": "guest", "exp": 1924992000}'
    assert asked(version) == {"key": ("password", "password:40"), "TOKEN": ("password", f"jwt:key:{claims}")}
    assert web_of(version).environment["TOKEN"].count(".") == 2


def test_a_random_name_is_no_password_where_none_can_be() -> None:
    assert asked(convert('config.env.ID = "${hash}"', hostname="n${ID}")) == {"ID": ("string", "hex:8")}


def test_a_password_that_all_can_read_gets_a_warning() -> None:
    [warning] = convert('config.env.ADMIN_PASS = "changeme"', env_file=".env").warnings
    assert "ADMIN_PASS is no secret" in warning


def test_domains_are_questions_and_take_the_place_of_traefik() -> None:
    hosts = ['host = "${main}"', 'host = "api.${main}"\npath = "/v1"', 'host = "fixed.example.com"', "", ""]
    version = convert(
        'variables.main = "${domain}"\nconfig.env.HOST = "${main}"\n' + "\n".join(DOMAIN + each for each in hosts),
        {"networks": {"dokploy-network": {"external": True}}},
        networks=["dokploy-network"],
        labels=[
            "traefik.http.routers.a.rule=Host(`old.example.com`)",
            "traefik.http.routers.a.middlewares=login",
            "a=b",
        ],
        environment={"URL": "http://${HOST}:80/a", "DIRECT": "http://${HOST}:81", "CONF": "listen http://${HOST}"},
    )
    assert list(asked(version).values()) == [("domain", "domain")] * 4
    config = planned(version, main="shop.test").services["web"].config
    assert [(each.name, each.port, each.path) for each in config.domains[:2]] == [
        ("shop.test", 8000, ""),
        ("api.shop.test", 8000, "/v1"),
    ]
    assert len({each.name for each in config.domains if each.name.endswith(".internal")}) == 3
    launch = web_of(version, main="shop.test")
    assert list(launch.environment.values()) == [
        "https://shop.test/a",
        "http://shop.test:81",
        "listen http://shop.test",
    ]
    assert launch.labels.keys() == {"a", HASH}
    assert "whether it needs a login" in version.warnings[0]


@pytest.mark.parametrize("guard", ["basicAuth.users=ann:x", "ipallowlist.sourcerange=192.0.2.1"])
def test_service_that_traefik_guards_gets_no_open_domain(guard):
    labels = ["traefik.http.routers.a.middlewares=m", f"traefik.http.middlewares.m.{guard}"]
    version = convert(DOMAIN + 'host = "fixed.example.com"', labels=labels)
    assert planned(version).services["web"].config.domains == ()
    assert "web is not published" in version.warnings[0]


@pytest.mark.parametrize(
    ("written", "name", "scheme"),
    [
        ("http", "shop.example.com", "https"),
        ("http", "a.1-2-3-4.sslip.io", "https"),
        ("http", "a.10-0-0-1.sslip.io", "http"),
        ("https", "a.10-0-0-1.sslip.io", "https"),
        ("${PROTOCOL:-http}", "shop.example.com", "http"),
        ("ws${SECURE:+s}", "shop.example.com", "ws"),
    ],
)
def test_domain_serves_the_scheme_that_the_application_is_told(written: str, name: str, scheme: str) -> None:
    toml = 'variables.main = "${domain}"\nconfig.env = ["HOST=${main}", "SECURE="]\n' + DOMAIN + 'host = "${main}"'
    config = planned(convert(toml, environment={"URL": written + "://${HOST}"}), main=name).services["web"].config
    assert config.launch.environment == {"URL": f"{scheme}://{name}"}
    assert config.domains[0].options.plain_http == (scheme != "https")


def test_the_domain_of_a_sidekick_goes_to_its_service() -> None:
    services = {"tunnel": {"image": "a:1"}, "web": {"image": "b:1", "network_mode": "service:tunnel"}}
    assert [
        each.port for each in planned(convert(DOMAIN, {"services": services})).services["tunnel"].config.domains
    ] == [8000]


def test_an_invalid_domain_is_left_out_and_the_other_domains_stay() -> None:
    version = convert(f'{DOMAIN}host = "${{domain}}"\n{DOMAIN}host = "*.*.${{domain}}"')
    assert len(planned(version).services["web"].config.domains) == 1
    assert "*.${domain} of web is left out" in version.warnings[0]


def test_files_of_the_template_are_also_env_files_and_configs() -> None:
    toml = 'variables.pw = "${password}"\nconfig.mounts = [{filePath = "a.env", content = "A=${pw}"}]'
    version = convert(toml, {"configs": {"a": {"file": "../files/a.env"}}}, env_file="../files/a.env", configs=["a"])
    assert web_of(version, pw="pw").environment == {"A": "pw"}
    assert planned(version, pw="pw").secrets == {"app_a": b"A=pw"}


def test_only_ports_that_are_meant_for_the_world_stay() -> None:
    ports = [3000, "53/udp", "80:8000", "${PORT}:5432", {"target": 9000}, "2222:22", {"target": 25, "published": 25}]
    version = convert("config.env.PORT = 15432", ports=ports)
    assert web_of(version).ports == ("2222:22/tcp", "25:25/tcp")
    assert [each.split(":")[0] for each in version.warnings] == [
        f"web does not publish port {n}" for n in (3000, 53, 80, 15432, 9000)
    ]


def test_files_become_configs_and_folders_volumes() -> None:
    toml = """
        variables.pw = "${password}"
        [config]
        mounts = []
        [[config.mounts]]
        filePath = "/app.conf"
        content = "pass ${pw} $host ${other} $$"
        [[config.mounts]]
        filePath = "init/sub/run.sh"
        content = "#!/bin/sh"
        [[config.mounts]]
        filePath = "data"
        content = ""
        """
    volumes = ["../files/app.conf:/etc/app.conf:ro", "../files/init/:/init", "${DIR:-../files/data}:/data", "own:/own"]
    volumes += ["/etc/localtime:/etc/localtime:ro", "/etc/resolv.conf:/etc/resolv.conf", "shared:/shared"]
    version = convert(toml, {"volumes": {"shared": {"name": "shared", "external": True}}}, volumes=volumes)
    launch, secrets = web_of(version), planned(version, pw="pw").secrets
    assert {each.target: (secrets[each.name], each.mode) for each in launch.secrets} == {
        "/etc/app.conf": (b"pass pw $host ${other} $$", 0o444),
        "/init/sub/run.sh": (b"#!/bin/sh", 0o755),
    }
    assert launch.data_volumes == (
        "app_files-init-sub-run-sh-file-6467e5:/init/sub/run.sh",
        "app_files-init:/init:nocopy",
        "app_files-data:/data",
        "app_own:/own",
        "/etc/localtime:/etc/localtime:ro",
        "app_shared:/shared",
    )


def test_folders_with_similar_names_stay_apart() -> None:
    volumes = [f"../files/{name}:/{number}" for number, name in enumerate(["a-b", "a/b", "a_b", "a.b"])]
    assert len(set(web_of(convert(volumes=volumes)).named_volumes)) == 4


def test_a_service_that_only_prepares_is_a_job() -> None:
    services = {"db-migrate": {"image": "a:1"}, "initech": {"image": "a:1"}}
    assert convert(top={"services": services}).files.docker.split("initech")[0].count("restart: on-failure") == 1
    assert convert(top={"services": services}).files.docker.count("restart") == 1


@pytest.mark.parametrize(
    ("toml", "message"),
    [
        ("a = ", "template.toml: Invalid value"),
        ("config = 1", "unexpected form"),
        ('variables.a = "\\u0000x\\u0001"', "control characters"),
        ("#" * 300_000, "more than 256 KiB"),
        ("a . 'b'.\"c\"." * 11 + "a = 1", "joined by dots"),
        (f'''config.env.A = "{"${jwt:s:p}" * 30}"\nvariables = {{s = "s", p = "{{{" " * 99_000}}}"}}''', "expand"),
        ("[[config.mounts]]\n" * 201, "at most 200 mounts"),
        ('config.env.A = "${v0}"\n' + "".join(f'variables.v{n} = "${{v{n + 1}}}"\n' for n in range(20)), "nested"),
        (
            'config.env.A = "${v0}"\n' + "".join(f'variables.v{n} = "{f"${{v{n + 1}}}" * 9}"\n' for n in range(9)),
            "expand",
        ),
    ],
    ids=lambda each: each[:20],
)
def test_a_broken_or_hostile_template_is_refused(toml: str, message: str) -> None:
    with pytest.raises(TemplateError, match=message):
        convert(toml)


def test_a_file_counts_each_time_that_it_is_read() -> None:
    toml = f'[[config.mounts]]\nfilePath = "env"\ncontent = "{"#" * 99_000}"'
    with pytest.raises(TemplateError, match="expand"):
        convert(toml, env_file=["../files/env"] * 30)


def test_a_constant_with_the_name_of_a_helper_is_generated() -> None:
    version = convert('variables.password = "changethis"\nconfig.env.A = "${password}"', env_file=".env")
    assert asked(version) == {"password": ("password", "password:16")}


def test_a_token_that_names_itself_as_its_secret_is_random() -> None:
    version = convert('variables.s = "${jwt:s}"\nconfig.env.A = "${s}"', env_file=".env")
    assert asked(version) == {"s": ("password", 'jwt::{"iss": "dokploy"}')}
    assert web_of(version).environment["A"].count(".") == 2


@pytest.mark.parametrize(("quote", "rest"), [('"' * 3, b"\\$b\t"), ('"', b"\\$b\t"), ("'" * 3, rb"\\$b\t")])
def test_an_unknown_escape_keeps_its_backslash(quote: str, rest: bytes) -> None:
    lines = [
        '# """',
        r'variables.a = "\."',
        "[[config.mounts]]",
        "filePath = 'a'",
        rf"content = {quote}\$a \\$b\t{quote}",
    ]
    version = convert("\n".join(lines), volumes=["../files/a:/a:ro"])
    assert list(planned(version).secrets.values()) == [rb"\$a " + rest]


@pytest.mark.parametrize(("path", "target"), [("app.conf", "/etc/app"), ("app", "/app/.env")])
def test_an_empty_file_stays_a_file(path: str, target: str) -> None:
    version = convert(f'config.mounts = [{{filePath = "{path}", content = ""}}]', volumes=[f"../files/{path}:{target}"])
    assert [(each.target, each.kind) for each in web_of(version).secrets] == [(target, "project-file")]
    assert web_of(version).volume_at(target)
    assert list(planned(version).secrets.values()) == [b""]


@pytest.mark.parametrize(("path", "warning"), [("data", "mounted as a folder"), ("data/app.json", "is not created")])
def test_an_empty_file_hides_no_data_of_a_folder(path: str, warning: str) -> None:
    version = convert(f'config.mounts = [{{filePath = "{path}", content = ""}}]', volumes=["../files/data:/data"])
    assert (web_of(version).secrets, web_of(version).data_volumes) == ((), ("app_files-data:/data",))
    assert warning in version.warnings[0]


@pytest.mark.parametrize(
    ("toml", "settings", "warning"),
    [
        ('config.mounts = [{name = "a", mountPath = "/a"}]', {}, "has no filePath"),
        ("", {"top": {"volumes": {"a": {"external": True}}}}, "not external"),
        ('config.env.A = "${password}"', {"hostname": "${A}"}, "plain text"),
        (DOMAIN, {"ports": [8000, 800]}, "port 800:"),
    ],
)
def test_what_is_dropped_or_weakened_gets_a_warning(toml: str, settings: dict[str, Any], warning: str) -> None:
    assert [warning in each for each in convert(toml, **settings).warnings] == [True]
