// kubectl describe for Deployments, ReplicaSets, Services, Ingresses, ConfigMaps and Secrets.
#include <fmt/format.h>

#include <algorithm>

#include "describe/description.hpp"
#include "skiff/api/object.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/views/networking.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

void head(Description& out, const Value& object) {
  describe_name(out, object);
  describe_labels(out, object);
}

const std::string& revision_of(const Value& object) {
  return object["metadata"]["annotations"]["deployment.kubernetes.io/revision"].as_string();
}

std::string replica_text(const std::vector<const Value*>& sets) {
  std::string out;
  for (const Value* set : sets) {
    out += fmt::format("{}{} ({}/{} replicas created)", out.empty() ? "" : ", ",
                       (*set)["metadata"]["name"].as_string(),
                       (*set)["status"]["replicas"].as_int(), (*set)["spec"]["replicas"].as_int());
  }
  return out.empty() ? "<none>" : out;
}

// "10.42.0.2:8080,10.42.0.3:8080 + 2 more..." of the slices' port with this name.
std::string endpoint_text(const std::vector<Value>& slices, const std::string& port_name) {
  constexpr std::size_t kShown = 3;
  if (slices.empty()) return "<none>";
  std::vector<std::string> found;
  for (const Value& slice : slices) {
    for (const Value& port : slice["ports"].items()) {
      if (port["name"].as_string() != port_name) continue;
      for (const Value& endpoint : slice["endpoints"].items()) {
        if (!endpoint["conditions"]["ready"].as_bool(true)) continue;
        for (const Value& address : endpoint["addresses"].items()) {
          const bool v6 = slice["addressType"].as_string() == "IPv6";
          const std::string host = v6 ? "[" + address.as_string() + "]" : address.as_string();
          found.push_back(fmt::format("{}:{}", host, port["port"].as_int()));
        }
      }
    }
  }
  std::string out;
  for (std::size_t i = 0; i < std::min(found.size(), kShown); ++i) {
    out += (i > 0 ? "," : "") + found[i];
  }
  if (found.size() > kShown) out += fmt::format(" + {} more...", found.size() - kShown);
  return out;
}

std::string joined(const Value& list) {
  std::string out;
  for (const Value& item : list.items()) out += (out.empty() ? "" : ",") + item.as_string();
  return out;
}

void service_addresses(Description& out, const Value& object) {
  const Value& spec = object["spec"];
  if (spec.has("ipFamilyPolicy")) {
    out.field(0, "IP Family Policy", spec["ipFamilyPolicy"].as_string());
  }
  out.field(0, "IP Families", spec["ipFamilies"].empty() ? "<none>" : joined(spec["ipFamilies"]));
  out.field(0, "IP", spec["clusterIP"].as_string());
  out.field(0, "IPs", spec["clusterIPs"].empty() ? "<none>" : joined(spec["clusterIPs"]));
  if (!spec["externalIPs"].empty()) out.field(0, "External IPs", joined(spec["externalIPs"]));
  if (spec.has("loadBalancerIP")) {
    out.field(0, "Desired LoadBalancer IP", spec["loadBalancerIP"].as_string());
  }
  if (const std::string& name = spec["externalName"].as_string(); !name.empty()) {
    out.field(0, "External Name", name);
  }
  std::string ingress;
  for (const Value& i : object["status"]["loadBalancer"]["ingress"].items()) {
    const std::string& ip = i["ip"].as_string();
    const std::string& mode = i["ipMode"].as_string();
    ingress += (ingress.empty() ? "" : ", ") + (ip.empty() ? i["hostname"].as_string() : ip);
    if (!mode.empty()) ingress += " (" + mode + ")";
  }
  if (!ingress.empty()) out.field(0, "LoadBalancer Ingress", ingress);
}

