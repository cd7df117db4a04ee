"""The addresses of a cluster's log and messages, which lead to the stage."""

import pytest

from tests.site.fakes import Site


@pytest.fixture
async def signed_in_site(site: Site) -> Site:
    await site.sign_in()
    return site


@pytest.mark.parametrize(
    ("path", "target"),
    [
        ("/consensus/", "/?view=log&cluster=1"),
        ("/consensus/2/?show=last", "/?view=messages&cluster=2"),
        ("/consensus/7/?recording=a&t=5&slot=41", "/?recording=a&t=5&slot=41&view=messages&cluster=7"),
    ],
)
async def test_address_leads_to_a_view_of_the_stage(signed_in_site: Site, path: str, target: str) -> None:
    response = await signed_in_site.get(path, token=None)
    assert (response.status, response.headers["location"]) == (302, target)


@pytest.mark.parametrize("path", ["/consensus/99/", "/consensus/0/", "/consensus/x/"])
async def test_unknown_cluster_is_not_found(signed_in_site: Site, path: str) -> None:
    assert (await signed_in_site.get(path, token=None)).status == 404


async def test_page_requires_sign_in(site: Site) -> None:
    response = await site.get("/consensus/1/", token=None)
    assert response.status in (302, 401, 403)
