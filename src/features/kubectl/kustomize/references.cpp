// Updates the fields that refer to other objects by name.
#include <algorithm>
#include <map>

#include "kustomize/resources.hpp"

namespace skiff::kubectl::kustomize {
namespace {

struct Reference {
  std::string_view targets;    // kinds
  std::string_view referrers;  // kinds
  std::string_view path;       // "~" stands for the pod spec
  std::string_view annotation = {};
};

// These are the kinds that Kustomize covers.
constexpr std::string_view kConfigUsers =
    "Pod PodTemplate Deployment ReplicaSet DaemonSet StatefulSet Job CronJob";
constexpr std::string_view kWorkloads =
    "Pod Deployment ReplicationController DaemonSet StatefulSet Job CronJob";
constexpr std::string_view kBindings = "RoleBinding ClusterRoleBinding";

constexpr Reference kReferences[] = {
    {"ConfigMap", kConfigUsers, "~/volumes/configMap/name"},
    {"ConfigMap", kConfigUsers, "~/volumes/projected/sources/configMap/name"},
    {"ConfigMap", kConfigUsers, "~/containers/env/valueFrom/configMapKeyRef/name"},
    {"ConfigMap", kConfigUsers, "~/containers/envFrom/configMapRef/name"},
    {"ConfigMap", kConfigUsers, "~/initContainers/env/valueFrom/configMapKeyRef/name"},
    {"ConfigMap", kConfigUsers, "~/initContainers/envFrom/configMapRef/name"},
    {"ConfigMap", "Role ClusterRole", "rules/resourceNames"},
    {"ConfigMap", "Ingress", "", "nginx.ingress.kubernetes.io/fastcgi-params-configmap"},
    {"Secret", kConfigUsers, "~/volumes/secret/secretName"},
    {"Secret", kConfigUsers, "~/volumes/projected/sources/secret/name"},
    {"Secret", kConfigUsers, "~/containers/env/valueFrom/secretKeyRef/name"},
    {"Secret", kConfigUsers, "~/containers/envFrom/secretRef/name"},
    {"Secret", kConfigUsers, "~/initContainers/env/valueFrom/secretKeyRef/name"},
    {"Secret", kConfigUsers, "~/initContainers/envFrom/secretRef/name"},
    {"Secret", kConfigUsers, "~/imagePullSecrets/name"},
    {"Secret", "Service", "~/containers/env/valueFrom/secretKeyRef/name"},  // of Knative
    {"Secret", "ServiceAccount", "imagePullSecrets/name"},
    {"Secret", "Role ClusterRole", "rules/resourceNames"},
    {"Secret", "Ingress", "spec/tls/secretName"},
    {"Secret", "Ingress", "", "ingress.kubernetes.io/auth-secret"},
    {"Secret", "Ingress", "", "nginx.ingress.kubernetes.io/auth-secret"},
    {"Secret", "Ingress", "", "nginx.ingress.kubernetes.io/auth-tls-secret"},
    {"Secret", "StorageClass", "parameters/secretName"},
    {"Secret", "StorageClass", "parameters/adminSecretName"},
    {"Secret", "StorageClass", "parameters/userSecretName"},
    {"Secret", "StorageClass", "parameters/secretRef"},
    {"Secret", "PersistentVolume", "spec/azureFile/secretName"},
    {"Service", "StatefulSet", "spec/serviceName"},
    {"Service", "Ingress", "spec/rules/http/paths/backend/service/name"},
    {"Service", "Ingress", "spec/defaultBackend/service/name"},
    {"Service", "APIService", "spec/service/name"},
    {"Service", "MutatingWebhookConfiguration ValidatingWebhookConfiguration",
     "webhooks/clientConfig/service"},
    {"Role ClusterRole", kBindings, "roleRef/name"},
    {"ServiceAccount", kBindings, "subjects"},
    {"ServiceAccount", kWorkloads, "~/serviceAccountName"},
    {"PersistentVolumeClaim", kWorkloads, "~/volumes/persistentVolumeClaim/claimName"},
    {"PersistentVolume", "PersistentVolumeClaim", "spec/volumeName"},
    {"PersistentVolume", "ClusterRole", "rules/resourceNames"},
    {"StorageClass", "PersistentVolume PersistentVolumeClaim", "spec/storageClassName"},
    {"StorageClass", "StatefulSet", "spec/volumeClaimTemplates/spec/storageClassName"},
    {"PriorityClass", kWorkloads, "~/priorityClassName"},
    {"Deployment", "HorizontalPodAutoscaler", "spec/scaleTargetRef/name"},
    {"StatefulSet", "HorizontalPodAutoscaler", "spec/scaleTargetRef/name"},
    {"ReplicaSet ReplicationController", "HorizontalPodAutoscaler", "spec/scaleTargetRef/name"},
    {"ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding", "spec/policyName"},
};

std::vector<Value*> referring_fields(Item& item, const std::string& kind, const Reference& rule) {
  if (!rule.annotation.empty()) {
    Value* field = item.object.member("metadata").member("annotations").find(rule.annotation);
    return field != nullptr ? std::vector{field} : std::vector<Value*>();
  }
  if (!rule.path.starts_with('~')) return fields_at(item.object, rule.path);
  const std::string pod_spec = kind == "Pod"           ? "spec"
                               : kind == "PodTemplate" ? "template/spec"
                               : kind == "CronJob"     ? "spec/jobTemplate/spec/template/spec"
                                                       : "spec/template/spec";
  return fields_at(item.object, pod_spec + std::string(rule.path.substr(1)));
}

// Whether `referrer` may refer to an object with `id`.
bool is_visible(const Item& referrer, const Id& id) {
  const Id own = referrer.id();
  if (own.cluster_scoped() || id.cluster_scoped() || own.scope() == id.scope()) return true;
  return id.kind == "ServiceAccount" &&
         std::ranges::any_of(referrer.object["subjects"].items(), [&](const Value& subject) {
           return subject["namespace"].as_string() == id.ns;
         });
}

// Whether the outermost prefixes or suffixes of two objects are the same.
bool same_ending(const std::vector<std::string>& a, const std::vector<std::string>& b,
                 bool allow_empty) {
  if (a.empty() || b.empty()) return allow_empty || a.size() == b.size();
  const auto common = std::min(std::ssize(a), std::ssize(b));
  return std::equal(a.end() - common, a.end(), b.end() - common);
}

class Resolver {
 public:
  explicit Resolver(const Items& items) {
    for (const Item& item : items) {
      for (const Id& id : item.previous) {
        auto& list = by_previous_name_[id.name];
        if (list.empty() || list.back() != &item) list.push_back(&item);
      }
    }
  }