// "web:80 (10.42.0.2:8080)"
std::string backend_text(api::networkingv1::IngressBackend backend,
                         const std::vector<Value>& services, const std::vector<Value>& slices) {
  if (!backend.has_service()) return backend.resource().kind() + "/" + backend.resource().name();
  const std::string& name = backend.service().name();
  const auto wanted = backend.service().port();
  const std::string text =
      name + ":" + (wanted.name().empty() ? std::to_string(wanted.number()) : wanted.name());
  const auto service = std::ranges::find_if(
      services, [&](const Value& s) { return api::corev1::Service(s).metadata().name() == name; });
  if (service == services.end()) return text + " (<error: services \"" + name + "\" not found>)";
  std::vector<Value> own;
  std::ranges::copy_if(slices, std::back_inserter(own), [&](const Value& slice) {
    return slice["metadata"]["labels"]["kubernetes.io/service-name"].as_string() == name;
  });
  for (const auto port : api::corev1::Service(*service).spec().ports()) {
    const bool same =
        wanted.name().empty() ? port.port() == wanted.number() : port.name() == wanted.name();
    if (same) return text + " (" + endpoint_text(own, port.name()) + ")";
  }
  return text + " ()";
}

}  // namespace

void describe_name(Description& out, const Value& object) {
  out.field(0, "Name", object["metadata"]["name"].as_string());
  out.field(0, "Namespace", object["metadata"]["namespace"].as_string());
}

void describe_labels(Description& out, const Value& object) {
  out.labels(0, "Labels", object["metadata"]["labels"]);
  out.annotations(0, "Annotations", object["metadata"]["annotations"]);
}

void describe_controller(Description& out, const Value& object) {
  const Value* owner = api::controller_of(object);
  if (owner == nullptr) return;
  out.field(0, "Controlled By", (*owner)["kind"].as_string() + "/" + (*owner)["name"].as_string());
}

void describe_conditions(Description& out, const Value& status) {
  if (status["conditions"].empty()) return;
  out.line(0, "Conditions:");
  out.line(1, "Type\tStatus\tReason");
  out.line(1, "----\t------\t------");
  for (const Value& c : status["conditions"].items()) {
    out.line(1, fmt::format("{} \t{}\t{}", c["type"].as_string(), c["status"].as_string(),
                            c["reason"].as_string()));
  }
}

void describe_pod_phases(Description& out, const std::vector<Value>& pods) {
  const auto in = [&](const char* phase) {
    return std::count_if(pods.begin(), pods.end(), [&](const Value& pod) {
      return pod["status"]["phase"].as_string() == phase;
    });
  };
  out.field(0, "Pods Status",
            fmt::format("{} Running / {} Waiting / {} Succeeded / {} Failed", in("Running"),
                        in("Pending"), in("Succeeded"), in("Failed")));
}

void describe_deployment(Description& out, const Value& object,
                         const std::vector<Value>& replica_sets) {
  const Value& metadata = object["metadata"];
  const Value& spec = object["spec"];
  const Value& status = object["status"];
  out.field(0, "Name", metadata["name"].as_string());
  out.field(0, "Namespace", metadata["namespace"].as_string());
  out.field(0, "CreationTimestamp", long_time(metadata["creationTimestamp"]));
  out.labels(0, "Labels", metadata["labels"]);
  out.annotations(0, "Annotations", metadata["annotations"]);
  out.field(0, "Selector", selector_text(spec["selector"]));
  out.field(0, "Replicas",
            fmt::format("{} desired | {} updated | {} total | {} available | {} unavailable",
                        spec["replicas"].as_int(1), status["updatedReplicas"].as_int(),
                        status["replicas"].as_int(), status["availableReplicas"].as_int(),
                        status["unavailableReplicas"].as_int()));
  out.field(0, "StrategyType", spec["strategy"]["type"].as_string());
  out.field(0, "MinReadySeconds", std::to_string(spec["minReadySeconds"].as_int()));
  if (const Value& rolling = spec["strategy"]["rollingUpdate"]; rolling.is_object()) {
    out.field(0, "RollingUpdateStrategy",
              fmt::format("{} max unavailable, {} max surge", text_of(rolling["maxUnavailable"]),
                          text_of(rolling["maxSurge"])));
  }
  describe_template(out, spec["template"]);
  describe_conditions(out, status);
  std::vector<const Value*> old;
  std::vector<const Value*> current;
  for (const Value& set : replica_sets) {
    const bool is_new = revision_of(set) == revision_of(object);
    if (is_new) current.push_back(&set);
    if (!is_new) old.push_back(&set);
  }
  out.field(0, "OldReplicaSets", replica_text(old));
  out.field(0, "NewReplicaSet", replica_text(current));
}

