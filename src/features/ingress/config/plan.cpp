#include "config/plan.hpp"

#include <algorithm>

#include "skiff/api/helpers/views.hpp"
#include "skiff/features/ingress/support.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/addresses.hpp"

namespace skiff::ingress {
namespace {

// The name that the Service's port has in its slices; null when it has no such port.
const api::String* port_name(corev1::Service service, const std::string& wanted) {
  const std::optional<std::int64_t> number = parse_integer(wanted);
  for (const auto port : service.spec().ports()) {
    if (port.name() == wanted || port.port() == number) return &port.name();
  }
  return nullptr;
}

// The prefix of a port's endpoints.
std::string_view scheme_of(corev1::Service service, api::discoveryv1::EndpointPort port) {
  const auto& protocol = port.app_protocol();
  const auto& annotation = service.annotations()[kTraefikScheme];
  if (protocol == "kubernetes.io/h2c" || annotation == "h2c") return kH2c;
  return protocol == "https" || protocol == "kubernetes.io/wss" || annotation == "https" ? kHttps
                                                                                         : "";
}

}  // namespace

Duration planning_period(std::size_t parts) {
  return std::min<Duration>(1s, 500us * static_cast<std::int64_t>(parts));
}

std::string authority_of(const std::string& address, std::string_view port) {
  return bracket_host(address) + ":" + std::string(port);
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

std::vector<std::string> endpoints_of(
    const PoolSource& pool, corev1::Service service,
    const std::vector<Ptr<api::discoveryv1::EndpointSlice>>& slices, std::size_t max) {
  const api::String* name = port_name(service, pool.port);
  if (name == nullptr) return {};
  std::vector<std::string> ready, terminating;
  for (const auto& slice : slices) {
    for (const auto port : slice->ports()) {
      const bool tcp = port.protocol().empty() || port.protocol() == corev1::Protocol::kTCP;
      if (port.name() != *name || !tcp) continue;
      const std::string scheme(scheme_of(service, port));
      const std::string number = fmt::to_string(port.port());
      for (const auto endpoint : slice->endpoints()) {
        const auto conditions = endpoint.conditions();
        const bool is_ready = !conditions.has_ready() || conditions.ready();
        const auto& address = endpoint.addresses()[0];
        std::vector<std::string>& list = is_ready ? ready : terminating;
        if (!(is_ready || conditions.serving()) || list.size() >= max) continue;
        if (!http::is_allowed_destination(address)) continue;
        list.push_back(scheme + authority_of(address, number));
      }
    }
  }
  std::vector<std::string>& chosen = ready.empty() ? terminating : ready;
  std::ranges::sort(chosen);
  chosen.erase(std::unique(chosen.begin(), chosen.end()), chosen.end());
  return std::move(chosen);
}

std::vector<CertificateUse> certificates_of(networkingv1::Ingress ingress) {
  std::vector<CertificateUse> out;
  for (const auto tls : ingress.spec().tls()) {
    if (tls.secret_name().empty()) continue;
    out.push_back(
        {{ingress.ns(), tls.secret_name()}, api::to_vector(tls.hosts()), {ingress.ns(), ""}});
  }
  return out;
}

}  // namespace skiff::ingress
