"""Four small projects, and what a user does with each in an ordinary week. `test_compose_week.py` plays them."""

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Action:
    """Shell commands in the project's folder, in which `compose` runs Docker Compose or Corral."""

    name: str
    script: str
    prints: str = ""
    differs: str = ""
    """The known exception, in the words of the first column of the table in docs/reference/compose.md."""
    instead: str = ""
    """For an exception: what a user of Corral does once `script` has been refused. It prints the same."""


@dataclass(frozen=True, slots=True)
class Week:
    images: tuple[str, ...]
    files: Mapping[str, str]
    actions: tuple[Action, ...]


FUNCTIONS = r"""
up() { compose up -d --wait "$@" >&2; }
retry() { for _ in $(seq 90); do "$@" 2>/dev/null && return; sleep 1; done; "$@"; }
commit() { git init -q; git add -A; git -c user.name=a -c user.email=a@example.com commit -qm work; }
rename_folder() { mv "$PWD" "${PWD%/*}/$1"; cd "../$1"; }
second_checkout() { git clone -q . "../second/${PWD##*/}"; cd "../second/${PWD##*/}"; }
"""

RENAMED_FOLDER = "`up` in a renamed folder with data"
MOVED_PATH = "moving `./data`, and editing the file"
SCALED_WRITER = "`scale` of the only writer of a volume"

DJANGO_APP = """
import os, pathlib, sys, time
from django.conf import settings
from django.core.management import execute_from_command_line

database = {"ENGINE": "django.db.backends.postgresql", "HOST": "db", "NAME": "postgres", "USER": "postgres"}
settings.configure(SECRET_KEY="x", ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], MEDIA_ROOT="/media",
                   DATABASES={"default": database}, INSTALLED_APPS=["django.contrib.contenttypes"])
from django.core.files.base import ContentFile
from django.core.files.storage import default_storage
from django.http import HttpResponse
from django.urls import path

def upload(request, name):
    default_storage.save(name, ContentFile(b"picture"))
    return HttpResponse("saved")

urlpatterns = [path("upload/<name>", upload), path("", lambda request: HttpResponse("version-1"))]

while sys.argv[1] == "work":
    for picture in pathlib.Path("/media").glob("*.jpg"):
        picture.with_suffix(".small").touch()
    time.sleep(0.2)
execute_from_command_line(sys.argv)
"""

DJANGO_FILE = """
x-app: &app {build: ., volumes: ["media:/media"], depends_on: {db: {condition: service_healthy}}, stop_grace_period: 1s}
services:
  web:
    <<: *app
    command: python -B /src/app.py runserver --noreload 0.0.0.0:8000
    healthcheck: {test: "busybox wget -qO- 127.0.0.1:8000", interval: 1s, start_period: 1m}
  worker: {<<: *app, command: python -B /src/app.py work}
  db:
    image: postgres:17-alpine
    environment: {POSTGRES_HOST_AUTH_METHOD: trust, PGUSER: postgres}
    volumes: ["db:/var/lib/postgresql/data"]
    healthcheck: {test: "pg_isready -h 127.0.0.1", interval: 1s, start_period: 2m}
volumes: {media: {}, db: {}}
"""

_GET, _TYPES = "compose exec -T worker busybox wget -qO- web:8000", "'SELECT count(*) FROM django_content_type'"

