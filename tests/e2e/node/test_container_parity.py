"""Containers of random pods see what they saw under a kubelet with containerd and runc.

--views=FILE names another recording of tests/upstream/container_diff.py."""
import pytest

from common import USER_NAMESPACES
from container_differences import check_views, start_server


@pytest.fixture(scope="module")
def server():
    return start_server()


@pytest.mark.parametrize(
    "part", [pytest.param(slice(4), id="first"), pytest.param(slice(4, None), id="others", marks=pytest.mark.full)]
)
@pytest.mark.parametrize("own_users", [False, True], ids=["host-users", "user-namespace"])
def test_containers_see_the_same(server, pytestconfig, own_users, part):
    def select(cases):
        selected = [(pod, view) for pod, view in cases if ("hostUsers" in pod["spec"]) == own_users][part]
        return selected or pytest.skip("the recording has no such pods")

    if own_users and not USER_NAMESPACES:
        pytest.skip("hostUsers needs Linux 6.3")
    check_views(select, pytestconfig.option.views)
