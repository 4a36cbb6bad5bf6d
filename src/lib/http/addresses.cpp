#include "skiff/lib/http/addresses.hpp"

#include <netdb.h>

#include <boost/asio/ip/address.hpp>

#include "sockets.hpp"

namespace skiff::http {

bool is_allowed_destination(const std::string& text) {
  boost::system::error_code malformed;
  const auto address = asio::ip::make_address(text, malformed);
  if (malformed || address.is_loopback() || address.is_unspecified() || address.is_multicast()) {
    return false;
  }
  if (address.is_v4()) return address.to_v4().to_uint() >> 16U != 0xa9fe;  // 169.254.0.0/16
  return !address.to_v6().is_link_local() && !address.to_v6().is_v4_mapped();
}

Result<std::vector<std::string>> resolve_addresses(const std::string& host) {
  SKIFF_TRY(const std::vector<Endpoint> endpoints, resolve(host, 0));
  std::vector<std::string> out;
  for (const Endpoint& endpoint : endpoints) out.push_back(endpoint.address().to_string());
  return out;
}

}  // namespace skiff::http
