#include "auth/certificate_plan.hpp"

#include <algorithm>
#include <set>

namespace skiff::controllers {
namespace {

constexpr std::string_view kClientSigner = "kubernetes.io/kube-apiserver-client";
constexpr std::string_view kKubeletClientSigner = "kubernetes.io/kube-apiserver-client-kubelet";
constexpr std::string_view kKubeletServingSigner = "kubernetes.io/kubelet-serving";
constexpr std::string_view kNodePrefix = "system:node:";
constexpr const char* kNodesGroup = "system:nodes";
constexpr Duration kLifetime = std::chrono::hours(24 * 365);

bool is_denied_or_failed(Csr request) {
  return api::is_condition_true(request, "Denied") || api::is_condition_true(request, "Failed");
}

bool has_no_sans(const pki::SigningRequest& r) {
  return r.dns_names.empty() && r.ip_addresses.empty() && r.email_addresses.empty() &&
         r.uris.empty();
}

std::set<std::string> usages_of(Csr request) {
  std::set<std::string> usages;
  for (const auto usage : request.spec().usages()) usages.insert(usage.str());
  return usages;
}

// Allows "digital signature" and "key encipherment" besides the `required` usages.
Result<void> check_usages(Csr request, std::initializer_list<std::string> required) {
  std::set<std::string> usages = usages_of(request);
  for (const std::string& usage : required) {
    if (usages.erase(usage) == 0) return invalid("usages did not match: missing \"" + usage + '"');
  }
  usages.erase("digital signature");
  usages.erase("key encipherment");
  if (usages.empty()) return {};
  return invalid("usages did not match: \"" + *usages.begin() + "\" is not allowed");
}

Result<void> check_node_subject(const pki::Subject& subject) {
  if (subject.organizations != std::vector<std::string>{kNodesGroup}) {
    return invalid("subject organization is not system:nodes");
  }
  const std::string& name = subject.common_name;
  if (!name.starts_with(kNodePrefix) || name.size() == kNodePrefix.size()) {
    return invalid("subject common name does not begin with system:node:");
  }
  return {};
}

}  // namespace

bool is_pending(Csr request) {
  return !api::is_condition_true(request, "Approved") && !is_denied_or_failed(request);
}

bool awaits_signature(Csr request) {
  return api::is_condition_true(request, "Approved") && !is_denied_or_failed(request) &&
         request.status().certificate().empty();
}

std::vector<std::string> approving_subresources(Csr request, const pki::SigningRequest& parsed) {
  if (request.spec().signer_name() != kKubeletClientSigner || !leaf_options_for(request, parsed))
    return {};
  if (request.spec().username() != parsed.subject.common_name) return {"nodeclient"};
  return {"selfnodeclient", "nodeclient"};
}

bool is_own_serving_request(Csr request, const pki::SigningRequest& parsed,
                            const std::function<bool(const std::string&)>& taken) {
  const auto spec = request.spec();
  const std::string& name = parsed.subject.common_name;
  if (spec.signer_name() != kKubeletServingSigner || !leaf_options_for(request, parsed))
    return false;
  if (!spec.groups().contains(kNodesGroup) || spec.username() != name) return false;
  const std::string own = name.substr(kNodePrefix.size());
  return std::ranges::all_of(parsed.dns_names, [&](const std::string& n) { return n == own; }) &&
         std::ranges::none_of(parsed.ip_addresses, taken);
}

Result<pki::LeafOptions> leaf_options_for(Csr request, const pki::SigningRequest& parsed) {
  const auto& signer = request.spec().signer_name();
  pki::LeafOptions leaf;
  leaf.subject = parsed.subject;
  leaf.dns_names = parsed.dns_names;
  leaf.ip_addresses = parsed.ip_addresses;
  leaf.subject_details = parsed.subject_details;
  leaf.email_addresses = parsed.email_addresses;
  leaf.uris = parsed.uris;
  leaf.digital_signature = usages_of(request).contains("digital signature");
  leaf.key_encipherment = usages_of(request).contains("key encipherment");
  leaf.lifetime = kLifetime;
  if (request.spec().has_expiration_seconds()) {
    leaf.lifetime =
        std::min<Duration>(kLifetime, std::chrono::seconds(request.spec().expiration_seconds()));
  }
  if (signer == kClientSigner) {
    SKIFF_CHECK(check_usages(request, {"client auth"}));
    leaf.client = true;
    leaf.backdate = 5min;  // as upstream; node certificates tolerate more clock skew
  } else if (signer == kKubeletClientSigner) {
    SKIFF_CHECK(check_node_subject(parsed.subject));
    SKIFF_CHECK(check_usages(request, {"digital signature", "client auth"}));
    if (!has_no_sans(parsed))
      return invalid("subject alternative names are not allowed in a client certificate");
    leaf.client = true;
  } else if (signer == kKubeletServingSigner) {
    SKIFF_CHECK(check_node_subject(parsed.subject));
    SKIFF_CHECK(check_usages(request, {"digital signature", "server auth"}));
    const bool none = parsed.dns_names.empty() && parsed.ip_addresses.empty();
    if (none || !parsed.email_addresses.empty() || !parsed.uris.empty()) {
      return invalid(
          "subject alternative names are required and must be DNS names or IP addresses");
    }
    leaf.server = true;
  } else {
    return Error{Code::not_found, "unknown signer " + signer};
  }
  return leaf;
}

}  // namespace skiff::controllers
