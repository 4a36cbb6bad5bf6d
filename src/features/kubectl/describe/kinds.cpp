// kubectl describe for Deployments, ReplicaSets, Services, Ingresses, ConfigMaps and Secrets.
#include <fmt/format.h>

#include <algorithm>

#include "describe/description.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/common.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubectl {
namespace {

namespace appsv1 = api::appsv1;
namespace corev1 = api::corev1;

void describe_metadata(Description& out, api::ObjectView object) {
  describe_name(out, object);
  describe_labels_and_annotations(out, object);
}

const api::String& revision_of(api::ObjectView object) {
  return object.annotations()["deployment.kubernetes.io/revision"];
}

std::string replica_sets_text(const Objects<appsv1::ReplicaSet>& sets) {
  std::string out;
  for (const auto& set : sets) {
    out += fmt::format("{}{} ({}/{} replicas created)", out.empty() ? "" : ", ", set->name(),
                       set->status().replicas(), set->spec().replicas());
  }
  return out.empty() ? "<none>" : out;
}

// "10.42.0.2:8080,10.42.0.3:8080 + 2 more..." of the slices' port with this name.
std::string endpoint_text(const EndpointSlices& slices, const std::string& port_name) {
  constexpr std::size_t kMaxEndpoints = 3;
  if (slices.empty()) return "<none>";
  std::vector<std::string> found;
  for (const auto& slice : slices) {
    for (const auto port : slice->ports()) {
      if (port.name() != port_name) continue;
      for (const auto endpoint : slice->endpoints()) {
        if (endpoint.conditions().has_ready() && !endpoint.conditions().ready()) continue;
        for (const auto& address : endpoint.addresses()) {
          found.push_back(join_host_port(address, port.port()));
        }
      }
    }
  }
  std::string out = join(std::span(found).first(std::min(found.size(), kMaxEndpoints)), ",");
  if (found.size() > kMaxEndpoints)
    out += fmt::format(" + {} more...", found.size() - kMaxEndpoints);
  return out;
}

std::string joined(api::ListView<std::string> list) { return join(api::to_vector(list), ","); }

void describe_service_addresses(Description& out, corev1::Service service) {
  const auto spec = service.spec();
  if (spec.has_ip_family_policy()) out.field(0, "IP Family Policy", spec.ip_family_policy().str());
  out.field(0, "IP Families", spec.ip_families().empty() ? "<none>" : joined(spec.ip_families()));
  out.field(0, "IP", spec.cluster_ip());
  out.field(0, "IPs", spec.cluster_ips().empty() ? "<none>" : joined(spec.cluster_ips()));
  if (!spec.external_ips().empty()) out.field(0, "External IPs", joined(spec.external_ips()));
  out.field_if_set(0, "Desired LoadBalancer IP", spec.load_balancer_ip());
  if (!spec.external_name().empty()) out.field(0, "External Name", spec.external_name());
  std::string ingress;
  for (const auto entry : service.status().load_balancer().ingress()) {
    ingress += (ingress.empty() ? "" : ", ") + (entry.ip().empty() ? entry.hostname() : entry.ip());
    if (!entry.ip_mode().empty()) ingress += " (" + entry.ip_mode().str() + ")";
  }
  if (!ingress.empty()) out.field(0, "LoadBalancer Ingress", ingress);
}

// "web:80 (10.42.0.2:8080)"
std::string backend_text(api::networkingv1::IngressBackend backend,
                         const Objects<corev1::Service>& services, const EndpointSlices& slices) {
  if (!backend.has_service()) return backend.resource().kind() + "/" + backend.resource().name();
  const auto& name = backend.service().name();
  const auto backend_port = backend.service().port();
  const std::string text =
      name + ":" +
      (backend_port.name().empty() ? fmt::to_string(backend_port.number()) : backend_port.name());
  const auto service =
      std::ranges::find_if(services, [&](const auto& s) { return s->name() == name; });
  if (service == services.end()) return text + " (<error: services \"" + name + "\" not found>)";
  EndpointSlices service_slices;
  std::ranges::copy_if(slices, std::back_inserter(service_slices), [&](const auto& slice) {
    return slice->labels()["kubernetes.io/service-name"] == name;
  });
  for (const auto port : (*service)->spec().ports()) {
    const bool same = backend_port.name().empty() ? port.port() == backend_port.number()
                                                  : port.name() == backend_port.name();
    if (same) return text + " (" + endpoint_text(service_slices, port.name()) + ")";
  }
  return text + " ()";
}

}  // namespace

