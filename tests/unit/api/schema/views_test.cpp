#include <catch2/catch_test_macros.hpp>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/views/apps.hpp"

namespace views_test {

using namespace skiff::api;

namespace {

template <class T>
concept HasNodeName = requires(T view) {
  view.node_name();
};
template <class A, class B>
concept Comparable = requires(A a, B b) {
  a == b;
};

static_assert(HasNodeName<corev1::PodSpec> && !HasNodeName<corev1::Pod>);
static_assert(Comparable<corev1::RestartPolicy, corev1::RestartPolicy::Constant>);
static_assert(!Comparable<corev1::RestartPolicy, corev1::PullPolicy::Constant>);
static_assert(!Comparable<corev1::RestartPolicy, const char*>);
static_assert(!std::is_constructible_v<corev1::Pod, Value>, "a view of a temporary would dangle");

template <class T, class V>
concept SetsPriority = requires(Editor<T> editor, V value) {
  editor.set_priority(value);
};
static_assert(SetsPriority<corev1::PodSpec, int> && !SetsPriority<corev1::Pod, int>);
static_assert(!SetsPriority<corev1::PodSpec, bool> && !SetsPriority<corev1::PodSpec, std::string>);
static_assert(!SetsPriority<corev1::PodSpec, Value> && !FieldValue<const char*, bool>);
static_assert(FieldValue<corev1::PullPolicy::Constant, corev1::PullPolicy>);
static_assert(!FieldValue<corev1::RestartPolicy::Constant, corev1::PullPolicy>);
static_assert(!FieldValue<std::string, corev1::PullPolicy>);
static_assert(!FieldValue<corev1::Volume, corev1::VolumeMount>);

}  // namespace

TEST_CASE("views read fields by their types, and absent ones as zero values") {
  const Value document = parse_yaml(R"(
metadata: {namespace: shop, labels: {app: web}}
spec:
  replicas: 0
  template:
    spec: {hostIPC: true, restartPolicy: Always, containers: [{name: a, args: [p, q]}, {name: b}]}
)")
                             .value();
  const appsv1::Deployment deployment(document);
  CHECK(deployment.metadata().namespace_() == "shop");
  CHECK(deployment.metadata().labels()["app"] == "web");
  CHECK(deployment.spec().has_replicas());
  CHECK_FALSE(deployment.spec().has_revision_history_limit());
  const corev1::PodSpec spec = deployment.spec().template_().spec();
  CHECK(spec.host_ipc());
  CHECK((spec.restart_policy() == corev1::RestartPolicy::kAlways));
  CHECK(spec.containers()[0].args().contains("q"));
  CHECK_FALSE(spec.containers()[2].security_context().privileged());
  std::string names;
  for (const auto container : spec.containers()) names += container.name();
  CHECK(names == "ab");
}

TEST_CASE("editors write fields, and create a list or map only for its first element") {
  Value document;
  const auto spec = edit<corev1::Pod>(document).spec();
  spec.containers().add().set_name("a").set_args(std::vector<std::string>{"p"});
  spec.containers().add(spec.view().containers()[0]);
  for (const auto container : spec.containers().items()) {
    container.set_image_pull_policy(corev1::PullPolicy::kAlways);
  }
  spec.containers().items()[1].set_name("b").clear_args();
  CHECK(spec.init_containers().items().empty());
  spec.set_priority(7).set_host_ipc(false).node_selector().set("zone", "east");
  CHECK(to_json(document) == to_json(parse_yaml(R"(
spec:
  containers: [{name: a, args: [p], imagePullPolicy: Always}, {name: b, imagePullPolicy: Always}]
  priority: 7
  hostIPC: false
  nodeSelector: {zone: east}
)")
                                         .value()));
}

}  // namespace views_test
