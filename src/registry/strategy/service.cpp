// The Service strategy: IP families, cluster IPs and node ports (KEP-563, dual-stack).
#include "core/errors.hpp"
#include "storage/keys.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::services {
namespace {

constexpr std::string_view kNone = "None";
constexpr std::size_t kFirst = 0;

bool is_external(const Value& doc) { return doc["spec"]["type"].as_string() == "ExternalName"; }
bool is_headless(const Value& doc) {
  return !is_external(doc) && doc["spec"]["clusterIP"].as_string() == kNone;
}
bool needs_node_ports(const Value& doc) {
  const std::string& type = doc["spec"]["type"].as_string();
  if (type == "LoadBalancer") return doc["spec"]["allocateLoadBalancerNodePorts"].as_bool(true);
  return type == "NodePort";
}
bool may_have_ports(const Value& doc) {
  const std::string& type = doc["spec"]["type"].as_string();
  return type == "LoadBalancer" || type == "NodePort";
}
bool needs_health_port(const Value& doc) {
  return doc["spec"]["type"].as_string() == "LoadBalancer" &&
         doc["spec"]["externalTrafficPolicy"].as_string() == "Local";
}

Error reject(const Call& call, const Value& doc, std::string field, const Value& value,
             std::string_view reason) {
  return errors::invalid_field(call.resource, doc["metadata"]["name"].as_string(), field, value,
                               reason);
}

IpFamily parse_family(std::string_view text) {
  return text == "IPv6" ? IpFamily::v6 : IpFamily::v4;
}

Value family_list(const std::vector<IpFamily>& families) {
  Value out = Value::array();
  for (const IpFamily f : families) out.push_back(name_of(f));
  return out;
}

// Keeps clusterIP and clusterIPs[0] consistent.
void normalize_ips(Value& doc, const Value* old) {
  Value& spec = doc.member("spec");
  const std::string ip = spec["clusterIP"].as_string();
  if (!old) {
    if (!ip.empty() && spec["clusterIPs"].empty()) spec.set("clusterIPs", Value::array({ip}));
    return;
  }
  const Value& was = (*old)["spec"];
  const bool same_list = spec["clusterIPs"] == was["clusterIPs"];
  if (ip != was["clusterIP"].as_string() && same_list) {
    // The caller knows only the old field.
    if (ip.empty()) {
      spec.erase("clusterIPs");
    } else {
      spec.set("clusterIPs", Value::array({ip}));
    }
  } else if (ip == was["clusterIP"].as_string() && spec["clusterIPs"].empty() && !ip.empty()) {
    spec.set("clusterIPs", was["clusterIPs"]);
  }
}

constexpr const char* kPolicy = "spec.ipFamilyPolicy";

// An existing PreferDualStack Service keeps its families when the cluster becomes dual-stack, until
// the Service itself changes.
bool keeps_families(const Value& spec, const Value& was) {
  return spec["type"] == was["type"] && spec["clusterIPs"] == was["clusterIPs"] &&
         spec["ipFamilies"] == was["ipFamilies"] &&
         spec["ipFamilyPolicy"].as_string() == "PreferDualStack" &&
         was["ipFamilyPolicy"].as_string_or("PreferDualStack") == "PreferDualStack";
}

void shorten(Value& spec, std::string_view list) {
  if (spec[list].size() > 1) spec.set(list, Value::array({spec[list][kFirst]}));
}

// The secondary cluster IP must be released explicitly.
Result<void> check_release(const Call& call, Value& doc, const Value& was) {
  Value& spec = doc.member("spec");
  const Value& policy = spec["ipFamilyPolicy"];
  const bool single = policy.as_string() == "SingleStack";
  for (const auto& [list, what] : {std::pair("clusterIPs", "the secondary cluster IP"),
                                   std::pair("ipFamilies", "the secondary IP family")}) {
    if (single && spec[list] == was[list]) shorten(spec, list);
    if (single || spec[list].empty() || spec[list].size() >= was[list].size()) continue;
    return reject(call, doc, kPolicy, policy,
                  std::string("must be 'SingleStack' to release ") + what);
  }
  return {};
}

// Which families this Service shall have, filled into the document. `old`: as it was, or null.
Result<std::vector<IpFamily>> init_ip_families(Call& call, Value& doc, const Value* old) {
  Value& spec = doc.member("spec");
  const std::vector<IpFamily>& available = call.core.services.families();
  const auto there = [&](IpFamily family) {
    return std::find(available.begin(), available.end(), family) != available.end();
  };
  const bool selectorless = is_headless(doc) && spec["selector"].empty();
  if (spec["ipFamilyPolicy"].is_null()) {
    spec.set("ipFamilyPolicy", selectorless ? "RequireDualStack" : "SingleStack");
  }
  if (old != nullptr) SKIFF_CHECK(check_release(call, doc, (*old)["spec"]));
  const std::string policy = spec["ipFamilyPolicy"].as_string();
  for (const auto& [list, what] :
       {std::pair("clusterIPs", "cluster IPs"), std::pair("ipFamilies", "IP families")}) {
    if (policy != "SingleStack" || spec[list].size() < 2) continue;
    return reject(call, doc, kPolicy, policy,
                  std::string("must be 'RequireDualStack' or 'PreferDualStack' when multiple ") +
                      what + " are specified");
  }
  std::vector<IpFamily> families;
  for (const Value& f : spec["ipFamilies"].items()) {
    if (f.as_string() != "IPv4" && f.as_string() != "IPv6") {
      return reject(call, doc, "spec.ipFamilies[" + std::to_string(families.size()) + "]", f,
                    R"(supported values: "IPv4", "IPv6")");
    }
    families.push_back(parse_family(f.as_string()));
  }
  for (std::size_t i = families.size(); i < spec["clusterIPs"].size(); ++i) {
    const auto family = family_of(spec["clusterIPs"][i].as_string());
    if (!family) continue;  // "None", or what validation refuses
    if (!there(*family)) {
      return reject(call, doc, "spec.clusterIPs[" + std::to_string(i) + "]", spec["clusterIPs"],
                    std::string(name_of(*family)) + " is not configured on this cluster");
    }
    families.push_back(*family);
  }
  if (policy == "RequireDualStack" && available.size() < 2 && !selectorless) {
    return reject(call, doc, kPolicy, policy,
                  "this cluster is not configured for dual-stack services");
  }
  for (std::size_t i = 0; i < families.size(); ++i) {
    if (there(families[i]) || selectorless) continue;
    return reject(call, doc, "spec.ipFamilies[" + std::to_string(i) + "]", name_of(families[i]),
                  "not configured on this cluster");
  }
  if (families.empty()) families.push_back(available.front());
  // Manually managed endpoints may use an IP family that the cluster lacks.
  const bool two = policy != "SingleStack" && (available.size() > 1 || selectorless);
  if (families.size() == 1 && two) {
    families.push_back(families[0] == IpFamily::v4 ? IpFamily::v6 : IpFamily::v4);
  }
  spec.set("ipFamilies", family_list(families));
  return families;
}

Result<std::string> allocate_ip(Call& call, const Value& doc, const std::string& wanted,
                                IpFamily family) {
  ServiceAllocator& allocator = call.core.services;
  std::string ip = wanted;
  if (wanted.empty()) {
    auto next = allocator.next_ip(family);
    if (!next) {
      return errors::internal("failed to allocate a serviceIP: " + next.error().message);
    }
    ip = std::move(*next);
  } else if (const auto claimed = allocator.claim_ip(wanted); !claimed) {
    return reject(call, doc, "spec.clusterIPs", doc["spec"]["clusterIPs"],
                  "failed to allocate IP " + wanted + ": " + claimed.error().message);
  }
  call.reservations.on_abort([&allocator, ip] { allocator.release_ip(ip); });
  call.reservations.take("ip/" + ip);
  // Another server may have just reserved the address by hand.
  const std::string address = keys::of("networking.k8s.io", "ipaddresses", "", ip);
  if (call.core.options.shared && !call.core.store.get(address)) {
    call.reservations.require({store::Range::key(address), 0});
  }
  return ip;
}

// Takes an address per family, keeping those `held` already.
Result<void> allocate_cluster_ips(Call& call, Value& doc, const std::vector<IpFamily>& families,
                                  const Value& held) {
  Value& spec = doc.member("spec");
  if (spec["clusterIPs"][kFirst].as_string() != spec["clusterIP"].as_string()) {
    return reject(call, doc, "spec.clusterIPs", spec["clusterIPs"],
                  "first value must match `clusterIP`");
  }
  if (is_headless(doc)) return {};
  Value ips = Value::array();
  for (std::size_t i = 0; i < families.size(); ++i) {
    const std::string wanted = spec["clusterIPs"][i].as_string();
    const auto owned = held.items();
    if (!wanted.empty() && std::find(owned.begin(), owned.end(), Value(wanted)) != owned.end()) {
      ips.push_back(wanted);
      continue;
    }
    SKIFF_TRY(std::string ip, allocate_ip(call, doc, wanted, families[i]));
    ips.push_back(std::move(ip));
  }
  spec.set("clusterIP", ips[kFirst]);
  spec.set("clusterIPs", std::move(ips));
  return {};
}

// The node ports a document names, whatever its type.
std::set<int> named_ports(const Value& doc) {
  std::set<int> out;
  for (const Value& p : doc["spec"]["ports"].items()) {
    if (const auto port = p["nodePort"].as_int(); port != 0) out.insert(static_cast<int>(port));
  }
  if (const auto port = doc["spec"]["healthCheckNodePort"].as_int(); port != 0) {
    out.insert(static_cast<int>(port));
  }
  return out;
}

std::set<int> ports_of(const Value& doc) {
  return may_have_ports(doc) ? named_ports(doc) : std::set<int>();
}

Result<int> allocate_port(Call& call, const Value& doc, std::string field, int wanted) {
  ServiceAllocator& allocator = call.core.services;
  int port = wanted;
  if (wanted == 0) {
    const auto next = allocator.next_port();
    if (!next) return errors::internal("failed to allocate a nodePort: " + next.error().message);
    port = *next;
  } else if (const auto claimed = allocator.claim_port(wanted); !claimed) {
    return reject(call, doc, std::move(field), wanted, claimed.error().message);
  }
  call.reservations.on_abort([&allocator, port] { allocator.release_port(port); });
  call.reservations.take("port/" + std::to_string(port));
  return port;
}

// Node ports of this Service by port number: one may serve TCP and UDP alike.
Result<void> allocate_node_ports(Call& call, Value& doc, std::set<int> held) {
  Value& spec = doc.member("spec");
  if (!may_have_ports(doc)) return {};
  std::map<std::int64_t, int> by_port;
  if (Value* list = spec.find("ports")) {
    std::vector<Value>& ports = list->mutable_items();
    for (std::size_t i = 0; i < ports.size(); ++i) {
      const std::int64_t number = ports[i]["port"].as_int();
      int wanted = static_cast<int>(ports[i]["nodePort"].as_int());
      if (wanted == 0 && !needs_node_ports(doc)) continue;
      if (wanted == 0 && by_port.contains(number)) wanted = by_port[number];
      if (wanted == 0 || !held.contains(wanted)) {
        const std::string field = "spec.ports[" + std::to_string(i) + "].nodePort";
        SKIFF_TRY(wanted, allocate_port(call, doc, field, wanted));
        held.insert(wanted);
      }
      by_port.emplace(number, wanted);
      ports[i].set("nodePort", wanted);
    }
  }
  if (!needs_health_port(doc)) return {};
  const int wanted = static_cast<int>(spec["healthCheckNodePort"].as_int());
  if (wanted != 0 && held.contains(wanted)) return {};
  SKIFF_TRY(const int port, allocate_port(call, doc, "spec.healthCheckNodePort", wanted));
  spec.set("healthCheckNodePort", port);
  return {};
}

// Keeps previously allocated values that the update omits.
void keep_allocated(Value& doc, const Value& old) {
  Value& spec = doc.member("spec");
  const Value& was = old["spec"];
  if (!is_external(doc) && !is_external(old) && spec["clusterIP"].as_string().empty()) {
    spec.set("clusterIP", was["clusterIP"]);
    if (spec["clusterIPs"].empty()) spec.set("clusterIPs", was["clusterIPs"]);
  }
  if (!is_external(doc) && !is_external(old)) {
    for (const std::string_view name : {"ipFamilyPolicy", "ipFamilies"}) {
      if (!spec.has(name) && was.has(name)) spec.set(name, was[name]);
    }
  }
  if (may_have_ports(doc) && may_have_ports(old) && spec.has("ports")) {
    // A port keeps its node port by name, unless the update uses that one elsewhere.
    const std::set<int> used = named_ports(doc);
    std::map<std::string_view, int> allocated;
    for (const Value& q : was["ports"].items())
      allocated[q["name"].as_string()] = static_cast<int>(q["nodePort"].as_int());
    for (Value& p : spec.member("ports").mutable_items()) {
      const auto kept = allocated.find(p["name"].as_string());
      if (p["nodePort"].as_int() == 0 && kept != allocated.end() && kept->second != 0 &&
          !used.contains(kept->second))
        p.set("nodePort", kept->second);
    }
  }
  if (needs_health_port(doc) && spec["healthCheckNodePort"].as_int() == 0 &&
      was.has("healthCheckNodePort")) {
    spec.set("healthCheckNodePort", was["healthCheckNodePort"]);
  }
}

// On a type change, clears the fields specific to the old type, unless the update changed them too.
void drop_type_dependent(Value& doc, const Value& old) {
  Value& spec = doc.member("spec");
  const Value& was = old["spec"];
  const auto drop_if_same = [&](std::string_view name) {
    if (spec.has(name) && spec[name] == was[name]) spec.erase(name);
  };
  if (is_external(doc) && !is_external(old)) {
    for (const std::string_view name :
         {"clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"}) {
      drop_if_same(name);
    }
  }
  if (may_have_ports(old) && !may_have_ports(doc) && named_ports(old) == named_ports(doc)) {
    if (Value* ports = spec.find("ports")) {
      for (Value& p : ports->mutable_items()) p.erase("nodePort");
    }
  }
  if (needs_health_port(old) && !needs_health_port(doc)) drop_if_same("healthCheckNodePort");
  if (spec["type"] == was["type"]) return;
  if (spec["type"].as_string() != "LoadBalancer") {
    drop_if_same("allocateLoadBalancerNodePorts");
    drop_if_same("loadBalancerClass");
    doc.member("status").set("loadBalancer", Value::object());
  }
  if (!may_have_ports(doc)) drop_if_same("externalTrafficPolicy");
}

void release_later(Call& call, const Value& old, const Value* kept) {
  ServiceAllocator& allocator = call.core.services;
  static const Value nothing;
  const auto still = (kept ? (*kept)["spec"]["clusterIPs"] : nothing).items();
  for (const Value& ip : old["spec"]["clusterIPs"].items()) {
    const std::string& text = ip.as_string();
    if (text == kNone || std::find(still.begin(), still.end(), ip) != still.end()) continue;
    call.reservations.on_commit([&allocator, text] { allocator.release_ip(text); });
    call.reservations.mark_released("ip/" + text);
  }
  const std::set<int> ports = kept ? ports_of(*kept) : std::set<int>();
  for (const int port : ports_of(old)) {
    if (ports.contains(port)) continue;
    call.reservations.on_commit([&allocator, port] { allocator.release_port(port); });
    call.reservations.mark_released("port/" + std::to_string(port));
  }
}

}  // namespace

