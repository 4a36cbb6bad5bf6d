"""Rules, warnings and messages that only some versions of Kubernetes have, and that no switchable feature gate selects.

With --upstream DIR, the same expectations are checked against that kube-apiserver, in its own version.
"""
import json

import pytest

import upstream
from common import run, wait_for
from extensions import DEFINITIONS, crd, crd_version, establish, object_schema
from nodes import API_ONLY, Server

CORE, APPS, BATCH = (prefix + "/namespaces/default/" for prefix in ("/api/v1", "/apis/apps/v1", "/apis/batch/v1"))
FLOW_CONTROL = "/apis/flowcontrol.apiserver.k8s.io/"
BOX = {"name": "c", "image": "i"}
LABELS = {"a": "b"}
RULES = {}  # a function that tells whether the server has the rule -> the minor versions that have it


def since(minor):
    return lambda probe: RULES.setdefault(probe, range(minor, 100)) and probe


def until(minor):
    return lambda probe: RULES.setdefault(probe, range(minor + 1)) and probe


def post(api, path, name="x", **fields):
    return api.request("POST", path, {"metadata": {"name": name}, **fields})


def attempt(api, path, **fields):
    return post(api, path + "?dryRun=All", **fields)


def create(api, path, name, **fields):
    response = post(api, path, name, **fields)
    assert response.status == 201, response.text
    return f"{path}/{name}"


def refuses(response, words):
    assert response.status in (200, 201) or words in response.body["message"], response.text
    return response.status >= 400


def warns(response, words):
    assert response.status < 300, response.text
    return any(words in warning for warning in response.warnings)


def attempt_pod(api, container=None, **spec):
    return attempt(api, CORE + "pods", spec={"containers": [{**BOX, **(container or {})}], **spec})


def stateful_set(container=BOX, **spec):
    template = {"metadata": {"labels": LABELS}, "spec": {"containers": [container]}}
    return {"selector": {"matchLabels": LABELS}, "template": template, **spec}


def attempt_set(api, **spec):
    return attempt(api, APPS + "statefulsets", spec=stateful_set(**spec))


def attempt_schema(api, **schema):
    definition = crd("Probe", crd_version(object_schema(a=schema)))
    return api.request("POST", DEFINITIONS + "?dryRun=All", definition)


def refuses_rule(api, rule):
    schema = {"type": "string", "maxLength": 9, "x-kubernetes-validations": [{"rule": rule}]}
    return refuses(attempt_schema(api, **schema), "undeclared reference")


def view_role_allows(api, group, resource):
    rules = api.expect(200, "GET", "/apis/rbac.authorization.k8s.io/v1/clusterroles/system:aggregate-to-view")["rules"]
    return any(group in rule["apiGroups"] and resource in rule["resources"] for rule in rules)


@since(33)
def pods_have_a_generation(api):
    return "generation" in attempt_pod(api).body["metadata"]


@until(33)
def templates_have_a_null_creation_time(api):
    return "creationTimestamp" in attempt_set(api).body["spec"]["template"]["metadata"]


@until(33)
def apparmor_profiles_become_annotations(api):
    pod = attempt_pod(api, securityContext={"appArmorProfile": {"type": "Localhost", "localhostProfile": "p"}}).body
    return pod["metadata"].get("annotations") == {"container.apparmor.security.beta.kubernetes.io/c": "localhost/p"}


SPREAD = {"maxSkew": 1, "topologyKey": "k", "whenUnsatisfiable": "DoNotSchedule", "matchLabelKeys": ["a"]}


@since(34)
def spread_keys_are_added_to_the_selector(api):
    spec = {"containers": [BOX], "topologySpreadConstraints": [{**SPREAD, "labelSelector": {}}]}
    pod = attempt(api, CORE + "pods", metadata={"name": "x", "labels": LABELS}, spec=spec).body
    return bool(pod["spec"]["topologySpreadConstraints"][0]["labelSelector"])


@until(33)
def a_spread_key_may_not_be_selected(api):
    constraint = {**SPREAD, "labelSelector": {"matchLabels": LABELS}}
    return refuses(attempt_pod(api, topologySpreadConstraints=[constraint]), "exists in both")


@since(33)
def required_node_labels_are_checked(api):
    terms = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "k", "operator": "In", "values": ["a b"]}]}]}
    affinity = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
    return refuses(attempt_pod(api, affinity=affinity), "values[0]")


@since(34)
def block_devices_need_host_users(api):
    volumes, devices = [{"name": "v", "persistentVolumeClaim": {"claimName": "c"}}], [{"name": "v", "devicePath": "/d"}]
    return refuses(attempt_pod(api, {"volumeDevices": devices}, hostUsers=False, volumes=volumes), "hostUsers")


