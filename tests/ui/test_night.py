"""A tab that is left open over night: a million changes pass through its pages, and it does not grow."""

from playwright.sync_api import Page, expect

from scripts.benchlib.pages import Many, ManyRows, memory_of
from scripts.lightlib.cluster import LightCluster
from tests.ui.conftest import address_of, drop_timers

FRAMES, WARM_UP = 1_000_000, 100_000
KEEP_SOCKET = """{
    const Real = WebSocket;
    window.WebSocket = function (url) { return (window.socket = new Real(url)); };
}"""
"""Lets the test speak for the host without a message to the browser for each frame."""
REPLAY = """async ([from, until, service, container]) => {
    // Only the id differs between frames: encoding each one would take longer than the page needs for it.
    const teller = (resourceType, resource) => {
        const frame = { name: "resource.change", resourceType, resourceId: "ID", data: { resource } };
        const parts = JSON.stringify(frame).split("ID");
        return (id) => socket.onmessage({ data: parts.join(id) });
    };
    const made = (type, row, prefix, more) => ({ ...row, id: `${prefix}ID`, name: `${type}-ID`, ...more });
    const gone = (type, prefix) => teller(type, { id: `${prefix}ID`, state: "removed" });
    const [addService, dropService] = [teller("service", made("service", service, "1s")), gone("service", "1s")];
    const dropContainer = gone("container", "1i");
    for (let first = from; first < until; first += 10_000) {
        const serviceId = `1s${1000 + first}`;
        const add = teller("container", made("container", container, "1i", { serviceId }));
        // Services and containers come and go, as with deployments all night.
        for (let number = 0; number < 50; number++) addService(1000 + first + number);
        for (let number = 0; number < 50; number++) dropService(1000 + first + number - 10_000);
        for (let number = 0; number < 4950; number++) {
            add(1000 + first + number);
            dropContainer(1000 + first + number - (number < 20 ? 5070 : 20));
        }
        await new Promise((done) => requestAnimationFrame(() => setTimeout(done)));
    }
}"""


def test_memory_does_not_grow_with_a_million_changes(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    rows = ManyRows(node, Many(containers=1, services=1, stacks=1, hosts=1))
    rows.serve(page)
    drop_timers(page, 10_000)
    page.add_init_script(KEEP_SOCKET)
    page.goto(address_of(node, "/env/1a5/apps/stacks"))
    expect(page.get_by_role("link", name="service-1", exact=True)).to_be_visible()
    samples = [rows.first("services"), rows.first("containers")]
    page.evaluate(REPLAY, [0, WARM_UP, *samples])
    before = memory_of(page)
    page.evaluate(REPLAY, [WARM_UP, FRAMES, *samples])
    expect(page.get_by_role("link", name=f"service-{FRAMES - 9000}", exact=True)).to_be_visible()
    grown = memory_of(page) - before
    print(f"{before:.2f} MB of objects, then {grown:+.2f} MB")
    assert grown < 0.5
