// Reads the Secrets that an Ingress's annotations refer to, and the CA bundles of the Gateway API.
// The nodes pass the result to the proxy, and the controllers report the problems. No
// I/O.
#pragma once

#include <functional>
#include <map>
#include <string>

#include "nginx/annotations.hpp"

namespace skiff::ingress {

// A field is empty if its Secret is missing or invalid. The proxy then refuses what needs it.
struct Credentials {
  std::string htpasswd;  // lines of "USER:HASH"
  std::string client_ca_pem;
  std::string backend_ca_pem, backend_certificate_pem, backend_key_pem;
  bool operator==(const Credentials&) const = default;
};

// Returns the Secret of this name in the Ingress's namespace, or null.
using SecretLookup = std::function<Ptr<corev1::Secret>(const std::string& name)>;

// Adds a reason to `problems`, by annotation key, for each Secret that cannot be used. The reasons
// contain nothing of a Secret's data.
Credentials load_credentials(const nginx::Annotations& annotations, const SecretLookup& lookup,
                             std::map<std::string, std::string>& problems);

// The decoded value of `key`; "" if there is none.
std::string secret_value(corev1::Secret secret, std::string_view key);

// Reads the CAs of ConfigMaps, and parses each version of a ConfigMap once.
class CaBundles {
 public:
  // The certificates in "ca.crt" as PEM, without anything else that it holds. Fails if there is
  // none, or if they are too large. `config_map` may be null.
  const Result<std::string>& get(const Ptr<corev1::ConfigMap>& config_map);
  // Forgets those that were not read since the last call.
  void forget_unused() { unused_ = std::exchange(used_, {}); }

 private:
  std::map<api::ObjectPtr, Result<std::string>> used_, unused_;
};

}  // namespace skiff::ingress
