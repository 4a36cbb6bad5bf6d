#include <catch2/catch_test_macros.hpp>

#include "skiff/api/views/apps.hpp"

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