@until(33)
def only_sidecars_have_a_restart_policy(api):
    regular = refuses(attempt_pod(api, {"restartPolicy": "Never"}), "may not be set for non-init containers")
    init = [{**BOX, "name": "i", "restartPolicy": "Never"}]
    assert refuses(attempt_pod(api, initContainers=init), "Unsupported value") == regular
    return regular


@since(32)
def the_qos_class_is_immutable(api):
    path = create(api, CORE + "pods", "qos", spec={"containers": [BOX]})
    return refuses(api.request("PATCH", path + "/status", {"status": {"qosClass": "Burstable"}}), "immutable")


def resize(api, name, memory, **spec):
    def containers(limit):
        return [{**BOX, "resources": {"requests": {"memory": "1Mi"}, "limits": {"memory": limit}}}]

    path = create(api, CORE + "pods", name, spec={"containers": containers("8Mi"), **spec})
    return api.request("PATCH", path + "/resize", {"spec": {"containers": containers(memory)}})


@since(33)
def pods_can_be_resized(api):
    return resize(api, "larger", "9Mi").status == 200


@since(34)
def a_memory_limit_can_be_lowered(api):
    return resize(api, "smaller", "7Mi").status == 200


@since(36)
def a_resize_needs_the_node(api):
    return resize(api, "homeless", "9Mi", nodeName="missing").status == 403


@since(34)
def stateful_sets_check_their_pods(api):
    return refuses(attempt_set(api, container={"name": "Not valid"}), "spec.template.spec.containers[0]")


@since(34)
def stateful_sets_check_their_claims(api):
    return refuses(attempt_set(api, volumeClaimTemplates=[{"metadata": {"name": "a"}}]), "accessModes")


@since(33)
def stateful_sets_check_their_service(api):
    return refuses(attempt_set(api, serviceName="a.b"), "serviceName")


@until(32)
def the_history_limit_is_immutable(api):
    path = create(api, APPS + "statefulsets", "history", spec=stateful_set())
    response = api.request("PATCH", path, {"spec": {"revisionHistoryLimit": 3}})
    return refuses(response, "'updateStrategy', 'persistentVolumeClaimRetentionPolicy'")


@since(31)
def a_daemon_sets_generation_is_a_number(api):
    metadata = {"name": "x", "annotations": {"deprecated.daemonset.template.generation": "one"}}
    return attempt(api, APPS + "daemonsets", metadata=metadata, spec=stateful_set()).status == 400


@since(32)
def a_complete_job_needs_its_times(api):
    template = {"spec": {"restartPolicy": "Never", "containers": [BOX]}}
    path = create(api, BATCH + "jobs", "done", spec={"template": template})
    status = {"conditions": [{"type": "Complete", "status": "True"}]}
    return refuses(api.request("PATCH", path + "/status", {"status": status}), "completionTime")


@since(34)
def autoscalers_need_an_api_group(api):
    spec = {"scaleTargetRef": {"kind": "Deployment", "name": "d"}, "maxReplicas": 2}
    return refuses(attempt(api, "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers", spec=spec), "group")


@until(32)
def load_balancers_may_not_have_the_kubelets_port(api):
    spec = {"type": "LoadBalancer", "ports": [{"port": 10250}]}
    return refuses(attempt(api, CORE + "services", spec=spec), "used by kubelet")


@until(32)
def quotas_cannot_select_attribute_classes(api):
    return refuses(attempt(api, CORE + "resourcequotas", spec={"scopes": ["VolumeAttributesClass"]}), "unsupported")


@until(31)
def cel_lacks_formats(api):
    return refuses_rule(api, "!format.dns1123Label().validate(self).hasValue()")


@until(32)
def cel_lacks_macros_with_two_variables(api):
    return refuses_rule(api, "[1].all(i, v, i < v)")


@until(33)
def cel_lacks_versions(api):
    return refuses_rule(api, "isSemver(self)")


def attempt_bag(api, **fields):
    return attempt(
        api, "/apis/example.com/v1/namespaces/default/bags", apiVersion="example.com/v1", kind="Bag", **fields
    )


@until(31)
def long_custom_values_have_the_old_message(api):
    return attempt_bag(api, text="long").body["message"].endswith("Too long: may not be longer than 3")


@until(31)
def long_values_have_the_old_message(api):
    response = attempt(api, CORE + "configmaps", metadata={"name": "x", "annotations": {"a": "a" * 2**18}})
    return response.body["message"].endswith("Too long: must have at most 262144 bytes")


@until(33)
def duplicates_are_quoted_as_in_go(api):
    response = attempt_bag(api, items=[{"name": "a"}] * 2)
    return response.body["message"].endswith('Duplicate value: map[string]interface {}{"name":"a"}')


@since(33)
def endpoints_are_deprecated(api):
    return warns(api.request("GET", CORE + "endpoints"), "deprecated")