void describe_replica_set(Description& out, const Value& object, const std::vector<Value>& pods) {
  describe_name(out, object);
  out.field(0, "Selector", selector_text(object["spec"]["selector"]));
  describe_labels(out, object);
  describe_controller(out, object);
  out.field(0, "Replicas",
            fmt::format("{} current / {} desired", object["status"]["replicas"].as_int(),
                        object["spec"]["replicas"].as_int()));
  describe_pod_phases(out, pods);
  describe_template(out, object["spec"]["template"]);
  describe_conditions(out, object["status"]);
}

void describe_service(Description& out, const Value& object, const std::vector<Value>& slices) {
  const Value& spec = object["spec"];
  head(out, object);
  out.field(0, "Selector", joined_labels(spec["selector"]));
  out.field(0, "Type", spec["type"].as_string());
  service_addresses(out, object);
  for (const Value& port : spec["ports"].items()) {
    const std::string& name = port["name"].as_string();
    const std::string shown = name.empty() ? "<unset>" : name;
    const std::string& protocol = port["protocol"].as_string();
    out.field(0, "Port", fmt::format("{}\t{}/{}", shown, port["port"].as_int(), protocol));
    out.field(0, "TargetPort", text_of(port["targetPort"]) + "/" + protocol);
    if (port["nodePort"].as_int() != 0) {
      out.field(0, "NodePort",
                fmt::format("{}\t{}/{}", shown, port["nodePort"].as_int(), protocol));
    }
    out.field(0, "Endpoints", endpoint_text(slices, name));
  }
  out.field(0, "Session Affinity", spec["sessionAffinity"].as_string());
  if (spec.has("externalTrafficPolicy")) {
    out.field(0, "External Traffic Policy", spec["externalTrafficPolicy"].as_string());
  }
  if (spec.has("internalTrafficPolicy")) {
    out.field(0, "Internal Traffic Policy", spec["internalTrafficPolicy"].as_string());
  }
  if (spec["healthCheckNodePort"].as_int() != 0) {
    out.field(0, "HealthCheck NodePort", text_of(spec["healthCheckNodePort"]));
  }
  if (!spec["loadBalancerSourceRanges"].empty()) {
    out.field(0, "LoadBalancer Source Ranges", joined(spec["loadBalancerSourceRanges"]));
  }
}

void describe_ingress(Description& out, const Value& object, const std::vector<Value>& services,
                      const std::vector<Value>& slices) {
  const api::networkingv1::Ingress ingress(object);
  const auto spec = ingress.spec();
  out.field(0, "Name", ingress.metadata().name());
  out.labels(0, "Labels", object["metadata"]["labels"]);
  out.field(0, "Namespace", ingress.metadata().namespace_());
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
    const std::string& secret = tls.secret_name();
    out.line(1, (secret.empty() ? "SNI routes " : secret + " terminates ") +
                    joined(tls.json()["hosts"]));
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
  out.annotations(0, "Annotations", object["metadata"]["annotations"]);
}

void describe_config_map(Description& out, const Value& object) {
  head(out, object);
  out.line(0, "\nData\n====");
  for (const auto& [name, value] : sorted_members(object["data"])) {
    out.line(0, name + ":\n----\n" + value->as_string() + "\n");
  }
  out.line(0, "\nBinaryData\n====");
  for (const auto& [name, value] : sorted_members(object["binaryData"])) {
    out.line(0, fmt::format("{}: {} bytes", name, value->as_string().size() / 4 * 3));
  }
  out.line(0, "");
}

void describe_secret(Description& out, const Value& object) {
  head(out, object);
  out.line(0, "\nType:\t" + object["type"].as_string() + "\n\nData\n====");
  for (const auto& [name, value] : sorted_members(object["data"])) {
    const std::string& text = value->as_string();
    const auto padding = static_cast<std::size_t>(std::count(text.begin(), text.end(), '='));
    out.field(0, name, fmt::format("{} bytes", text.size() / 4 * 3 - padding));
  }
}

}  // namespace skiff::kubectl
