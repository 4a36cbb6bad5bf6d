#include "policy/policy.hpp"

#include <fmt/format.h>
#include <re2/re2.h>

#include <algorithm>

namespace skiff::ingress {
namespace {

std::unique_ptr<const re2::RE2> compile_if_set(const std::string& pattern) {
  if (pattern.empty()) return nullptr;
  return std::make_unique<const re2::RE2>(pattern, re2::RE2::Latin1);
}

}  // namespace

AddressSet::AddressSet(const nginx::Cidrs& cidrs) {
  for (const std::string& cidr : cidrs) prefixes_.push_back(netlink::Prefix::parse(cidr).value());
}

bool AddressSet::contains(const std::string& address) const {
  if (prefixes_.empty()) return false;
  const auto parsed = netlink::IpAddress::parse(address.substr(0, address.find('%')));
  return parsed && std::ranges::any_of(prefixes_, [&](auto& p) { return p.contains(*parsed); });
}

Policy::Policy(Env env, std::string unique_id, const PolicySource& source)
    : id(std::move(unique_id)),
      settings(nginx::parse_annotations(*source.ingress)),
      credentials(source.credentials),
      allowed(settings.allowed_sources),
      denied(settings.denied_sources),
      unlimited(settings.rate_limits.exempt),
      subject_pattern(
          compile_if_set(settings.client_auth ? settings.client_auth->subject_pattern : "")),
      canary_pattern(compile_if_set(settings.canary ? settings.canary->header_pattern : "")),
      users(env, credentials.htpasswd) {}

Policy::~Policy() = default;

void Policies::update(const Updates<PolicySource>& policies) {
  for (const auto& [name, entry] : policies) {
    policies_.erase(name);
    if (!entry) continue;
    auto policy = std::make_shared<Policy>(env_, fmt::to_string(++last_id_), *entry);
    // The routes that refuse an invalid Ingress arrive after its policy.
    if (policy->settings.invalid.empty()) policies_.emplace(name, std::move(policy));
  }
}

PolicyPtr Policies::find(const std::string& name) const {
  const auto found = policies_.find(name);
  return found == policies_.end() ? nullptr : found->second;
}

}  // namespace skiff::ingress
