// The Service strategy: IP families, cluster IPs and node ports (KEP-563, dual-stack).
#include "core/errors.hpp"
#include "skiff/api/editors/core.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::services {
namespace {

using api::corev1::IPFamilyPolicy;
using api::corev1::Service;
using api::corev1::ServiceType;
using Spec = api::corev1::ServiceSpec;
using SpecEditor = api::Editor<Spec>;
using Strings = api::ListView<std::string>;

constexpr std::string_view kNone = "None";
constexpr const char* kPolicy = "spec.ipFamilyPolicy";

bool is_external_name(Spec spec) { return spec.type() == ServiceType::kExternalName; }
bool is_headless(Spec spec) { return !is_external_name(spec) && spec.cluster_ip() == kNone; }
bool is_load_balancer(Spec spec) { return spec.type() == ServiceType::kLoadBalancer; }
bool may_have_node_ports(Spec spec) {
  return is_load_balancer(spec) || spec.type() == ServiceType::kNodePort;
}
bool is_externally_accessible(Spec spec) {
  return may_have_node_ports(spec) || (!is_external_name(spec) && !spec.external_ips().empty());
}
bool needs_node_ports(Spec spec) {
  if (!is_load_balancer(spec)) return spec.type() == ServiceType::kNodePort;
  return !spec.has_allocate_load_balancer_node_ports() || spec.allocate_load_balancer_node_ports();
}
bool needs_health_check_port(Spec spec) {
  return is_load_balancer(spec) &&
         spec.external_traffic_policy() == api::corev1::ServiceExternalTrafficPolicy::kLocal;
}

// The Service that is being written.
struct ServiceWrite {
  ServiceWrite(Call& call_, Value& doc)
      : call(call_),
        name(Service(doc).name()),
        edit(api::edit<Service>(doc).spec()),
        spec(edit.view()) {}

  Error reject(std::string_view field, const Value& value, std::string_view reason) const {
    return errors::invalid_field(call.resource, name, field, value, reason);
  }
  Error reject_policy(std::string_view reason) const {
    return reject(kPolicy, spec.ip_family_policy().json(), reason);
  }