DJANGO = Week(
    ("django", "postgres"),
    {
        "compose.yaml": DJANGO_FILE,
        "Dockerfile": "FROM corral-test/django:latest\nCOPY src /src\n",
        "src/app.py": DJANGO_APP,
    },
    (
        Action("deploy", f"commit; up; {_GET}/upload/cat.jpg", "saved"),
        Action("the worker sees an upload", "retry compose exec -T web ls /media/cat.small", "/media/cat.small"),
        Action("migrate", "compose run --rm -T web python /src/app.py migrate | grep -c OK", "2"),
        Action("edit", f"sed -i s/version-1/version-2/ src/app.py; commit; up --build; retry {_GET}", "version-2"),
        Action("scale", "compose scale web=3 worker=2 >&2; compose exec -T web ls /media", "cat.jpg cat.small"),
        Action("scale back", f"compose scale web=1 worker=1 >&2; retry {_GET}", "version-2"),
        Action("dump", "compose run --rm -T db sh -c 'pg_dump -h db -c' >../dump.sql; grep -c ^COPY ../dump.sql", "2"),
        Action("shell", "echo 'ls $PGDATA/PG_VERSION' | compose run --rm -T db bash | grep -c PG_", "1"),
        Action(
            "restore",
            "compose exec -T db psql -qc 'DELETE FROM django_content_type'; compose exec -T db psql <../dump.sql >&2"
            f"; compose exec -T db psql -Atc {_TYPES}",
            "1",
        ),
        Action(
            "add a dev override",
            """echo 'services: {web: {volumes: ["./src:/src"]}}' >compose.override.yaml; up; """ + f"retry {_GET}",
            "version-2",
        ),
        Action("drop it", f"sleep 3; rm compose.override.yaml; up; retry {_GET}", "version-2"),
        Action("rename a service", "sed -i s/worker:/jobs:/ compose.yaml; commit; up --remove-orphans"),
        Action("second checkout", f"second_checkout; up; compose exec -T db psql -Atc {_TYPES}", "1"),
        Action("down and up", "compose down >&2; up; compose exec -T jobs ls /media", "cat.jpg cat.small"),
    ),
)

WORDPRESS_FILE = """
x-site: &site
  image: wordpress:7-apache
  environment: {WORDPRESS_DB_HOST: db, WORDPRESS_DB_USER: wp, WORDPRESS_DB_PASSWORD: wp, WORDPRESS_DB_NAME: wp}
  volumes: ["html:/var/www/html", "./cli.php:/cli.php:ro"]
  depends_on: {db: {condition: service_healthy}}
services:
  site: {<<: *site, stop_grace_period: 2s}
  cli: {<<: *site, profiles: [tools], entrypoint: [php, /cli.php]}
  db:
    image: mariadb:11.4
    environment: {MARIADB_ROOT_PASSWORD: root, MARIADB_USER: wp, MARIADB_PASSWORD: wp, MARIADB_DATABASE: wp}
    volumes: ["db:/var/lib/mysql"]
    healthcheck: {test: "healthcheck.sh --connect", interval: 1s, start_period: 2m}
volumes: {html: {}, db: {}}
"""

WORDPRESS_CLI = """<?php // Stands in for wp-cli, which Debian lacks: it loads the site, and changes its options.
define('WP_INSTALLING', $argv[1] == 'install');
$_SERVER['HTTP_HOST'] = 'site';
function wp_mail() { return true; }
require '/var/www/html/wp-load.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';
if ($argv[1] == 'install') wp_install($argv[2], 'admin', 'admin@example.com', false, '', 'secret');
if ($argv[1] == 'set') update_option('blogname', $argv[2]);
echo get_option('blogname'), "\\n";
"""

_CLI, _SQL = "compose run --rm -T cli", "compose exec -T db mariadb -uroot -proot wp -N"

WORDPRESS = Week(
    ("wordpress", "mariadb"),
    {"compose.yaml": WORDPRESS_FILE, "cli.php": WORDPRESS_CLI},
    (
        Action("deploy", "commit; up; retry compose exec -T site curl -so /dev/null 127.0.0.1"),
        Action("install", f"{_CLI} install Blog | tail -1", "Blog"),
        Action("the tool writes beside the site", "compose run --rm -T --entrypoint touch cli /var/www/html/plugin"),
        Action(
            "edit",
            "sed -i 's/_NAME: wp/&, A: b/' compose.yaml; commit; up; compose exec -T site ls plugin",
            "plugin",
        ),
        Action("dump", f"""{_SQL} -e "SELECT option_value FROM wp_options WHERE option_name='blogname'" >../name"""),
        Action("change", f"{_CLI} set Other", "Other"),
        Action(
            "restore",
            f"""echo "UPDATE wp_options SET option_value='$(cat ../name)' WHERE option_name='blogname'" | {_SQL}"""
            f"; {_CLI} get",
            "Blog",
        ),
        Action("recreate", f"up --force-recreate; {_CLI} get", "Blog"),
        Action(
            "scale",
            "compose scale site=2 >&2",
            differs=SCALED_WRITER,
            instead="sed -i 's/site: {<<: .site,/& deploy: {replicas: 2},/' compose.yaml; commit; up",
        ),
        Action("second checkout", f"second_checkout; up; {_CLI} get", "Blog"),
    ),
)

