// kubectl expose.

#include "generate.hpp"
#include "skiff/api/editors/apps.hpp"
#include "skiff/api/editors/core.hpp"
#include "verbs.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

namespace corev1 = api::corev1;
using api::Document;
using api::Value;
using StringMap = api::MapView<std::string>;
using api::omit_empty;

// The ports and protocols that a Service for `object` has by default.
std::vector<std::pair<std::int64_t, std::string>> ports_of(const Value& object) {
  std::vector<std::pair<std::int64_t, std::string>> out;
  const auto add = [&](std::int64_t port, corev1::Protocol protocol) {
    out.emplace_back(port, protocol.empty() ? "TCP" : protocol.str());
  };
  for (const auto port : corev1::Service(object).spec().ports()) add(port.port(), port.protocol());
  const corev1::Pod pod(object);
  const auto spec =
      pod.kind() == "Pod" ? pod.spec() : api::appsv1::Deployment(object).spec().template_().spec();
  for (const auto container : spec.containers()) {
    for (const auto port : container.ports()) add(port.container_port(), port.protocol());
  }
  return out;
}

Result<Value> pod_labels_of(const Value& object) {
  if (corev1::Pod(object).kind() == "Pod") return corev1::Pod(object).labels().json();
  if (!api::appsv1::Deployment(object).spec().selector().match_expressions().empty()) {
    return bad_request("a Service cannot select by matchExpressions; pass --selector");
  }
  return selector_labels(object).json();
}

Result<Value> service_for(const Target& target, const Options& o) {
  constexpr std::size_t kMaxNameLength = 63;
  const Value& object = target.object->root();
  const api::metav1::PartialObjectMetadata exposed(object);
  if (target.resource->type == nullptr ||
      !lists_verb("Deployment Pod ReplicaSet ReplicationController Service", exposed.kind())) {
    return bad_request("cannot expose a " + exposed.kind());
  }
  Value selector = o.service_selector;
  if (selector.empty()) {
    SKIFF_TRY(selector, pod_labels_of(object));
  }
  if (selector.empty()) {
    return bad_request("couldn't retrieve selectors via --selector flag or introspection: the " +
                       exposed.kind() + " has no labels and cannot be exposed");
  }
  const Value labels = o.labels.empty() ? exposed.labels().json() : o.labels;
  auto ports = ports_of(object);
  if (o.port > 0) {
    std::erase_if(ports, [&](const auto& port) { return port.first != o.port; });
    if (ports.empty() || !o.protocol.empty()) ports = {{o.port, "TCP"}};
  }
  if (ports.empty() && o.cluster_ip != "None") {
    return bad_request("couldn't find port via --port flag or introspection");
  }
  Document<corev1::Service> service;
  if (!labels.empty()) service.edit().metadata().set_labels(StringMap(labels));
  service.edit().metadata().set_name(o.name.empty() ? target.ref.name.substr(0, kMaxNameLength)
                                                    : o.name);
  const auto spec = service.edit().spec().set_cluster_ip(omit_empty(o.cluster_ip));
  for (const auto& [number, protocol] : ports) {
    const auto port = spec.ports().add();
    if (ports.size() > 1) port.set_name(fmt::format("port-{}", spec.view().ports().size()));
    port.set_port(number);
    port.set_protocol(corev1::Protocol::Constant{o.protocol.empty() ? protocol : o.protocol});
    port.set_target_port(o.target_port.is_null() ? Value(number) : o.target_port);
  }
  spec.set_selector(StringMap(selector));
  if (const std::string& affinity = o.session_affinity; !affinity.empty()) {
    spec.set_session_affinity(corev1::ServiceAffinity::Constant{affinity});
  }
  if (!o.type.empty()) spec.set_type(corev1::ServiceType::Constant{o.type});
  service.edit().status().load_balancer();  // upstream prints it empty
  return service.json();
}

}  // namespace

Task<Result<int>> run_expose(Session* s) {
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, s->request.arguments));
  for (const Target& target : targets) {
    const Result<Value> service = service_for(target, s->request.options);
    if (s->check(service)) s->check(co_await create_and_print(s, *service, "exposed"));
  }
  co_return 0;
}

}  // namespace skiff::kubectl
