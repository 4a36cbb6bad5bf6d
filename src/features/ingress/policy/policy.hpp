// An Ingress's ingress-nginx annotations in the form in which the proxy applies them to requests.
// Everything in this folder is used only on the proxy's event loop.
#pragma once

#include <memory>

#include "config/route.hpp"
#include "policy/basic_auth.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace re2 {
class RE2;
}

namespace skiff::ingress {

class AddressSet {
 public:
  explicit AddressSet(const nginx::Cidrs& cidrs);
  bool contains(const std::string& address) const;

 private:
  std::vector<netlink::Prefix> prefixes_;
};

// Replaced when the annotations or their Secrets change. Requests keep the one they started with.
struct Policy {
  Policy(Env env, std::string id, const PolicySource& source);
  ~Policy();

  const std::string id;  // never reused, so caches can use it in their keys
  const nginx::Annotations settings;
  const Credentials credentials;
  const AddressSet allowed, denied, unlimited;
  const std::unique_ptr<const re2::RE2> subject_pattern, canary_pattern;  // null if not set
  BasicAuthenticator users;
};
using PolicyPtr = std::shared_ptr<Policy>;

class Policies {
 public:
  explicit Policies(Env env) : env_(env) {}

  void update(const Updates<PolicySource>& policies);
  PolicyPtr find(const std::string& name) const;  // null if there is none

 private:
  Env env_;
  std::uint64_t last_id_ = 0;
  std::map<std::string, PolicyPtr> policies_;
};

}  // namespace skiff::ingress