void describe_name(Description& out, api::ObjectView object) {
  out.field(0, "Name", object.name());
  out.field(0, "Namespace", object.ns());
}

void describe_labels_and_annotations(Description& out, api::ObjectView object) {
  out.labels(0, "Labels", object.labels());
  out.annotations(0, "Annotations", object.annotations());
}

void describe_controller(Description& out, api::ObjectView object) {
  const auto owner = api::controller_of(object);
  if (owner.is_set()) out.field(0, "Controlled By", owner.kind() + "/" + owner.name());
}

void describe_conditions(Description& out, api::ObjectView object) {
  const auto conditions = api::commonv1::Object(object.json()).status().conditions();
  if (conditions.empty()) return;
  out.line(0, "Conditions:");
  out.line(1, "Type\tStatus\tReason");
  out.line(1, "----\t------\t------");
  for (const auto c : conditions) {
    out.line(1, fmt::format("{} \t{}\t{}", c.type(), c.status(), c.reason()));
  }
}

void describe_pod_phases(Description& out, const Pods& pods) {
  const auto count = [&](const char* phase) {
    return std::ranges::count_if(pods,
                                 [&](const auto& pod) { return pod->status().phase() == phase; });
  };
  out.field(0, "Pods Status",
            fmt::format("{} Running / {} Waiting / {} Succeeded / {} Failed", count("Running"),
                        count("Pending"), count("Succeeded"), count("Failed")));
}

void describe_deployment(Description& out, appsv1::Deployment deployment,
                         const Objects<appsv1::ReplicaSet>& replica_sets) {
  const auto spec = deployment.spec();
  const auto status = deployment.status();
  describe_name(out, deployment);
  out.field(0, "CreationTimestamp", long_time(deployment.metadata().creation_timestamp()));
  describe_labels_and_annotations(out, deployment);
  out.field(0, "Selector", selector_text(spec.selector()));
  out.field(
      0, "Replicas",
      fmt::format("{} desired | {} updated | {} total | {} available | {} unavailable",
                  spec.has_replicas() ? spec.replicas() : 1, status.updated_replicas(),
                  status.replicas(), status.available_replicas(), status.unavailable_replicas()));
  out.field(0, "StrategyType", spec.strategy().type().str());
  out.field(0, "MinReadySeconds", fmt::to_string(spec.min_ready_seconds()));
  if (const auto rolling = spec.strategy().rolling_update(); rolling.is_set()) {
    out.field(0, "RollingUpdateStrategy",
              fmt::format("{} max unavailable, {} max surge", text_of(rolling.max_unavailable()),
                          text_of(rolling.max_surge())));
  }
  describe_template(out, spec.template_());
  describe_conditions(out, deployment);
  Objects<appsv1::ReplicaSet> old_sets;
  Objects<appsv1::ReplicaSet> new_sets;
  for (const auto& set : replica_sets) {
    (revision_of(*set) == revision_of(deployment) ? new_sets : old_sets).push_back(set);
  }
  out.field(0, "OldReplicaSets", replica_sets_text(old_sets));
  out.field(0, "NewReplicaSet", replica_sets_text(new_sets));
}

void describe_replica_set(Description& out, appsv1::ReplicaSet set, const Pods& pods) {
  describe_name(out, set);
  out.field(0, "Selector", selector_text(set.spec().selector()));
  describe_labels_and_annotations(out, set);
  describe_controller(out, set);
  out.field(0, "Replicas",
            fmt::format("{} current / {} desired", set.status().replicas(), set.spec().replicas()));
  describe_pod_phases(out, pods);
  describe_template(out, set.spec().template_());
  describe_conditions(out, set);
}