SQLITE_FILE = """
services:
  app:
    image: python:3.13-slim
    command: [sleep, infinity]
    environment: {VERSION: one}
    volumes: ["./data:/data", "./notes.py:/notes.py"]
    stop_grace_period: 1s
"""

SQLITE_APP = """
import sqlite3, sys
with sqlite3.connect("/data/notes.db") as db:
    db.executescript("CREATE TABLE IF NOT EXISTS notes (text);" + " ".join(sys.argv[1:]))
    print(*(text for text, in db.execute("SELECT text FROM notes")))
"""

_NOTES = "compose exec -T app python /notes.py"

SQLITE = Week(
    ("python",),
    {"compose.yaml": SQLITE_FILE, "notes.py": SQLITE_APP, ".gitignore": "data\nvar\n"},
    (
        Action("deploy", f"""commit; up; {_NOTES} "INSERT INTO notes VALUES ('a')" """, "a"),
        Action("edit", f"sed -i s/one/two/ compose.yaml; up; {_NOTES}", "a"),
        Action("one-off", """compose run --rm -T app python /notes.py "INSERT INTO notes VALUES ('b')" """, "a b"),
        Action("dump", "compose exec -T app cat /data/notes.db >../notes.db"),
        Action(
            "restore",
            f"{_NOTES} 'DELETE FROM notes'; compose exec -T app sh -c 'cat >/data/notes.db' <../notes.db; {_NOTES}",
            "a b",
        ),
        Action("add :ro", f"sleep 3; sed -i 's#:/notes.py#&:ro#' compose.yaml; up; {_NOTES}", "a b"),
        Action("stop and start", f"compose stop >&2; compose start >&2; {_NOTES}", "a b"),
        Action(
            "move the data",
            f"mkdir -p var data; mv data var; sed -i 's#\\./data#./var/data#' compose.yaml; up; {_NOTES}",
            "a b",
            differs=MOVED_PATH,
            instead=f"""$(grep -o 'node volume rename [^`]*' ../said | head -1) >&2; up; {_NOTES}""",
        ),
        Action(
            "rename the folder",
            f"rename_folder notes; up; {_NOTES}",
            "a b",
            differs=RENAMED_FOLDER,
            instead=f"node stack rename sqlite notes >&2; up; {_NOTES}",
        ),
    ),
)

UPLOADS_FILE = """
services:
  web:
    image: busybox:latest
    command: httpd -f -h /www
    volumes: ["./uploads:/www/uploads", "./conf:/conf:ro"]
    stop_grace_period: 1s
  backup:
    image: busybox:latest
    command: [sh, -c, "while sleep 1; do ls /uploads >/backups/new; mv /backups/new /backups/list; done"]
    volumes: ["./uploads:/uploads:ro", "./backups:/backups"]
    stop_grace_period: 1s
  reader:
    image: busybox:latest
    command: [pause]
    user: "1234"
    volumes: ["./conf:/conf:ro"]
    stop_grace_period: 1s
"""

_LIST = "compose exec -T web ls /www/uploads"

UPLOADS = Week(
    (),
    {
        "compose.yaml": UPLOADS_FILE,
        ".gitignore": "uploads/*\n!uploads/logo\nbackups\n",
        "uploads/logo": "tracked",
        "uploads/old": "ignored",
        "conf/site": "one",
    },
    (
        Action("deploy", f"commit; chown -R 1234 conf; chmod 700 conf; up; {_LIST}", "logo old"),
        Action("private settings", "compose exec -T reader cat /conf/site", "one"),
        Action("upload", f"compose exec -T web touch /www/uploads/new; {_LIST}", "logo new old"),
        Action("the sidecar sees it", "retry compose exec -T backup grep new /backups/list", "new"),
        Action("edit", "echo two >conf/site; up; compose exec -T reader cat /conf/site", "two"),
        Action("delete a tracked file", f"git rm -q uploads/logo; commit; up; {_LIST}", "new old"),
        Action("down and up", f"compose down >&2; up; {_LIST}", "new old"),
        Action("second checkout, and back", f"(second_checkout; up); up; {_LIST}", "new old"),
    ),
)

WEEKS = {"django": DJANGO, "wordpress": WORDPRESS, "sqlite": SQLITE, "uploads": UPLOADS}
