"""The registry of an image, and addresses of registries as users write them."""

import pytest

from node.model.images import image_name_error, read_registry, registry_of


@pytest.mark.parametrize(
    ("image", "registry"),
    [
        ("nginx", "docker.io"),
        ("nginx:1.8-alpine", "docker.io"),
        ("rancher/server:v1.0", "docker.io"),
        ("docker.io/library/nginx", "docker.io"),
        ("index.docker.io/library/nginx", "docker.io"),
        ("quay.io/coreos/etcd@sha256:" + "0" * 64, "quay.io"),
        ("registry:5000/shop/web:2", "registry:5000"),
        ("localhost/web", "localhost"),
        ("Quay.io/a/b", "quay.io"),
    ],
)
def test_registry_of_an_image_is_the_one_that_docker_asks(image: str, registry: str) -> None:
    assert registry_of(image) == registry


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("quay.io", "quay.io"),
        (" https://Quay.io/ ", "quay.io"),
        ("https://index.docker.io/v1/", "docker.io"),
        ("registry.example:5000", "registry.example:5000"),
        ("[fd00::1]:5000", "[fd00::1]:5000"),
    ],
)
def test_registry_is_read_as_people_write_it(text: str, address: str) -> None:
    assert read_registry(text) == address


@pytest.mark.parametrize("text", ["", "quay.io/team", "a b", "-", "ftp://x", "x" * 300, "quay.io:port", "q\nr", "a@b"])
def test_what_is_no_registry_is_refused_with_an_example(text: str) -> None:
    with pytest.raises(ValueError, match=r"such as quay\.io"):
        read_registry(text)


def test_registry_without_tls_is_refused_with_what_docker_needs() -> None:
    with pytest.raises(ValueError, match=r"'registry\.example:5000' without http://.*insecure-registries"):
        read_registry("http://registry.example:5000")


HEX = "0123456789abcdef" * 4


@pytest.mark.parametrize(
    "image",
    [
        "nginx",
        "nginx:1.8-alpine",
        "team/web__shop/a.b-c--d:V1_x",
        "localhost/web",
        "localhost:5000/web:_",
        "Quay.IO/team/web",
        "127.0.0.1:5000/web",
        "[fd00::1]:5000/web:1",
        f"web@sha256:{HEX}",
        f"quay.io/web:1@sha512:{HEX * 2}",
        HEX,
        f"sha256:{HEX}",  # Images that are there can be named by their id.
        "x" * 255,
        "web:" + "t" * 128,
    ],
)
def test_names_that_engines_take_have_no_fault(image: str) -> None:
    assert image_name_error(image) is None


@pytest.mark.parametrize(
    ("image", "advice"),
    [
        ("NGINX:latest", "nginx:latest"),
        ("quay.io/Team/Web:V1", "quay.io/team/web:V1"),
        ("library/NGINX", "library/nginx"),
        ("Team/web", "team/web"),
        ("https://quay.io/web", "without https://"),
        ("", "such as"),
        ("nginx:", "tag"),
        ("nginx:1.8+build", "tag"),
        ("nginx:-1", "tag"),
        ("nginx:1:2", "tag"),
        ("nginx\n", "such as"),
        ("nginx:1\n", "tag"),
        ("web:" + "t" * 129, "tag"),
        ("x" * 256, "255"),
        ("/web", "such as"),
        ("team//web", "such as"),
        ("web/", "such as"),
        ("-web", "such as"),
        ("web-", "such as"),
        ("web___shop", "such as"),
        ("web..shop", "such as"),
        ("wéb", "such as"),
        ("reg_istry.example/web", "registry"),
        ("quay.io:port/web", "registry"),
        ("web@sha256:abc", "digest"),
        (f"web@sha256:{HEX.upper()}", "digest"),
        (f"web@md5:{HEX}", "digest"),
        ("web@", "digest"),
    ],
)
def test_names_that_no_engine_takes_come_with_advice(image: str, advice: str) -> None:
    assert advice in (image_name_error(image) or "")