void describe_service(Description& out, corev1::Service service, const EndpointSlices& slices) {
  const auto spec = service.spec();
  describe_metadata(out, service);
  out.field(0, "Selector", joined_labels(spec.selector()));
  out.field(0, "Type", spec.type().str());
  describe_service_addresses(out, service);
  for (const auto port : spec.ports()) {
    const std::string name = port.name().empty() ? "<unset>" : port.name();
    const auto& protocol = port.protocol().str();
    out.field(0, "Port", fmt::format("{}\t{}/{}", name, port.port(), protocol));
    out.field(0, "TargetPort", text_of(port.target_port()) + "/" + protocol);
    if (port.node_port() != 0) {
      out.field(0, "NodePort", fmt::format("{}\t{}/{}", name, port.node_port(), protocol));
    }
    out.field(0, "Endpoints", endpoint_text(slices, port.name()));
  }
  out.field(0, "Session Affinity", spec.session_affinity().str());
  out.field_if_set(0, "External Traffic Policy", spec.external_traffic_policy().str());
  out.field_if_set(0, "Internal Traffic Policy", spec.internal_traffic_policy().str());
  if (spec.health_check_node_port() != 0) {
    out.field(0, "HealthCheck NodePort", fmt::to_string(spec.health_check_node_port()));
  }
  out.field_if_set(0, "LoadBalancer Source Ranges", joined(spec.load_balancer_source_ranges()));
}

void describe_ingress(Description& out, api::networkingv1::Ingress ingress,
                      const Objects<corev1::Service>& services, const EndpointSlices& slices) {
  const auto spec = ingress.spec();
  out.field(0, "Name", ingress.name());
  out.labels(0, "Labels", ingress.labels());
  out.field(0, "Namespace", ingress.ns());
  std::string addresses;
  for (const auto entry : ingress.status().load_balancer().ingress()) {
    addresses +=
        (addresses.empty() ? "" : ",") + (entry.ip().empty() ? entry.hostname() : entry.ip());
  }
  out.field(0, "Address", addresses);
  out.field(0, "Ingress Class",
            spec.has_ingress_class_name() ? spec.ingress_class_name() : "<none>");
  const std::string fallback = spec.has_default_backend()
                                   ? backend_text(spec.default_backend(), services, slices)
                                   : "<default>";
  out.field(0, "Default backend", fallback);
  if (!spec.tls().empty()) out.line(0, "TLS:");
  for (const auto tls : spec.tls()) {
    const auto& secret = tls.secret_name();
    out.line(1, (secret.empty() ? "SNI routes " : secret + " terminates ") + joined(tls.hosts()));
  }
  out.line(0, "Rules:");
  out.line(1, "Host\tPath\tBackends");
  out.line(1, "----\t----\t--------");
  for (const auto rule : spec.rules()) {
    out.line(1, (rule.host().empty() ? "*" : rule.host()) + "\t");
    for (const auto path : rule.http().paths()) {
      out.line(2, "\t" + path.path() + " \t" + backend_text(path.backend(), services, slices));
    }
  }
  if (spec.rules().empty()) out.line(1, "*\t*\t" + fallback);
  out.annotations(0, "Annotations", ingress.annotations());
}

void describe_config_map(Description& out, corev1::ConfigMap config_map) {
  describe_metadata(out, config_map);
  out.line(0, "\nData\n====");
  for (const auto& [name, value] : sorted_entries(config_map.data())) {
    out.line(0, name + ":\n----\n" + value + "\n");
  }
  out.line(0, "\nBinaryData\n====");
  for (const auto& [name, value] : sorted_entries(config_map.binary_data())) {
    out.line(0, fmt::format("{}: {} bytes", name, value.size() / 4 * 3));
  }
  out.line(0, "");
}

void describe_secret(Description& out, corev1::Secret secret) {
  describe_metadata(out, secret);
  out.line(0, "\nType:\t" + secret.type() + "\n\nData\n====");
  for (const auto& [name, text] : sorted_entries(secret.data())) {
    if (name == "token" && secret.type() == "kubernetes.io/service-account-token") {
      const auto token = base64_decode(text);  // scripts read it from here, as with kubectl
      out.field(0, name, token ? *token : std::string());
      continue;
    }
    const auto padding = static_cast<std::size_t>(std::count(text.begin(), text.end(), '='));
    out.field(0, name, fmt::format("{} bytes", text.size() / 4 * 3 - padding));
  }
}

}  // namespace skiff::kubectl
