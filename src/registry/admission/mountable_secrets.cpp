// The validating part of ServiceAccount admission. With `kubernetes.io/enforce-mountable-secrets`,
// pods may reference, by any means, only the Secrets that their ServiceAccount lists
// (CVE-2023-2728, CVE-2024-3177).
#include <algorithm>

#include "errors.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::admission {
namespace {

constexpr const char* kMark = "kubernetes.io/enforce-mountable-secrets";

bool names(const Value& references, const Value& secret) {
  const auto all = references.items();
  return std::any_of(all.begin(), all.end(), [&](const Value& r) { return r["name"] == secret; });
}

// Complains of the first secret that the account does not lend.
class SecretChecker {
 public:
  explicit SecretChecker(const api::Object& account)
      : name_(account.name()), secrets_(account["secrets"]), pulls_(account["imagePullSecrets"]) {}

  void volumes(const Value& pod) {
    for (const Value& v : pod["spec"]["volumes"].items()) {
      if (!v["secret"].is_null()) want(v["secret"]["secretName"], "volume with secret.secretName");
      for (const Value& source : v["projected"]["sources"].items()) {
        if (!source["secret"].is_null())
          want(source["secret"]["name"], "volume with a projected secret");
      }
    }
  }
  void containers(const Value& pod, const char* list, const std::string& word) {
    for (const Value& c : pod["spec"][list].items()) {
      const std::string who = word + " " + c["name"].as_string();
      for (const Value& e : c["env"].items()) {
        const Value& reference = e["valueFrom"]["secretKeyRef"];
        if (reference.is_null()) continue;
        want(reference["name"],
             who + " with envVar " + e["name"].as_string() + " referencing secret.secretName");
      }
      for (const Value& e : c["envFrom"].items()) {
        if (e["secretRef"].is_null()) continue;
        want(e["secretRef"]["name"], who + " with envFrom referencing secret.secretName");
      }
    }
  }
  void pulls(const Value& pod) {
    const auto all = pod["spec"]["imagePullSecrets"].items();
    for (std::size_t i = 0; i < all.size() && problem_.empty(); ++i) {
      if (names(pulls_, all[i]["name"])) continue;
      problem_ = "imagePullSecrets[" + std::to_string(i) + "].name=\"" +
                 all[i]["name"].as_string() + "\" is not allowed because service account " + name_ +
                 " does not reference that imagePullSecret";
    }
  }
  const std::string& problem() const { return problem_; }

 private:
  void want(const Value& secret, const std::string& what) {
    if (!problem_.empty() || names(secrets_, secret)) return;
    problem_ = what + "=\"" + secret.as_string() + "\" is not allowed because service account " +
               name_ + " does not reference that secret";
  }

  std::string name_;
  const Value& secrets_;
  const Value& pulls_;
  std::string problem_;
};

}  // namespace

Result<void> mountable_secrets(const Call& call, const Value& pod, bool only_ephemeral) {
  const std::string& name = pod["spec"]["serviceAccountName"].as_string();
  const ItemPtr item = call.core.find("", "serviceaccounts", call.target.ns, name);
  if (!item || item->value.find(kMark) == std::string::npos) return {};
  const ObjectPtr account = object_of(item);
  if (account->metadata()["annotations"][kMark].as_string() != "true") return {};
  SecretChecker checker(*account);
  if (only_ephemeral) {
    checker.containers(pod, "ephemeralContainers", "ephemeral container");
  } else {
    checker.volumes(pod);
    checker.containers(pod, "initContainers", "init container");
    checker.containers(pod, "containers", "container");
    checker.pulls(pod);
  }
  if (checker.problem().empty()) return {};
  return errors::forbidden(call.resource, pod["metadata"]["name"].as_string(), checker.problem());
}

}  // namespace skiff::registry::admission
