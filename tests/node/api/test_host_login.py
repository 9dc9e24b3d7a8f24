"""Root's own `docker login` on a host serves nobody who lacks host privileges."""

import base64
import dataclasses
import json
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer

import docker
import pytest
import trio

from node import commands as c
from node.capabilities.images.builds import resolve
from node.capabilities.images.puller import ImagePuller
from node.engine.images import fetch_registry_digest
from node.engine.memory import PRIVATE_REGISTRY, MemoryEngine
from node.model import Confinement
from node.plan.host.agent_steps import Resolve
from node.ports import NO_LOGIN, EngineError, Login
from tests.fakes.states import launch
from tests.node.api.test_privileges import called
from tests.node.capabilities.images.test_builds import Shop

IMAGE, ROOT = f"{PRIVATE_REGISTRY}/app", Login("root", "toor")


@pytest.mark.parametrize(
    ("role", "has_switch", "status"),
    [("member", False, "failed"), ("member", True, "done"), ("admin inside", False, "done")],
)
async def test_pull_task_of_a_member_needs_host_privileges_for_it(world, role, has_switch, status, autojump_clock):
    replica, caller = world.replica, called(world, role)
    replica.apply(c.UpdateEnvironment(id=5, allows_host_privileges=has_switch))
    made = await caller.client.ask("POST", "/v1/pulltasks", {"image": IMAGE, "mode": "all"}, caller.headers)
    engine = MemoryEngine(replica.now_ms, images=set(), host_login=ROOT)
    with trio.move_on_after(10):
        await ImagePuller(replica.state.hosts[1].node, replica, engine).run()
    (pull,) = replica.state.pull_tasks[int(made.body["id"][3:])].hosts
    assert (pull.status, "node registry add" in (pull.message or "")) == (status, status == "failed")


@pytest.mark.parametrize("has_switch", [False, True])
@pytest.mark.parametrize("confinement", [None, Confinement()])
async def test_service_of_a_member_needs_host_privileges_for_it(has_switch, confinement):
    world = Shop()
    assert world.ask(c.UpdateEnvironment(id=5, allows_host_privileges=has_switch))
    for each in world.machines:
        each.engine.host_login = ROOT
    running = await world.create(1, launch=launch(image_uuid=f"docker:{IMAGE}"), confinement=confinement)
    assert bool(running) == (has_switch or confinement is None)


@pytest.mark.parametrize("login", [None, Login("member", "wrong")])
async def test_digest_lookup_goes_without_it_even_after_a_login_was_refused(login):
    engine = MemoryEngine(int, images=set(), host_login=ROOT)
    await engine.pull(IMAGE)
    engine.pushed[IMAGE] = f"sha256:{'b' * 64}"
    step = Resolve(key="", why="", image=IMAGE)
    with pytest.raises(EngineError, match="another build"):
        await resolve(engine, step, login)
    kept = await resolve(engine, dataclasses.replace(step, spares_host_login=True), login)
    assert kept.build == await engine.find_image(IMAGE)


@pytest.mark.tier(2)
@pytest.mark.parametrize(("login", "user"), [(None, "root"), (NO_LOGIN, None)])
def test_docker_is_sent_no_login_for_an_anonymous_request(login, user, tmp_path, monkeypatch):
    sent = []

    class Daemon(BaseHTTPRequestHandler):
        def do_GET(self):
            sent.append(json.loads(base64.urlsafe_b64decode(self.headers["X-Registry-Auth"])).get("username"))
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b'{"Descriptor": {"digest": "d"}}')

    (tmp_path / "config.json").write_text(json.dumps({"auths": {PRIVATE_REGISTRY: {"auth": "cm9vdDp0b29y"}}}))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    with HTTPServer(("127.0.0.1", 0), Daemon) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        with closing(docker.APIClient(f"http://127.0.0.1:{server.server_port}", version="1.41")) as client:
            client.trust_env = False
            assert (fetch_registry_digest(client, IMAGE, login), sent) == ("d", [user])
