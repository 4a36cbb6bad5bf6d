#include "skiff/program/agent/probes.hpp"

#include <algorithm>

#include "skiff/api/codec.hpp"

namespace skiff::agent {
namespace {

// In the order of the enumerators.
constexpr std::string_view kProbeKinds[] = {"tcpEcho",   "udpEcho", "udpDNS", "tcpDNS",
                                            "apiServer", "http",    "tls"};
constexpr std::string_view kProbeOutcomes[] = {"passed", "failed", "onlySmallPackets",
                                               "onlyFromPods"};
constexpr std::size_t kMaxProbeRequestBytes = 64 * 1024;  // it is passed as an argument

template <class Enum>
Result<Enum> enumerator_named(std::span<const std::string_view> names, const std::string& name) {
  const auto found = std::ranges::find(names, std::string_view(name));
  if (found == names.end()) return bad_request("unknown probe kind or outcome \"" + name + "\"");
  return static_cast<Enum>(found - names.begin());
}

Result<netlink::IpAddress> probe_address(const api::Value& text) {
  const auto address = netlink::IpAddress::parse(text.as_string());
  if (!address) return bad_request(address.error().message);
  return address;
}

Result<Probe> parse_probe(const api::Value& value) {
  Probe probe;
  SKIFF_TRY(probe.kind, enumerator_named<Probe::Kind>(kProbeKinds, value["kind"].as_string()));
  SKIFF_TRY(probe.address, probe_address(value["address"]));
  const std::int64_t port = value["port"].as_int();
  if (port < 1 || port > UINT16_MAX) return bad_request("a probe needs a port from 1 to 65535");
  probe.port = static_cast<std::uint16_t>(port);
  return probe;
}

}  // namespace

api::Value ProbeRequest::to_value() const {
  api::Value list = api::Value::array();
  for (const Probe& probe : probes) {
    list.push_back(api::Value::object({{"kind", kProbeKinds[static_cast<std::size_t>(probe.kind)]},
                                       {"address", probe.address.to_string()},
                                       {"port", probe.port}}));
  }
  return api::Value::object({{"probes", std::move(list)},
                             {"timeoutMs", timeout.count()},
                             {"dnsName", dns_name},
                             {"dnsAnswer", dns_answer.to_string()},
                             {"ca", ca_pem}});
}

Result<ProbeRequest> ProbeRequest::parse(std::string_view json) {
  if (json.size() > kMaxProbeRequestBytes) return bad_request("the probe request is too large");
  SKIFF_TRY(const api::Value value, api::parse_json(json));
  if (value["probes"].size() > kMaxProbes) return bad_request("the request has too many probes");
  ProbeRequest request;
  for (const api::Value& item : value["probes"].items()) {
    SKIFF_TRY(const Probe probe, parse_probe(item));
    request.probes.push_back(probe);
  }
  request.timeout = std::chrono::milliseconds(value["timeoutMs"].as_int());
  if (request.timeout.count() <= 0 || request.timeout > kMaxProbeTimeout) {
    return bad_request("the probe timeout is out of range");
  }
  request.dns_name = value["dnsName"].as_string();
  SKIFF_TRY(request.dns_answer, probe_address(value["dnsAnswer"]));
  request.ca_pem = value["ca"].as_string();
  return request;
}

api::Value to_value(const std::vector<ProbeResult>& results) {
  api::Value list = api::Value::array();
  for (const ProbeResult& result : results) {
    const std::string_view outcome = kProbeOutcomes[static_cast<std::size_t>(result.outcome)];
    list.push_back(api::Value::object({{"outcome", outcome}, {"error", result.error}}));
  }
  return list;
}

Result<std::vector<ProbeResult>> parse_probe_results(const api::Value& list, std::size_t count) {
  if (list.items().size() != count) return bad_request("the probe results are incomplete");
  std::vector<ProbeResult> results;
  for (const api::Value& item : list.items()) {
    SKIFF_TRY(const auto outcome,
              enumerator_named<ProbeResult::Outcome>(kProbeOutcomes, item["outcome"].as_string()));
    results.push_back({outcome, item["error"].as_string()});
  }
  return results;
}

}  // namespace skiff::agent
