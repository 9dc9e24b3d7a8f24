"""Rancher's layout of a catalog."""

import pytest

from node.capabilities.catalog.templates.rancher import MAX_VERSIONS
from node.capabilities.catalog.templates.reading import is_wanted, read_catalog, read_version
from node.capabilities.catalog.templates.template import TemplateError
from node.capabilities.catalog.templates.versions import is_in_range, version_key
from node.compose.questions import find_catalog

WEB = b"web: {image: a}\n"
README = "README.md"
FILES = {
    "templates/wiki/config.yml": b"name: Wiki\nversion: 1.0\ncategory: Notes\ncategories: [Text]\nname: The wiki\n",
    "templates/wiki/catalogIcon-wiki.svg": b"<svg/>",
    f"templates/wiki/{README}": b"For all",
    "templates/wiki/2/docker-compose.yml.tpl": WEB,
    "templates/wiki/2/rancher-compose.yml": b".catalog:\n  version: 1.0\n  upgrade_from: '>0.5'\n",
    f"templates/wiki/2/{README}": b"For one",
    "templates/wiki/10/compose.yml": WEB,
    "templates/wiki/10/template-version.yml": b"---\nversion: 2.0\n",
    "templates/wiki/11/docker-compose.yml": WEB,
    "templates/wiki/12/docker-compose.yml": WEB,
    "templates/wiki/12/rancher-compose.yml": b"\n.catalog:\n  version: a: b\n",
    "templates/broken/config.yml": b"[",
    "kubernetes-templates/other/config.yml": b"name: Other",
}


def test_a_broken_template_or_version_spoils_no_other() -> None:
    broken, wiki = read_catalog(FILES)
    assert broken.problem.startswith("templates/broken/config.yml:")
    assert (wiki.name, wiki.categories, FILES[wiki.icon]) == ("The wiki", ("Notes", "Text"), b"<svg/>")
    assert (wiki.versions, wiki.default_revision) == ((("2", "1.0"), ("10", "2.0"), ("11", "11"), ("12", "12")), "2")
    with pytest.raises(TemplateError, match=r"templates/wiki/12/rancher-compose\.yml:3:"):
        read_version(FILES, wiki, "12")
    with pytest.raises(TemplateError, match="wiki has no version 3"):
        read_version(FILES, wiki, "3")


def test_a_version_has_a_catalog_and_the_nearest_readme() -> None:
    first, bare = (read_version(FILES, read_catalog(FILES)[1], each) for each in ("2", "11"))
    assert (first.readme, first.upgrade_from, bare.readme) == ("For one", ">0.5", "For all")
    assert find_catalog(bare.files) == {}


def test_only_the_newest_versions_count() -> None:
    files = {f"templates/a/{each}/compose.yml": WEB for each in range(MAX_VERSIONS + 1)}
    assert read_catalog({"templates/a/config.yml": b"", **files})[0].versions[0] == ("1", "1")


@pytest.mark.parametrize("path", ["templates/a/0/run.sh", "templates/a:b/config.yml", "templates/../config.yml", "a"])
def test_other_files_are_not_wanted(path: str) -> None:
    assert not is_wanted(path)


def test_versions_have_an_order_and_ranges() -> None:
    names = ["1.9", "v1.10-rc1", "1.10", "1.10-rancher2", "1.10-rancher10", "1.10.1"]
    assert sorted(reversed(names), key=version_key) == names
    assert [each for each in names if is_in_range(each, ">= 1.10 <1.10.1 !=1.10-rancher2 || 1.9")] == [
        "1.9",
        "1.10",
        "1.10-rancher10",
    ]
