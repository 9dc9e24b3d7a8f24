"""Runs schemathesis against a daemon with some of every resource. Only for the sandbox of test_openapi.py.

Random ids would end nearly every request with 404, so the fuzzer gets a copy of the OpenAPI document whose requests
name existing resources and often have valid values. The schemas of responses stay as the daemon serves them.
"""

import base64
import json
import os
import re
import socket
import subprocess
import sys
from collections import Counter
from collections.abc import Collection
from functools import partial
from pathlib import Path
from typing import Any

from scripts.lightlib.cluster import ROOT, LightCluster, LightNode, eventually
from tests.node.api.samples import Maker

SEED = os.environ.get("CORRAL_FUZZ") or "1"
PROJECT = "1a5"
KEPT = {
    "1c1": "the API key that the fuzzer uses",
    "1a1": "the account of that key",
    PROJECT: "the environment that the requests are for",
}
"""The only exclusions: resources that are not deactivated or removed, since the fuzzer would lose its access."""
REMOVALS = "^(delete|remove|purge|forget|deactivate|evacuate)[A-Z]"
"""The ids of the operations that run last, because they leave nothing for the others."""
WRITES = "^(create|update|upgrade)[A-Z]"
"""The ids of the operations that run first, and store odd values for the others to read."""
CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance"
"""Without the checks that invalid input is refused and valid input accepted: see "Lenient input" in the document."""
CONFIG = """
[phases.fuzzing.extra-data-sources]
responses = false  # Ids from responses would include those in KEPT.
"""


