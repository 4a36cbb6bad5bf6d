#include "config/plan.hpp"

#include <algorithm>

#include "skiff/base/text.hpp"
#include "skiff/http/addresses.hpp"
#include "skiff/ingress/support.hpp"

namespace skiff::ingress {
namespace {

// The name that the Service's port has in its slices; null when it has no such port.
const std::string* port_name(const Value& service, const std::string& wanted) {
  const std::optional<std::int64_t> number = parse_integer(wanted);
  for (const Value& port : service["spec"]["ports"].items()) {
    const std::string& name = port["name"].as_string();
    if (name == wanted || port["port"].as_int() == number) return &name;
  }
  return nullptr;
}

// The prefix of a port's endpoints.
std::string_view scheme_of(const Value& service, const Value& port) {
  const std::string& protocol = port["appProtocol"].as_string();
  const std::string& annotation = service["metadata"]["annotations"][kTraefikScheme].as_string();
  if (protocol == "kubernetes.io/h2c" || annotation == "h2c") return kH2c;
  return protocol == "https" || protocol == "kubernetes.io/wss" || annotation == "https" ? kHttps
                                                                                         : "";
}

}  // namespace

std::string authority_of(const std::string& address, std::string_view port) {
  const bool v6 = address.find(':') != std::string::npos;
  return (v6 ? "[" + address + "]" : address) + ":" + std::string(port);
}

PoolSource PoolSource::parse(const std::string& name) {
  const std::size_t slash = name.find('/');
  const std::size_t colon = name.rfind(':');
  const bool host = name[slash + 1] == '@';
  const std::size_t begin = slash + (host ? 2 : 1);
  return {{name.substr(0, slash), name.substr(begin, colon - begin)},
          name.substr(colon + 1),
          host ? Kind::host : Kind::service};
}

std::vector<std::string> endpoints_of(const PoolSource& pool, const Value& service,
                                      const std::vector<api::ObjectPtr>& slices, std::size_t max) {
  const std::string* name = port_name(service, pool.port);
  if (name == nullptr) return {};
  std::vector<std::string> ready, leaving;
  for (const api::ObjectPtr& slice : slices) {
    for (const Value& port : (*slice)["ports"].items()) {
      if (port["name"].as_string() != *name || port["protocol"].as_string_or("TCP") != "TCP") {
        continue;
      }
      const std::string scheme(scheme_of(service, port));
      const std::string number = std::to_string(port["port"].as_int());
      for (const Value& endpoint : (*slice)["endpoints"].items()) {
        const Value& conditions = endpoint["conditions"];
        const bool is_ready = conditions["ready"].as_bool(true);
        const bool serves = conditions["serving"].as_bool(is_ready);
        const Value& address = endpoint["addresses"][std::size_t{0}];
        std::vector<std::string>& list = is_ready ? ready : leaving;
        if (!(is_ready || serves) || list.size() >= max) continue;
        if (!http::is_allowed_destination(address.as_string())) continue;
        list.push_back(scheme + authority_of(address.as_string(), number));
      }
    }
  }
  std::vector<std::string>& chosen = ready.empty() ? leaving : ready;
  std::ranges::sort(chosen);
  chosen.erase(std::unique(chosen.begin(), chosen.end()), chosen.end());
  return std::move(chosen);
}

std::vector<CertificateUse> certificates_of(const api::Object& ingress) {
  std::vector<CertificateUse> out;
  for (const Value& tls : ingress["spec"]["tls"].items()) {
    CertificateUse use{{ingress.ns(), tls["secretName"].as_string()}, {}};
    for (const Value& host : tls["hosts"].items()) use.hosts.push_back(host.as_string());
    if (!use.secret.name.empty()) out.push_back(std::move(use));
  }
  return out;
}

}  // namespace skiff::ingress
