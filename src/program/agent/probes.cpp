#include "skiff/program/agent/probes.hpp"

#include "skiff/api/codec.hpp"

namespace skiff::agent {
namespace {

// In the order of the enumerators.
constexpr std::string_view kProbeKinds[] = {"tcpEcho",   "udpEcho", "udpDNS", "tcpDNS",
                                            "apiServer", "http",    "tls",    "outsideDNS",
                                            "tcpPort",   "tcpHost"};
constexpr std::string_view kProbeOutcomes[] = {"passed", "failed", "onlySmallPackets",
                                               "onlyFromPods", "refused"};
constexpr std::size_t kMaxProbeRequestBytes = 64 * 1024;  // it is passed as an argument

}  // namespace

void Probe::json_fields(api::JsonFields& f) {
  f.required("kind", api::Named{kind, kProbeKinds});
  f.required("address", address);
  f("port", port);
  if (port == 0) f.fail("needs a port from 1 to 65535");
}

void ProbeRequest::json_fields(api::JsonFields& f) {
  std::int64_t timeout_ms = timeout.count();
  f("probes", probes);
  f.required("timeoutMs", timeout_ms);
  f("dnsName", dns_name);
  f.required("dnsAnswer", dns_answer);
  f("ca", ca_pem);
  if (f.reading()) timeout = std::chrono::milliseconds(timeout_ms);
}

Result<ProbeRequest> ProbeRequest::parse(std::string_view json) {
  if (json.size() > kMaxProbeRequestBytes) return bad_request("the probe request is too large");
  auto request = api::parse_record<ProbeRequest>(json);
  if (!request) return bad_request(request.error().message);
  if (request->probes.size() > kMaxProbes) return bad_request("the request has too many probes");
  if (request->timeout.count() <= 0 || request->timeout > kMaxProbeTimeout) {
    return bad_request("the probe timeout is out of range");
  }
  return request;
}

void ProbeResult::json_fields(api::JsonFields& f) {
  f.required("outcome", api::Named{outcome, kProbeOutcomes});
  f("error", error);
}

Result<std::vector<ProbeResult>> parse_probe_results(const api::Value& list, std::size_t count) {
  if (list.items().size() != count) return bad_request("the probe results are incomplete");
  auto results = api::decode_record<std::vector<ProbeResult>>(list);
  if (!results) return bad_request(results.error().message);
  return results;
}

}  // namespace skiff::agent
