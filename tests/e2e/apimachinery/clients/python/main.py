"""Exercises the official Python client."""
import queue
import sys
import threading
import time

from kubernetes import client, config, dynamic, watch
from kubernetes.client.exceptions import ApiException
from kubernetes.informer import SharedInformer
from kubernetes.leaderelection import electionconfig, leaderelection
from kubernetes.leaderelection.resourcelock.configmaplock import ConfigMapLock

config.load_kube_config(sys.argv[1])
core = client.CoreV1Api()
NAMESPACE = "python"


def code_of(call, *args, **more):
    try:
        call(*args, **more)
    except ApiException as problem:
        return problem.status
    return 200


def config_map(name, **data):
    return client.V1ConfigMap(metadata=client.V1ObjectMeta(name=name, labels={"app": "python"}), data=data)


def objects():
    core.create_namespace(client.V1Namespace(metadata=client.V1ObjectMeta(name=NAMESPACE)))
    created = core.create_namespaced_config_map(NAMESPACE, config_map("one", a="1"))
    assert created.metadata.uid and created.metadata.creation_timestamp.year > 2000, created
    created.data = {"a": "2"}
    changed = core.replace_namespaced_config_map("one", NAMESPACE, created)
    assert changed.data == {"a": "2"}, changed
    assert code_of(core.replace_namespaced_config_map, "one", NAMESPACE, created) == 409
    names = [o.metadata.name for o in core.list_namespaced_config_map(NAMESPACE, label_selector="app=python").items]
    assert names == ["one"], names
    assert code_of(core.read_namespaced_config_map, "two", NAMESPACE) == 404


def patches():
    call = core.patch_namespaced_config_map
    call(
        "one",
        NAMESPACE,
        [{"op": "add", "path": "/data/json", "value": "1"}],
        _content_type="application/json-patch+json",
    )
    call("one", NAMESPACE, {"data": {"merge": "1", "a": None}}, _content_type="application/merge-patch+json")
    call("one", NAMESPACE, {"data": {"strategic": "1"}}, _content_type="application/strategic-merge-patch+json")
    desired = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "one"}, "data": {"apply": "1"}}
    done = call("one", NAMESPACE, desired, field_manager="python", _content_type="application/apply-patch+yaml")
    assert done.data == {"json": "1", "merge": "1", "strategic": "1", "apply": "1"}, done.data
    assert any(m.manager == "python" and m.operation == "Apply" for m in done.metadata.managed_fields), done.metadata


def untyped():
    maps = dynamic.DynamicClient(client.ApiClient()).resources.get(api_version="v1", kind="ConfigMap")
    desired = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "two", "namespace": NAMESPACE},
        "data": {"a": "1"},
    }
    assert maps.server_side_apply(desired, field_manager="python").data.a == "1"
    assert code_of(maps.server_side_apply, {**desired, "data": {"a": "2"}}, field_manager="other") == 409
    maps.delete(name="two", namespace=NAMESPACE)


def watching():
    since = core.list_namespaced_config_map(NAMESPACE).metadata.resource_version
    core.create_namespaced_config_map(NAMESPACE, config_map("seen"))
    core.delete_namespaced_config_map("seen", NAMESPACE)
    seen = []
    for event in watch.Watch().stream(
        core.list_namespaced_config_map,
        NAMESPACE,
        label_selector="app=python",
        resource_version=since,
        timeout_seconds=20,
    ):
        seen.append((event["type"], event["object"].metadata.name))
        if len(seen) == 2:
            break
    assert seen == [("ADDED", "seen"), ("DELETED", "seen")], seen


def informer():
    events = queue.Queue()
    follower = SharedInformer(core.list_namespaced_config_map, namespace=NAMESPACE, label_selector="app=python")
    for kind in ("ADDED", "DELETED"):
        follower.add_event_handler(kind, lambda o, kind=kind: events.put((kind, o.metadata.name)))
    follower.start()
    assert events.get(timeout=20) == ("ADDED", "one")
    core.create_namespaced_config_map(NAMESPACE, config_map("more"))
    assert events.get(timeout=20) == ("ADDED", "more")
    assert sorted(follower.cache.list_keys()) == ["python/more", "python/one"], follower.cache.list_keys()
    core.delete_namespaced_config_map("more", NAMESPACE)
    assert events.get(timeout=20) == ("DELETED", "more")


def leaders():
    leading = queue.Queue()

    def candidate(name):
        desired = electionconfig.Config(
            ConfigMapLock("leader", NAMESPACE, name),
            lease_duration=90,
            renew_deadline=60,
            retry_period=1,
            onstarted_leading=lambda: leading.put(name),
            onstopped_leading=lambda: None,
        )
        threading.Thread(target=leaderelection.LeaderElection(desired).run, daemon=True).start()

    candidate("first")
    assert leading.get(timeout=20) == "first"
    candidate("second")
    time.sleep(2)
    assert leading.empty(), "two lead"


for step in (objects, patches, untyped, watching, informer, leaders):
    step()
    print("ok", step.__name__, flush=True)
