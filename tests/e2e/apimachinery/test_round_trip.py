"""For every resource, an object that is read and written back is accepted and unchanged, in every encoding."""
import pytest

import seeds

ENCODINGS = ["application/json", "application/yaml", "application/vnd.kubernetes.protobuf"]


@pytest.fixture(scope="module", autouse=True)
def paths(admin):
    paths = seeds.create_one_object_per_resource(admin)
    # These controllers cannot be disabled, and must not write between a GET and a PUT.
    admin.wait_condition("crd", "things.example.com", "Established")
    admin.wait_condition("apiservice", "v1.sample.example.com", "Available")
    admin.wait_condition("flowschema", "sample", "Dangling", "False")
    return paths


def write_back(admin, path, encoding):
    before = admin.expect(200, "GET", path)
    encoded = admin.expect(200, "GET", path, headers={"Accept": encoding})
    assert admin.expect(200, "PUT", path, encoded, {"Content-Type": encoding}) == before


def test_every_resource_is_served(paths):
    assert not [plural for plural in seeds.FIELDS if not any(f"/{plural}/" in path for path in paths)]


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_get_and_put_changes_nothing(admin, paths, encoding):
    for path in paths:
        write_back(admin, path, encoding)


def test_immutable_fields_are_compared_by_value(admin):
    path = "/apis/apps/v1/namespaces/default/statefulsets/sample"
    claims = admin.expect(200, "GET", path)["spec"]["volumeClaimTemplates"]
    assert all(claim.get("kind") == "PersistentVolumeClaim" for claim in claims)
    for size, status in ("1073741824", 200), ("2Gi", 422):
        claims[0]["spec"]["resources"]["requests"]["storage"] = size
        admin.expect(status, "PATCH", path, {"spec": {"volumeClaimTemplates": claims}})


def test_custom_resource_keys_are_escaped(admin):
    things = "/apis/example.com/v1/namespaces/default/things"
    keys = dict.fromkeys(
        ['a"b', "a\\", "a\n\0", "", "{", "\\u006detadata", 'x":1,"metadata":{"namespace":"kube-system"},"y'], 1
    )
    admin.expect(
        201, "POST", things, {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "a"}, **keys}
    )
    [thing] = admin.expect(200, "GET", things)["items"]
    assert keys.items() <= thing.items() and thing["metadata"]["namespace"] == "default"
    for encoding in ENCODINGS[:2]:
        write_back(admin, things + "/a", encoding)
    admin.expect(200, "DELETE", things + "/a")