class Target:
    """The daemon to fuzz, as its administrator sees it."""

    def __init__(self, node: LightNode, key: str) -> None:
        self._node = node
        self.authorization = f"Basic {base64.b64encode(key.encode()).decode()}"
        self._schemas = {each["id"]: each for each in self.ask("GET", "/v1/schemas")["data"]}
        self._maker = Maker(self._schemas, self._first_id)

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Return the body of the answer to a request."""
        return self._node.ask(method, path, body, headers={"Authorization": self.authorization}).body

    def ids(self, plural: str) -> list[str]:
        """Return the ids in a collection."""
        return [row["id"] for row in self.ask("GET", f"/v1/{plural}?fields=id").get("data", ()) if row["id"]]

    def _first_id(self, type_: str) -> str | None:
        return next(iter(self.ids(self._schemas[type_]["pluralName"])), None) if type_ in self._schemas else None

    def populate(self) -> None:
        """Start a stack, and create a resource of each type that accepts its sample."""
        compose = "web: {image: nginx, ports: ['80'], volumes: ['files:/srv']}\ndb: {image: postgres}"
        stack = {"name": "shop", "dockerCompose": compose, "startOnCreate": True}
        self.ask("POST", f"/v1/projects/{PROJECT}/environments", stack)
        eventually(lambda: len(self.ids("containers")) >= 2, "the stack has containers")
        for type_, schema in self._schemas.items():
            if "POST" in schema["collectionMethods"]:
                body = {"name": type_.lower(), **self._maker.body(type_)}
                body |= {"name": type_.lower()} if type_.endswith("Service") else {}
                if self.ask("POST", f"/v1/projects/{PROJECT}/{schema['pluralName']}", body)["type"] == "error":
                    self.ask("POST", f"/v1/{schema['pluralName']}", body)

    def document(self, without: Collection[str] = ()) -> Any:
        """Return the OpenAPI document, narrowed to the existing resources other than `without`."""
        document = self.ask("GET", "/v1/openapi.json")
        parameters = document["components"]["parameters"]
        for name, value in (("X-API-Project-Id", PROJECT), ("If-Match", "*"), ("fields", "state,links")):
            parameters[name]["schema"] = {"type": "string", "enum": [value]}
        for path, item in document["paths"].items():
            if "{id}" in path and (ids := sorted(set(self.ids(path.split("/")[2])) - set(without))):
                item["parameters"][0] = {**parameters["id"], "schema": {"type": "string", "enum": ids}}
        return document

    def with_valid_bodies(self, document: Any) -> Any:
        """Narrow the request bodies of `document` to valid samples with a few further fields, and return it."""
        for name, schema in document["components"]["schemas"].items():
            type_ = re.sub("(Create|Update|Request)$", "", name[0].lower() + name[1:])
            if name.endswith(("Create", "Update", "Request", "Input")) and type_ in self._schemas:
                _narrow(schema, {} if name.endswith("Update") else self._maker.body(type_))
        # With `dryRun`, or a random `ifPlan`, no stack would be stored.
        document["paths"]["/v1/environments"]["post"]["parameters"] = []
        document["paths"]["/v1/environments/{id}/actions/upgrade"]["post"]["parameters"] = []
        return document


def _narrow(schema: Any, sample: dict[str, Any]) -> None:
    """Keep a body near a valid `sample`: with many random fields, one of them would always be refused."""
    properties = schema["properties"]
    schema["required"] = sorted(sample.keys() & properties.keys() | {*schema.get("required", ())})
    schema["maxProperties"] = len(schema["required"]) + 2
    schema["additionalProperties"] = False
    for name in sample.keys() & properties.keys():
        properties[name] = {"type": "string", "pattern": "^[a-z]{4,8}$"} if name == "name" else {"const": sample[name]}


def fuzz(folder: Path, url: str, target: Target, document: Any, *options: str) -> bool:
    """Run schemathesis as a program, and return whether it found nothing."""
    (folder / "openapi.json").write_text(json.dumps(document))
    (folder / "schemathesis.toml").write_text(CONFIG)
    command = [sys.executable, "-m", "schemathesis.cli", "run", "openapi.json", "--url", url, "--checks", CHECKS]
    command += ["--header", f"Authorization: {target.authorization}", "--phases", "fuzzing", "--seed", SEED]
    command += ["--no-shrink", "--suppress-health-check", "all", "--warnings", "off", "--request-timeout", "60"]
    command += ["--generation-with-security-parameters", "false", "--report-har-path", "requests.har"]
    status = subprocess.run([*command, *options], cwd=folder, check=False).returncode
    entries = json.loads((folder / "requests.har").read_bytes())["log"]["entries"]
    statuses = Counter(entry["response"]["status"] for entry in entries)
    print("Statuses:", sorted(statuses.items()))
    assert sum(count for code, count in statuses.items() if code < 300) > len(entries) / 10, "too few requests succeed"
    return status == 0


def main(folder: Path) -> None:
    """Fuzz a new daemon in `folder`; raise AssertionError if anything is found."""
    assert [name for _, name in socket.if_nameindex()] == ["lo"], "this runs only in a network namespace of its own"
    assert not os.access(ROOT, os.W_OK), "this runs only on read-only file systems"
    with LightCluster(folder) as cluster:
        node = cluster.found("--label", "fuzzed=true")  # With any option, access control is on.
        target = Target(node, f"{cluster.access_key}:{cluster.secret_key}")
        target.populate()
        run = partial(fuzz, folder, node.url, target)
        writes = target.with_valid_bodies(target.document())
        passed = [
            run(writes, "--mode=positive", "--max-examples=30", f"--include-operation-id-regex={WRITES}"),
            run(target.document(), "--max-examples=8", f"--exclude-operation-id-regex={REMOVALS}"),
            run(target.document(without=KEPT), "--max-examples=8", f"--include-operation-id-regex={REMOVALS}"),
        ]
        assert "Traceback" not in node.log(), node.log()
        assert target.ask("GET", f"/v1/projects/{PROJECT}/hosts")["type"] == "collection", "the fuzzer lost its access"
        assert all(passed), "see the report of schemathesis above"


if __name__ == "__main__":
    main(Path(sys.argv[1]))
