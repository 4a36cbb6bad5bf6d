"""For every resource, an object that is read and written back is accepted and unchanged, in every encoding."""
import sys

import harness
import seeds
from harness import check
from rest import RestCluster

ENCODINGS = ["application/json", "application/yaml", "application/vnd.kubernetes.protobuf"]


class Test:
    def __init__(self):
        self.cluster = RestCluster()
        self.expect = self.cluster.expect
        self.paths = []

    def create_one_object_per_resource(self):
        self.cluster.start()
        self.expect(201, "POST", "/api/v1/namespaces/default/serviceaccounts", {"metadata": {"name": "default"}})
        self.paths = seeds.create_one_object_per_resource(self.cluster)
        missing = [plural for plural in seeds.FIELDS if not any(f"/{plural}/" in path for path in self.paths)]
        assert not missing, f"not served: {missing}"
        # These controllers cannot be disabled, and must not write between a GET and a PUT.
        for name, condition in (
            ("crd/things.example.com", "Established"),
            ("apiservice/v1.sample.example.com", "Available"),
            ("flowschema/sample", "Dangling=False"),
        ):
            self.cluster.kubectl("wait", name, "--for=condition=" + condition)

    def write_back(self, path, encoding):
        before = self.expect(200, "GET", path)
        after = self.expect(
            200,
            "PUT",
            path,
            self.expect(200, "GET", path, headers={"Accept": encoding}),
            headers={"Content-Type": encoding},
        )
        assert after == before, f"{path} changed in {encoding}:\n{before}\n{after}"

    def get_and_put_changes_nothing(self):
        failures = []
        for path in self.paths:
            for encoding in ENCODINGS:
                try:
                    self.write_back(path, encoding)
                except harness.Failure as failure:
                    failures.append(str(failure))
        assert not failures, "\n".join(failures)

    def immutable_fields_are_compared_by_value(self):
        path = "/apis/apps/v1/namespaces/default/statefulsets/sample"
        claims = self.expect(200, "GET", path)["spec"]["volumeClaimTemplates"]
        assert all(claim.get("kind") == "PersistentVolumeClaim" for claim in claims), claims
        for size, status in ("1073741824", 200), ("2Gi", 422):
            claims[0]["spec"]["resources"]["requests"]["storage"] = size
            self.expect(status, "PATCH", path, {"spec": {"volumeClaimTemplates": claims}})

    def custom_resource_keys_are_escaped(self):
        things = "/apis/example.com/v1/namespaces/default/things"
        keys = dict.fromkeys(
            ['a"b', "a\\", "a\n\0", "", "{", "\\u006detadata", 'x":1,"metadata":{"namespace":"kube-system"},"y'], 1
        )
        self.expect(
            201, "POST", things, {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "a"}, **keys}
        )
        [thing] = self.expect(200, "GET", things)["items"]
        assert keys.items() <= thing.items() and thing["metadata"]["namespace"] == "default", thing
        for encoding in ENCODINGS[:2]:
            self.write_back(things + "/a", encoding)
        self.expect(200, "DELETE", things + "/a")


def main():
    harness.fetch_kubectl()
    harness.enter_namespace()
    test = Test()
    return harness.run_steps(
        "round_trip",
        [
            test.create_one_object_per_resource,
            test.get_and_put_changes_nothing,
            test.immutable_fields_are_compared_by_value,
            test.custom_resource_keys_are_escaped,
        ],
        test.cluster,
    )


sys.exit(main())