@since(34)
def unknown_formats_get_a_warning(api):
    return warns(attempt_schema(api, type="string", format="bogus"), "unrecognized format")


@since(34)
def headless_services_get_warnings(api):
    return warns(attempt(api, CORE + "services", spec={"clusterIP": "None", "loadBalancerIP": "192.0.2.1"}), "headless")


@since(33)
def addresses_in_pods_get_warnings(api):
    return warns(attempt_pod(api, dnsConfig={"nameservers": ["2001:DB8::1"]}), "2001:db8::1")


@since(33)
def repeated_port_names_get_a_warning(api):
    containers = [{**BOX, "name": f"c{port}", "ports": [{"name": "p", "containerPort": port}]} for port in (1, 2)]
    return warns(attempt_pod(api, containers=containers), "duplicate port name")


@since(32)
def overlapping_files_get_a_warning(api):
    items = [{"key": "a", "path": "a"}, {"key": "b", "path": "a/b"}]
    return warns(attempt_pod(api, volumes=[{"name": "v", "configMap": {"name": "c", "items": items}}]), "overlapping")


@since(33)
def a_negative_history_limit_gets_a_warning(api):
    return warns(attempt_set(api, revisionHistoryLimit=-1), "negative")


@since(32)
def mountable_secrets_are_deprecated(api):
    metadata = {"name": "x", "annotations": {"kubernetes.io/enforce-mountable-secrets": "true"}}
    return warns(attempt(api, CORE + "serviceaccounts", metadata=metadata), "deprecated")


@since(34)
def viewers_see_resource_claims(api):
    return view_role_allows(api, "resource.k8s.io", "resourceclaims")


@since(35)
def viewers_see_both_groups_of_events(api):
    return view_role_allows(api, "events.k8s.io", "events")


@since(33)
def the_version_tells_what_is_emulated(api):
    return "emulationMinor" in api.expect(200, "GET", "/version")


@until(31)
def flow_control_has_a_beta_version(api):
    return "v1beta3" in api.text("/apis") and api.request("GET", FLOW_CONTROL + "v1beta3").status == 200


@pytest.fixture
def api(pytestconfig, minor):
    programs, admission = pytestconfig.option.upstream, "--disable-admission-plugins=ServiceAccount"
    if not programs:
        return Server(*API_ONLY, "--datastore=memory", admission, f"--emulated-version=1.{minor}").start().api
    if f" v1.{minor}." not in run(programs / "kube-apiserver", "--version").stdout:
        pytest.skip("kube-apiserver has another version")
    return upstream.start(programs, admission)


@pytest.mark.isolated
@pytest.mark.parametrize("minor", [31, *(pytest.param(minor, marks=pytest.mark.full) for minor in range(32, 36)), 36])
def test_a_version_has_its_rules_and_no_others(api, minor):
    keyed = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}
    items = {"type": "array", "items": {**object_schema(name={"type": "string"}), "required": ["name"]}, **keyed}
    establish(api, crd("Bag", crd_version(object_schema(text={"type": "string", "maxLength": 3}, items=items))))
    wait_for("the kind", lambda: attempt_bag(api).status == 201)
    assert not [probe.__name__ for probe, minors in RULES.items() if probe(api) != (minor in minors)]


@pytest.mark.isolated
@pytest.mark.parametrize("minor", [31])
def test_priority_levels_are_the_same_in_v1beta3(api, minor):
    beta, stable = (FLOW_CONTROL + version + "/prioritylevelconfigurations" for version in ("v1beta3", "v1"))
    spec = {"type": "Limited", "limited": {"nominalConcurrencyShares": 0, "limitResponse": {"type": "Reject"}}}

    def shares(path):
        return api.expect(200, "GET", path)["spec"]["limited"]["nominalConcurrencyShares"]

    assert warns(post(api, beta, "default", spec=spec), "unavailable in v1.32+")
    assert shares(stable + "/default") == 30
    create(api, stable, "zero", spec=spec)
    level = api.expect(200, "GET", beta + "/zero")
    assert level["apiVersion"].endswith("v1beta3") and "preserve-zero" in json.dumps(level["metadata"]["annotations"])
    api.expect(200, "PATCH", beta + "/zero", {"metadata": {"labels": LABELS}})
    assert shares(stable + "/zero") == 0 and "annotations" not in api.expect(200, "GET", stable + "/zero")["metadata"]
    assert refuses(post(api, FLOW_CONTROL + "v1beta3/flowschemas", spec={}), "priorityLevelConfiguration")


def test_a_plugin_of_a_later_version_cannot_be_enabled():
    flags = "--emulated-version=1.35", "--enable-admission-plugins=PodResizeValidator"
    assert "Kubernetes 1.35 has no admission plugin PodResizeValidator" in Server(*API_ONLY).refused(*flags)