  // `field` is a name, a map with a name and a namespace, or a list of these.
  Result<void> update(Value& field, const Item& referrer, std::string_view kinds) {
    if (field.is_array()) {
      for (Value& element : field.mutable_items()) SKIFF_CHECK(update(element, referrer, kinds));
      return {};
    }
    const std::string name = (field.is_object() ? field["name"] : field).as_string();
    const auto found = candidates(name, field["namespace"], referrer, kinds);
    if (found.empty()) return {};
    const Id id = found[0]->id();
    for (const Item* other : found) {
      if (other->id().name == id.name && (!field.is_object() || other->id().ns == id.ns)) continue;
      return bad_request(fmt::format("the name {} in {} can refer to both {} and {}", name,
                                     referrer.id().text(), id.text(), other->id().text()));
    }
    (field.is_object() ? field.member("name") : field) = id.name;
    if (field.is_object() && !id.ns.empty()) field.set("namespace", id.ns);
    return {};
  }

 private:
  std::vector<const Item*> candidates(const std::string& name, const Value& ns,
                                      const Item& referrer, std::string_view kinds) {
    std::vector<const Item*> out = by_previous_name_[name];
    std::erase_if(out, [&](const Item* item) {
      return !is_one_of(item->original_id().kind, kinds) || !is_visible(referrer, item->id());
    });
    if (ns.is_string()) {
      const auto was_there = [&](const Item* i) {
        return i->original_id().scope() == ns.as_string();
      };
      const bool by_original = std::ranges::any_of(out, was_there);
      std::erase_if(out, [&](const Item* item) {
        return by_original ? !was_there(item) : item->id().scope() != ns.as_string();
      });
    }
    // One base may be included several times with different prefixes or suffixes.
    for (const bool allow_empty : {true, false}) {
      if (out.size() < 2) break;
      std::erase_if(out, [&](const Item* item) {
        return !same_ending(item->prefixes, referrer.prefixes, allow_empty) ||
               !same_ending(item->suffixes, referrer.suffixes, allow_empty);
      });
    }
    return out;
  }

  std::map<std::string, std::vector<const Item*>> by_previous_name_;
};

}  // namespace

Result<void> update_references(Items& items) {
  Resolver resolver(items);
  for (Item& item : items) {
    const std::string kind = item.original_id().kind;
    for (const Reference& rule : kReferences) {
      if (!is_one_of(kind, rule.referrers)) continue;
      const std::string targets(rule.path == "roleRef/name"
                                    ? item.object["roleRef"]["kind"].as_string_or(rule.targets)
                                    : rule.targets);
      for (Value* field : referring_fields(item, kind, rule)) {
        SKIFF_CHECK(resolver.update(*field, item, targets));
      }
    }
  }
  return {};
}

}  // namespace skiff::kubectl::kustomize
