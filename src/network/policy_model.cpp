#include "policy_model.hpp"

#include <netinet/in.h>

#include <algorithm>
#include "skiff/api/helpers/pod.hpp"

namespace skiff::network {

using api::LabelSelector;
using api::Value;

namespace {

std::optional<std::uint8_t> protocol_of(const Value& value) {
  const std::string_view text = value.as_string_or("TCP");
  if (text == "TCP") return IPPROTO_TCP;
  if (text == "UDP") return IPPROTO_UDP;
  if (text == "SCTP") return IPPROTO_SCTP;
  return std::nullopt;
}

// One that makes no sense selects nothing, as an absent one does.
LabelSelector selector_of(const Value& document) {
  const auto selector = LabelSelector::from(document);
  return selector ? *selector : LabelSelector::from(Value()).value();
}

bool in_range(std::int64_t port) { return port > 0 && port < 65'536; }

void add_port(const Value& item, std::vector<PolicyPort>& ports) {
  const auto protocol = protocol_of(item["protocol"]);
  if (!protocol) return;
  PolicyPort p;
  p.protocol = *protocol;
  const Value& port = item["port"];
  if (port.is_string()) {
    p.name = port.as_string();
  } else if (!port.is_null()) {
    const std::int64_t last = item["endPort"].as_int(port.as_int());
    if (!in_range(port.as_int()) || !in_range(last)) return;
    p.first = static_cast<std::uint16_t>(port.as_int());
    p.last = static_cast<std::uint16_t>(last);
  }
  ports.push_back(std::move(p));
}

void add_peer(const Value& peer, const std::string& ns, PolicyRule& rule) {
  if (const Value* block = peer.find("ipBlock"); block != nullptr && !block->is_null()) {
    const auto cidr = Prefix::parse((*block)["cidr"].as_string());
    if (!cidr) return;
    PolicyBlock b{*cidr, {}};
    for (const Value& text : (*block)["except"].items()) {
      const auto except = Prefix::parse(text.as_string());
      if (!except) return;  // skipping only the exception would allow its addresses
      if (except->address.v6 == cidr->address.v6) b.except.push_back(*except);
    }
    rule.blocks.push_back(std::move(b));
    return;
  }
  PolicyPods pods;
  if (peer["namespaceSelector"].is_null()) {
    pods.ns = ns;
  } else {
    pods.namespaces = selector_of(peer["namespaceSelector"]);
  }
  if (!peer["podSelector"].is_null()) {
    pods.pods = selector_of(peer["podSelector"]);
  }
  rule.pods.push_back(std::move(pods));
}

std::vector<PolicyRule> rules_of(const Value& list, const char* peers, const std::string& ns) {
  std::vector<PolicyRule> rules;
  for (const Value& item : list.items()) {
    PolicyRule rule;
    rule.anyone = item[peers].empty();
    for (const Value& peer : item[peers].items()) add_peer(peer, ns, rule);
    for (const Value& port : item["ports"].items()) add_port(port, rule.ports);
    // Ports were named, and none of them makes sense: without this the rule would open all.
    if (rule.ports.empty() && !item["ports"].empty()) continue;
    rules.push_back(std::move(rule));
  }
  return rules;
}

}  // namespace

std::string PolicyPods::to_string() const {
  const auto text = [](const LabelSelector& s) {
    return s.selects_nothing() ? std::string("!") : s.to_string();
  };
  return ns + "|" + (namespaces ? "{" + text(*namespaces) + "}" : "") + "|" + text(pods);
}

Policy parse_isolation(const Value& document) {
  const Value& spec = document["spec"];
  Policy p;
  p.ns = document["metadata"]["namespace"].as_string();
  p.pods = selector_of(spec["podSelector"]);
  if (spec["policyTypes"].empty()) {
    p.ingress = true;
    p.egress = !spec["egress"].empty();
  }
  for (const Value& type : spec["policyTypes"].items()) {
    p.ingress = p.ingress || type.as_string() == "Ingress";
    p.egress = p.egress || type.as_string() == "Egress";
  }
  return p;
}

Policy parse_policy(const Value& document) {
  const Value& spec = document["spec"];
  Policy p = parse_isolation(document);
  if (p.ingress) p.in = rules_of(spec["ingress"], "from", p.ns);
  if (p.egress) p.out = rules_of(spec["egress"], "to", p.ns);
  return p;
}

namespace {

std::vector<IpAddress> addresses_of(const Value& status) {
  std::vector<IpAddress> out;
  for (const Value& ip : status["podIPs"].items()) {
    if (const auto address = IpAddress::parse(ip["ip"].as_string())) out.push_back(*address);
  }
  const auto only = IpAddress::parse(status["podIP"].as_string());
  if (out.empty() && only) out.push_back(*only);
  return out;
}

}  // namespace

std::optional<PolicyPod> policy_pod(const Value& pod, bool v6,
                                    const std::vector<IpAddress>& given) {
  const std::string& phase = pod["status"]["phase"].as_string();
  if (api::is_terminal_phase(phase) || pod["spec"]["hostNetwork"].as_bool()) {
    return std::nullopt;
  }
  const auto addresses = given.empty() ? addresses_of(pod["status"]) : given;
  const auto own = std::ranges::find(addresses, v6, &IpAddress::v6);
  if (own == addresses.end()) return std::nullopt;
  PolicyPod p;
  p.address = *own;
  p.labels = pod["metadata"]["labels"];
  p.uid = pod["metadata"]["uid"].as_string();
  for (const char* list : {"containers", "initContainers"}) {
    for (const Value& container : pod["spec"][list].items()) {
      for (const Value& port : container["ports"].items()) {
        const auto protocol = protocol_of(port["protocol"]);
        const std::string& name = port["name"].as_string();
        const std::int64_t number = port["containerPort"].as_int();
        if (!protocol || name.empty() || !in_range(number)) continue;
        p.ports.push_back({name, *protocol, static_cast<std::uint16_t>(number)});
      }
    }
  }
  return p;
}

}  // namespace skiff::network
