// The validating part of ServiceAccount admission. With `kubernetes.io/enforce-mountable-secrets`,
// pods may reference, by any means, only the Secrets that their ServiceAccount lists
// (CVE-2023-2728, CVE-2024-3177).
#include <set>

#include "admission/steps.hpp"
#include "skiff/api/helpers/pod_references.hpp"
#include "skiff/api/helpers/views.hpp"

namespace skiff::registry::admission {
namespace {

namespace corev1 = api::corev1;

constexpr const char* kEnforceAnnotation = "kubernetes.io/enforce-mountable-secrets";

std::set<std::string_view> secret_names(auto references) {
  std::set<std::string_view> out;
  for (const auto reference : references) out.insert(reference.name());
  return out;
}

// Reports the first Secret that the ServiceAccount does not list.
class SecretChecker {
 public:
  explicit SecretChecker(corev1::ServiceAccount account)
      : name_(account.metadata().name()),
        secrets_(secret_names(account.secrets())),
        pull_secrets_(secret_names(account.image_pull_secrets())) {}

  void check_volumes(corev1::PodSpec spec) {
    for (const auto v : spec.volumes()) {
      if (v.has_secret()) check_secret(v.secret().secret_name(), "volume with secret.secretName");
      for (const auto source : v.projected().sources()) {
        if (source.has_secret())
          check_secret(source.secret().name(), "volume with a projected secret");
      }
    }
  }
  void check_containers(api::ListView<corev1::Container> list, const std::string& description) {
    for (const auto c : list) {
      const std::string container = description + " " + c.name();
      for (const auto e : c.env()) {
        const auto reference = e.value_from().secret_key_ref();
        if (!reference.is_set()) continue;
        check_secret(reference.name(),
                     container + " with envVar " + e.name() + " referencing secret.secretName");
      }
      for (const auto e : c.env_from()) {
        if (!e.has_secret_ref()) continue;
        check_secret(e.secret_ref().name(),
                     container + " with envFrom referencing secret.secretName");
      }
    }
  }
  void check_pull_secrets(corev1::PodSpec spec) {
    const auto all = spec.image_pull_secrets();
    for (std::size_t i = 0; i < all.size() && problem_.empty(); ++i) {
      if (pull_secrets_.contains(all[i].name())) continue;
      problem_ = fmt::format(
          "imagePullSecrets[{}].name=\"{}\" is not allowed because service account {} does not "
          "reference that imagePullSecret",
          i, all[i].name(), name_);
    }
  }
  const std::string& problem() const { return problem_; }

 private:
  void check_secret(const std::string& secret, const std::string& what) {
    if (!problem_.empty() || secrets_.contains(secret)) return;
    problem_ = what + "=\"" + secret + "\" is not allowed because service account " + name_ +
               " does not reference that secret";
  }

  std::string name_;
  std::set<std::string_view> secrets_, pull_secrets_;
  std::string problem_;
};

bool enforces_mountable_secrets(const ItemPtr& account) {
  constexpr std::string_view kTrue[] = {"1", "t", "T", "true", "True", "TRUE"};    // as in Go
  if (account->value.find(kEnforceAnnotation) == std::string::npos) return false;  // saves parsing
  const ObjectPtr object = object_of(account);
  const std::string_view value = api::object_meta(object->root()).annotations()[kEnforceAnnotation];
  return std::ranges::count(kTrue, value) > 0;
}

}  // namespace

// A kubelet reads a static pod from its file, and gets no Secrets or tokens for it.
Result<void> check_mirror_pod(const Call& call, const Value& pod) {
  const auto spec = corev1::Pod(pod).spec();
  if (!spec.service_account_name().empty())
    return forbid(call, pod, "a mirror pod may not reference service accounts");
  for (const std::string& reference : api::referenced_objects(pod)) {
    if (reference.starts_with("secrets/"))
      return forbid(call, pod, "a mirror pod may not reference secrets");
  }
  for (const auto volume : spec.volumes()) {
    for (const auto source : volume.projected().sources()) {
      if (source.has_service_account_token())
        return forbid(call, pod, "a mirror pod may not project a ServiceAccount token");
    }
  }
  return {};
}

Result<void> check_service_account(Call& call, const AdmissionRequest& request) {
  const bool only_ephemeral = call.target.subresource == "ephemeralcontainers";
  if (!only_ephemeral && !creates_object(request)) return {};
  const Value& pod = *request.object;
  if (!only_ephemeral && is_mirror(pod)) return check_mirror_pod(call, pod);
  SKIFF_TRY(const ItemPtr item, service_account_of(call, pod));  // a webhook may have changed it
  if (!enforces_mountable_secrets(item)) return {};
  const ObjectPtr account = object_of(item);
  const auto spec = corev1::Pod(pod).spec();
  SecretChecker checker{corev1::ServiceAccount(account->root())};
  if (only_ephemeral) {
    checker.check_containers(api::ephemeral_containers(spec), "ephemeral container");
  } else {
    checker.check_volumes(spec);
    checker.check_containers(spec.init_containers(), "init container");
    checker.check_containers(spec.containers(), "container");
    checker.check_pull_secrets(spec);
  }
  if (checker.problem().empty()) return {};
  return forbid(call, pod, checker.problem());
}

}  // namespace skiff::registry::admission