Result<void> on_create(Call& call, Value& doc) {
  if (is_external(doc)) return {};
  normalize_ips(doc, nullptr);
  SKIFF_TRY(const auto families, init_ip_families(call, doc, nullptr));
  SKIFF_CHECK(allocate_cluster_ips(call, doc, families, Value()));
  return allocate_node_ports(call, doc, {});
}

Result<void> on_update(Call& call, Value& doc, const Value& old) {
  drop_type_dependent(doc, old);
  keep_allocated(doc, old);
  if (!is_external(doc)) {
    normalize_ips(doc, &old);
    const Value& was = old["spec"];
    const std::string& ip = doc["spec"]["clusterIP"].as_string();
    if (!is_external(old) && ip != was["clusterIP"].as_string()) {
      return reject(call, doc, "spec.clusterIPs[0]", doc["spec"]["clusterIPs"],
                    "may not change once set");
    }
    if (is_external(old) || !keeps_families(doc["spec"], was)) {
      SKIFF_TRY(const auto families,
                init_ip_families(call, doc, is_external(old) ? nullptr : &old));
      SKIFF_CHECK(allocate_cluster_ips(call, doc, families, was["clusterIPs"]));
    }
    SKIFF_CHECK(allocate_node_ports(call, doc, ports_of(old)));
  }
  release_later(call, old, &doc);
  return {};
}

void on_erase(Call& call, const Value& last) { release_later(call, last, nullptr); }

std::vector<std::string> allocations(const Value& service) {
  std::vector<std::string> out;
  if (is_external(service)) return out;
  for (const Value& ip : service["spec"]["clusterIPs"].items()) {
    if (ip.as_string() != kNone) out.push_back("ip/" + ip.as_string());
  }
  for (const int port : ports_of(service)) out.push_back("port/" + std::to_string(port));
  return out;
}

void disown(Core& core, const Value& service) {
  if (is_external(service)) return;
  for (const Value& ip : service["spec"]["clusterIPs"].items()) {
    if (ip.as_string() != kNone) core.services.release_ip(ip.as_string());
  }
  for (const int port : ports_of(service)) core.services.release_port(port);
}

void adopt(Core& core, const Value& service) {
  if (is_external(service)) return;
  for (const Value& ip : service["spec"]["clusterIPs"].items()) {
    if (ip.as_string() != kNone) (void)core.services.claim_ip(ip.as_string());
  }
  for (const int port : ports_of(service)) (void)core.services.claim_port(port);
}

}  // namespace skiff::registry::services