  Call& call;
  std::string name;
  SpecEditor edit;
  Spec spec;
};

// Keeps clusterIP and clusterIPs[0] consistent on an update.
void normalize_cluster_ips(const ServiceWrite& service, Spec old) {
  const std::string ip = service.spec.cluster_ip();
  if (ip != old.cluster_ip() && service.spec.cluster_ips() == old.cluster_ips()) {
    // The caller knows only the old field.
    if (ip.empty()) {
      service.edit.clear_cluster_ips();
    } else {
      service.edit.set_cluster_ips(std::vector{ip});
    }
  } else if (ip == old.cluster_ip() && service.spec.cluster_ips().empty() && !ip.empty()) {
    service.edit.set_cluster_ips(old.cluster_ips());
  }
}

// An existing PreferDualStack Service keeps its families when the cluster becomes dual-stack, until
// the Service itself changes.
bool keeps_families(Spec spec, Spec old) {
  constexpr auto kPrefer = IPFamilyPolicy::kPreferDualStack;
  return spec.type() == old.type() && spec.cluster_ips() == old.cluster_ips() &&
         spec.ip_families() == old.ip_families() && spec.ip_family_policy() == kPrefer &&
         (old.ip_family_policy().empty() || old.ip_family_policy() == kPrefer);
}

// The secondary cluster IP and family are released only by a change to SingleStack.
Result<void> release_secondary(const ServiceWrite& service, Spec old) {
  const Spec spec = service.spec;
  if (spec.ip_family_policy() == IPFamilyPolicy::kSingleStack) {
    const auto is_kept = [](Strings now, Strings before) {
      return now.size() > 1 && now == before;
    };
    if (is_kept(spec.cluster_ips(), old.cluster_ips()))
      service.edit.set_cluster_ips(std::vector<std::string>{old.cluster_ips()[0]});
    if (is_kept(spec.ip_families(), old.ip_families()))
      service.edit.set_ip_families(std::vector<std::string>{old.ip_families()[0]});
    return {};
  }
  const auto shrinks = [](Strings now, Strings before) {
    return !now.empty() && now.size() < before.size();
  };
  if (shrinks(spec.cluster_ips(), old.cluster_ips())) {
    return service.reject_policy("must be 'SingleStack' to release the secondary cluster IP");
  }
  if (shrinks(spec.ip_families(), old.ip_families())) {
    return service.reject_policy("must be 'SingleStack' to release the secondary IP family");
  }
  return {};
}

// Determines the Service's families and writes them to its spec. `old` is unset if it had none.
Result<std::vector<IpFamily>> init_ip_families(const ServiceWrite& service, Spec old) {
  const Spec spec = service.spec;
  const std::vector<IpFamily>& available = service.call.core.services.families();
  const auto is_available = [&](IpFamily family) {
    return std::ranges::count(available, family) > 0;
  };
  const bool selectorless = is_headless(spec) && spec.selector().empty();
  if (!spec.has_ip_family_policy()) {
    service.edit.set_ip_family_policy(selectorless ? IPFamilyPolicy::kRequireDualStack
                                                   : IPFamilyPolicy::kSingleStack);
  }
  if (old.is_set()) SKIFF_CHECK(release_secondary(service, old));
  const bool single = spec.ip_family_policy() == IPFamilyPolicy::kSingleStack;
  const Strings ips = spec.cluster_ips();
  if (single && (ips.size() > 1 || spec.ip_families().size() > 1)) {
    return service.reject_policy(
        std::string("must be 'RequireDualStack' or 'PreferDualStack' when multiple ") +
        (ips.size() > 1 ? "cluster IPs" : "IP families") + " are specified");
  }
  std::vector<IpFamily> families;
  for (const auto& f : spec.ip_families()) {
    if (f != "IPv4" && f != "IPv6") {
      return service.reject(fmt::format("spec.ipFamilies[{}]", families.size()), f,
                            R"(supported values: "IPv4", "IPv6")");
    }
    families.push_back(f == "IPv6" ? IpFamily::v6 : IpFamily::v4);
  }
  for (std::size_t i = families.size(); i < ips.size(); ++i) {
    const auto family = family_of(ips[i]);
    if (!family) continue;  // "None", or what validation refuses
    if (!is_available(*family)) {
      return service.reject(fmt::format("spec.clusterIPs[{}]", i), ips.json(),
                            std::string(name_of(*family)) + " is not configured on this cluster");
    }
    families.push_back(*family);
  }
  if (spec.ip_family_policy() == IPFamilyPolicy::kRequireDualStack && available.size() < 2 &&
      !selectorless) {
    return service.reject_policy("this cluster is not configured for dual-stack services");
  }
  for (std::size_t i = 0; i < families.size(); ++i) {
    if (is_available(families[i]) || selectorless) continue;
    return service.reject(fmt::format("spec.ipFamilies[{}]", i), name_of(families[i]),
                          "not configured on this cluster");
  }
  if (families.empty()) families.push_back(available.front());
  // Manually managed endpoints may use an IP family that the cluster lacks.
  if (families.size() == 1 && !single && (available.size() > 1 || selectorless)) {
    families.push_back(families[0] == IpFamily::v4 ? IpFamily::v6 : IpFamily::v4);
  }
  service.edit.ip_families().reset();
  for (const IpFamily family : families) service.edit.ip_families().add(name_of(family));
  return families;
}

Result<std::string> allocate_ip(const ServiceWrite& service, const std::string& requested,
                                IpFamily family) {
  Call& call = service.call;
  Result<std::string> ip = call.core.services.take_ip(requested, family, call.dependencies);
  if (ip) return ip;
  const std::string& cause = ip.error().message;
  if (requested.empty()) return errors::internal("failed to allocate a serviceIP: " + cause);
  return service.reject("spec.clusterIPs", service.spec.cluster_ips().json(),
                        fmt::format("failed to allocate IP {}: {}", requested, cause));
}

// Allocates an address for each family, except those that are `held` already.
Result<void> allocate_cluster_ips(const ServiceWrite& service,
                                  const std::vector<IpFamily>& families, Strings held) {
  const Strings requested = service.spec.cluster_ips();
  if (requested[0] != service.spec.cluster_ip()) {
    return service.reject("spec.clusterIPs", requested.json(),
                          "first value must match `clusterIP`");
  }
  if (requested.contains(""))
    return service.reject("spec.clusterIPs", requested.json(), "must not have an empty entry");
  if (is_headless(service.spec)) return {};
  // Validation would refuse them only after each has been allocated.
  if (families.size() > 2) {
    const auto& [field, list] =
        requested.size() > 2 ? std::pair("spec.clusterIPs", &requested.json())
                             : std::pair("spec.ipFamilies", &service.spec.ip_families().json());
    return service.reject(field, *list, "may only hold up to 2 values");
  }
  std::vector<std::string> ips;
  for (std::size_t i = 0; i < families.size(); ++i) {
    std::string& ip = ips.emplace_back(requested[i]);
    if (!ip.empty() && held.contains(ip)) continue;
    SKIFF_TRY(ip, allocate_ip(service, requested[i], families[i]));
  }
  service.edit.set_cluster_ip(ips.front()).set_cluster_ips(ips);
  return {};
}

std::set<int> traffic_node_ports(Spec spec) {
  std::set<int> out;
  for (const auto port : spec.ports()) out.insert(static_cast<int>(port.node_port()));
  out.erase(0);
  return out;
}

// The node ports that a spec names, whatever its type.
std::set<int> named_node_ports(Spec spec) {
  std::set<int> out = traffic_node_ports(spec);
  if (const auto port = spec.health_check_node_port(); port != 0)
    out.insert(static_cast<int>(port));
  return out;
}

std::string node_port_field(std::size_t i) { return fmt::format("spec.ports[{}].nodePort", i); }

Result<int> allocate_port(const ServiceWrite& service, std::string_view field, int requested,
                          const std::set<int>& held) {
  Call& call = service.call;
  Result<int> port = call.core.services.take_port(requested, held, call.dependencies);
  if (port) return port;
  // As upstream, a dry run does not check the range.
  if (call.context.dry_run && requested != 0 && port.error().code == Code::invalid)
    return requested;
  const std::string& cause = port.error().message;
  if (requested == 0) return errors::internal("failed to allocate a nodePort: " + cause);
  return service.reject(field, requested, cause);
}

// In a new Service, ports with the same number, such as for TCP and UDP, share a node port unless
// they name different ones. No others may share one.
Result<void> allocate_first_node_ports(const ServiceWrite& service, std::set<int>& held) {
  std::map<std::int64_t, int> named, allocated;
  for (const auto port : service.spec.ports()) {
    if (port.node_port() != 0) named.emplace(port.port(), static_cast<int>(port.node_port()));
  }
  const auto ports = service.edit.ports().items();
  for (std::size_t i = 0; i < ports.size(); ++i) {
    const std::int64_t number = ports[i].view().port();
    int node_port = static_cast<int>(ports[i].view().node_port());
    if (node_port == 0 && !needs_node_ports(service.spec)) continue;
    int& shared = allocated[number];
    if (node_port == 0) node_port = shared != 0 ? shared : named[number];
    if (node_port == 0 || node_port != shared) {
      SKIFF_TRY(node_port, allocate_port(service, node_port_field(i), node_port, held));
      held.insert(node_port);
    }
    if (shared == 0) shared = node_port;
    ports[i].set_node_port(node_port);
  }
  return {};
}

// In an update, each port that names no node port gets its own.
Result<void> update_node_ports(const ServiceWrite& service, std::set<int>& held) {
  const auto ports = service.edit.ports().items();
  for (std::size_t i = 0; i < ports.size(); ++i) {
    const int requested = static_cast<int>(ports[i].view().node_port());
    if (requested == 0 ? !needs_node_ports(service.spec) : held.contains(requested)) continue;
    SKIFF_TRY(const int node_port, allocate_port(service, node_port_field(i), requested, held));
    held.insert(node_port);
    ports[i].set_node_port(node_port);
  }
  return {};
}

// `old` is unset on create.
Result<void> allocate_node_ports(const ServiceWrite& service, Spec old) {
  if (!may_have_node_ports(service.spec)) return {};
  // An ExternalName Service may name node ports without holding them.
  std::set<int> held = may_have_node_ports(old) ? traffic_node_ports(old) : std::set<int>();
  SKIFF_CHECK(old.is_set() ? update_node_ports(service, held)
                           : allocate_first_node_ports(service, held));
  if (!needs_health_check_port(service.spec)) return {};
  const int requested = static_cast<int>(service.spec.health_check_node_port());
  if (requested != 0 && requested == old.health_check_node_port()) return {};
  const Result<int> port = allocate_port(service, "spec.healthCheckNodePort", requested, held);
  if (!port) return errors::internal(port.error().message);
  service.edit.set_health_check_node_port(*port);
  return {};
}

// Keeps previously allocated values that the update omits.
void keep_allocated(const ServiceWrite& service, Spec old) {
  const Spec spec = service.spec;
  if (!is_external_name(spec) && !is_external_name(old)) {
    if (spec.cluster_ip().empty()) {
      service.edit.set_cluster_ip(old.cluster_ip());
      if (spec.cluster_ips().empty()) service.edit.set_cluster_ips(old.cluster_ips());
    }
    if (!spec.has_ip_family_policy())
      service.edit.set_ip_family_policy(if_set(old.ip_family_policy()));
  }
  if (needs_node_ports(spec) && needs_node_ports(old)) {
    // A port keeps its node port by name, unless the update uses that one elsewhere.
    const std::set<int> used = named_node_ports(spec);
    std::map<std::string_view, int> allocated;
    for (const auto port : old.ports()) allocated[port.name()] = static_cast<int>(port.node_port());
    for (const auto port : service.edit.ports().items()) {
      const auto kept = allocated.find(port.view().name());
      if (port.view().node_port() == 0 && kept != allocated.end() && kept->second != 0 &&
          !used.contains(kept->second))
        port.set_node_port(kept->second);
    }
  }
  if (needs_health_check_port(spec) && spec.health_check_node_port() == 0) {
    service.edit.set_health_check_node_port(api::omit_empty(old.health_check_node_port()));
  }
}

// Clears the fields that no longer apply to the Service, unless the update changed them too.
void drop_type_dependent(const ServiceWrite& service, Spec old) {
  const Spec spec = service.spec;
  const SpecEditor edit = service.edit;
  const auto same = [&](auto field) { return (spec.*field)() == (old.*field)(); };
  if (is_external_name(spec) && !is_external_name(old)) {
    if (same(&Spec::cluster_ip)) edit.clear_cluster_ip();
    if (same(&Spec::cluster_ips)) edit.clear_cluster_ips();
    if (same(&Spec::ip_families)) edit.clear_ip_families();
    if (same(&Spec::ip_family_policy)) edit.clear_ip_family_policy();
  }
  if (may_have_node_ports(old) && !may_have_node_ports(spec) &&
      std::ranges::includes(traffic_node_ports(old), traffic_node_ports(spec))) {
    for (const auto port : edit.ports().items()) port.clear_node_port();
  }
  if (needs_health_check_port(old) && !needs_health_check_port(spec) &&
      same(&Spec::health_check_node_port)) {
    edit.clear_health_check_node_port();
  }
  if (is_externally_accessible(old) && !is_externally_accessible(spec) &&
      same(&Spec::external_traffic_policy)) {
    edit.clear_external_traffic_policy();
  }
  if (same(&Spec::type)) return;
  if (!is_load_balancer(spec)) {
    if (same(&Spec::has_allocate_load_balancer_node_ports) &&
        same(&Spec::allocate_load_balancer_node_ports)) {
      edit.clear_allocate_load_balancer_node_ports();
    }
    if (same(&Spec::has_load_balancer_class) && same(&Spec::load_balancer_class))
      edit.clear_load_balancer_class();
  }
}

}  // namespace

