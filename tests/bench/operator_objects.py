"""What an operator brings to a cluster: large CRDs, a custom resource and a Deployment."""
import dataclasses
import json
import pathlib

from api import objects

DESCRIPTION = 'Describes "a field" at the length that generated documentation has.\nIt is optional. ' * 4


@dataclasses.dataclass
class OperatorObjects:
    crds: list
    custom: dict
    deployment: dict


def kube_prometheus(checkout):
    folder = checkout / "manifests"
    return OperatorObjects(
        list(objects(*sorted(folder.glob("setup/*CustomResourceDefinition.yaml")))),
        *objects(folder / "kubernetesControlPlane-serviceMonitorKubelet.yaml"),
        *objects(folder / "kubeStateMetrics-deployment.yaml"),
    )


def schema_of(*examples):
    types = {dict: "object", list: "array", str: "string", int: "integer", bool: "boolean"}
    schema = {"type": types[type(examples[0])], "description": DESCRIPTION}
    if schema["type"] == "array":
        schema["items"] = schema_of(*(item for one in examples for item in one))
    if schema["type"] == "object":
        names = sorted({name for one in examples for name in one})
        schema["properties"] = {name: schema_of(*(one[name] for one in examples if name in one)) for name in names}
    return schema


def crd(kind, spec):
    plural, schema = kind.lower() + "s", {"openAPIV3Schema": schema_of({"spec": spec})}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.example.com"},
        "spec": {
            "group": "example.com",
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }


def generated():
    """The CRDs have about the number and size of kube-prometheus'."""
    pod = json.loads((pathlib.Path(__file__).parent / "objects/pod.json").read_text())
    labels, spec = pod["metadata"]["labels"], pod["spec"]
    deployment = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}}
    return OperatorObjects(
        [crd("Worker", spec), *(crd(f"Stack{i}", {f"part{j}": spec for j in range(10)}) for i in range(9))],
        {"apiVersion": "example.com/v1", "kind": "Worker", "spec": spec},
        {"apiVersion": "apps/v1", "kind": "Deployment", "spec": deployment},
    )
