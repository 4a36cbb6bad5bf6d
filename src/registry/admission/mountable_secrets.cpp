// The validating part of ServiceAccount admission. With `kubernetes.io/enforce-mountable-secrets`,
// pods may reference, by any means, only the Secrets that their ServiceAccount lists
// (CVE-2023-2728, CVE-2024-3177).
#include <set>

#include "admission/steps.hpp"
#include "core/errors.hpp"
#include "skiff/api/helpers/views.hpp"

namespace skiff::registry::admission {
namespace {

namespace corev1 = api::corev1;

constexpr const char* kMark = "kubernetes.io/enforce-mountable-secrets";

std::set<std::string_view> secret_names(auto references) {
  std::set<std::string_view> out;
  for (const auto reference : references) out.insert(reference.name());
  return out;
}

// Complains of the first secret that the account does not lend.
class SecretChecker {
 public:
  explicit SecretChecker(corev1::ServiceAccount account)
      : name_(account.metadata().name()),
        secrets_(secret_names(account.secrets())),
        pulls_(secret_names(account.image_pull_secrets())) {}

  void volumes(corev1::PodSpec spec) {
    for (const auto v : spec.volumes()) {
      if (v.has_secret()) want(v.secret().secret_name(), "volume with secret.secretName");
      for (const auto source : v.projected().sources()) {
        if (source.has_secret()) want(source.secret().name(), "volume with a projected secret");
      }
    }
  }
  void containers(api::ListView<corev1::Container> list, const std::string& word) {
    for (const auto c : list) {
      const std::string who = word + " " + c.name();
      for (const auto e : c.env()) {
        const auto reference = e.value_from().secret_key_ref();
        if (!reference.is_set()) continue;
        want(reference.name(), who + " with envVar " + e.name() + " referencing secret.secretName");
      }
      for (const auto e : c.env_from()) {
        if (!e.has_secret_ref()) continue;
        want(e.secret_ref().name(), who + " with envFrom referencing secret.secretName");
      }
    }
  }
  void pulls(corev1::PodSpec spec) {
    const auto all = spec.image_pull_secrets();
    for (std::size_t i = 0; i < all.size() && problem_.empty(); ++i) {
      if (pulls_.contains(all[i].name())) continue;
      problem_ = "imagePullSecrets[" + std::to_string(i) + "].name=\"" + all[i].name() +
                 "\" is not allowed because service account " + name_ +
                 " does not reference that imagePullSecret";
    }
  }
  const std::string& problem() const { return problem_; }

 private:
  void want(const std::string& secret, const std::string& what) {
    if (!problem_.empty() || secrets_.contains(secret)) return;
    problem_ = what + "=\"" + secret + "\" is not allowed because service account " + name_ +
               " does not reference that secret";
  }

  std::string name_;
  std::set<std::string_view> secrets_, pulls_;
  std::string problem_;
};

}  // namespace

Result<void> mountable_secrets(const Call& call, const Value& pod, bool only_ephemeral) {
  const auto spec = corev1::Pod(pod).spec();
  const std::string& name = spec.service_account_name();
  const ItemPtr item = call.core.find_for(call.context, "serviceaccounts", call.target.ns, name);
  if (!item || item->value.find(kMark) == std::string::npos) return {};
  const ObjectPtr account = object_of(item);
  if (api::object_meta(account->root()).annotations()[kMark] != "true") return {};
  SecretChecker checker{corev1::ServiceAccount(account->root())};
  if (only_ephemeral) {
    checker.containers(api::ephemeral_containers(spec), "ephemeral container");
  } else {
    checker.volumes(spec);
    checker.containers(spec.init_containers(), "init container");
    checker.containers(spec.containers(), "container");
    checker.pulls(spec);
  }
  if (checker.problem().empty()) return {};
  return errors::forbidden(call.resource, api::object_meta(pod).name(), checker.problem());
}

}  // namespace skiff::registry::admission