Result<void> on_create(Call& call, Value& doc) {
  const ServiceWrite service(call, doc);
  if (is_external_name(service.spec)) return {};
  if (!service.spec.cluster_ip().empty() && service.spec.cluster_ips().empty()) {
    service.edit.set_cluster_ips(std::vector<std::string>{service.spec.cluster_ip()});
  }
  SKIFF_TRY(const auto families, init_ip_families(service, api::absent<Spec>()));
  SKIFF_CHECK(allocate_cluster_ips(service, families, api::absent<Strings>()));
  return allocate_node_ports(service, api::absent<Spec>());
}

Result<void> on_update(Call& call, Value& doc, const Value& old_doc) {
  const Spec old = Service(old_doc).spec();
  if (const Spec spec = Service(doc).spec(); spec.type() != old.type() && !is_load_balancer(spec)) {
    api::edit<Service>(doc).status().set_load_balancer(
        api::Document<api::corev1::LoadBalancerStatus>());
  }
  const ServiceWrite service(call, doc);
  drop_type_dependent(service, old);
  keep_allocated(service, old);
  if (!is_external_name(service.spec)) {
    normalize_cluster_ips(service, old);
    const bool had_ips = !is_external_name(old);
    if (had_ips && service.spec.cluster_ip() != old.cluster_ip()) {
      return service.reject("spec.clusterIPs[0]", service.spec.cluster_ips().json(),
                            "may not change once set");
    }
    if (!had_ips || !keeps_families(service.spec, old)) {
      SKIFF_TRY(const auto families,
                init_ip_families(service, had_ips ? old : api::absent<Spec>()));
      SKIFF_CHECK(allocate_cluster_ips(service, families, old.cluster_ips()));
    }
    SKIFF_CHECK(allocate_node_ports(service, old));
  }
  return {};
}

}  // namespace skiff::registry::services
