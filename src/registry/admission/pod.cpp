// Admission plugins for new pods: ServiceAccount, Priority, DefaultTolerationSeconds.
#include "errors.hpp"
#include "keys.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/registry/scan.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::admission {
namespace {

namespace corev1 = api::corev1;

constexpr std::string_view kTokenPath = "/var/run/secrets/kubernetes.io/serviceaccount";
constexpr std::string_view kTokenVolume = "kube-api-access-";
constexpr std::string_view kRootCertificates = "kube-root-ca.crt";
// A bit more than an hour: kubelets renew at 80%, long before.
constexpr std::int64_t kTokenSeconds = 3607;
constexpr std::int64_t kTolerationSeconds = 300;
constexpr std::int64_t kSharedMode = 0644;

const std::string& pod_name(const Value& pod) { return api::object_meta(pod).name(); }

bool is_mirror(const Value& pod) {
  return api::object_meta(pod).annotations().contains("kubernetes.io/config.mirror");
}

bool mounts_token(corev1::Container container) {
  return std::ranges::any_of(container.volume_mounts(),
                             [](auto mount) { return mount.mount_path() == kTokenPath; });
}

// The token, the cluster's root certificates and the namespace, projected into one directory
// (KEP-1205).
Value token_volume(std::string name) {
  Value token = Value::object({{"expirationSeconds", kTokenSeconds}, {"path", "token"}});
  Value ca_items = Value::array({Value::object({{"key", "ca.crt"}, {"path", "ca.crt"}})});
  Value ca = Value::object({{"name", kRootCertificates}, {"items", std::move(ca_items)}});
  Value field = Value::object({{"apiVersion", "v1"}, {"fieldPath", "metadata.namespace"}});
  Value down_item = Value::object({{"path", "namespace"}, {"fieldRef", std::move(field)}});
  Value down = Value::object({{"items", Value::array({std::move(down_item)})}});
  Value sources = Value::array({Value::object({{"serviceAccountToken", std::move(token)}}),
                                Value::object({{"configMap", std::move(ca)}}),
                                Value::object({{"downwardAPI", std::move(down)}})});
  Value projected = Value::object({{"sources", std::move(sources)}, {"defaultMode", kSharedMode}});
  return Value::object({{"name", std::move(name)}, {"projected", std::move(projected)}});
}

void mount_token(Call& call, Value& pod) {
  Value& spec = pod.member("spec");
  bool needed = false;
  const corev1::PodSpec view(spec);
  for (const auto list : {view.init_containers(), view.containers()}) {
    for (const auto c : list) needed = needed || !mounts_token(c);
  }
  if (!needed) return;
  std::string name;
  for (const auto v : view.volumes()) {
    if (v.name().starts_with(kTokenVolume) && v.has_projected()) {
      name = v.name();
    }
  }
  if (name.empty()) {
    name = std::string(kTokenVolume) + call.core.env.random->name_suffix(5);
    spec.member("volumes").push_back(token_volume(name));
  }
  const Value mount =
      Value::object({{"name", name}, {"readOnly", true}, {"mountPath", kTokenPath}});
  for (const std::string_view list : {"initContainers", "containers"}) {
    Value* containers = spec.find(list);
    if (!containers) continue;
    for (Value& c : containers->mutable_items()) {
      if (!mounts_token(corev1::Container(c))) c.member("volumeMounts").push_back(mount);
    }
  }
}

struct Class {
  std::string name;
  std::int64_t value = 0;
  std::string preemption = "PreemptLowerPriority";
};

Class class_of(const store::Item& item) {
  Class out;
  out.name = std::string(keys::name_of(item.key));
  out.value = scan::integer(scan::find(item.value, {"value"}));
  const std::string policy = scan::text(scan::find(item.value, {"preemptionPolicy"}));
  if (!policy.empty()) out.preemption = policy;
  return out;
}

Result<Class> class_for(Call& call, const Value& pod) {
  const std::string& name = corev1::Pod(pod).spec().priority_class_name();
  if (!name.empty()) {
    const ItemPtr item = call.core.find("scheduling.k8s.io", "priorityclasses", "", name);
    if (item) return class_of(*item);
    return errors::forbidden(call.resource, pod_name(pod),
                             "no PriorityClass with name " + name + " was found");
  }
  std::optional<Class> fallback;
  for (const ItemPtr& item : call.core.all("scheduling.k8s.io", "priorityclasses", "")) {
    if (scan::find(item->value, {"globalDefault"}) != "true") continue;
    Class c = class_of(*item);
    if (!fallback || c.value < fallback->value) fallback = std::move(c);
  }
  return fallback.value_or(Class{});
}

}  // namespace

Result<void> service_account(Call& call, Value& pod) {
  if (is_mirror(pod)) return {};
  Value& spec = pod.member("spec");
  const corev1::PodSpec view(spec);
  std::string name = view.service_account_name();
  if (name.empty()) name = view.service_account();
  if (name.empty()) name = "default";
  spec.set("serviceAccountName", name);
  spec.set("serviceAccount", name);
  const std::string& ns = call.target.ns;
  const ItemPtr account = call.core.find("", "serviceaccounts", ns, name);
  if (!account) {
    return errors::forbidden(call.resource, pod_name(pod),
                             "error looking up service account " + ns + "/" + name +
                                 ": serviceaccount \"" + name + "\" not found");
  }
  bool mount = scan::find(account->value, {"automountServiceAccountToken"}) != "false";
  if (view.has_automount_service_account_token()) mount = view.automount_service_account_token();
  if (mount) mount_token(call, pod);
  const std::string_view secrets = scan::find(account->value, {"imagePullSecrets"});
  if (!secrets.empty() && view.image_pull_secrets().empty()) {
    SKIFF_TRY(Value parsed, api::parse_json(secrets));
    spec.set("imagePullSecrets", std::move(parsed));
  }
  return {};
}

Result<void> priority(Call& call, Value& pod) {
  SKIFF_TRY(const Class chosen, class_for(call, pod));
  Value& spec = pod.member("spec");
  const corev1::PodSpec view(spec);
  if (view.has_priority() && view.priority() != chosen.value) {
    return errors::forbidden(
        call.resource, pod_name(pod),
        "the integer value of priority (" + std::to_string(view.priority()) +
            ") must not be provided in pod spec; priority admission controller computed " +
            std::to_string(chosen.value) + " from the given PriorityClass name");
  }
  const std::string& policy = view.preemption_policy().str();
  if (!policy.empty() && policy != chosen.preemption) {
    return errors::forbidden(
        call.resource, pod_name(pod),
        "the string value of PreemptionPolicy (" + policy +
            ") must not be provided in pod spec; priority admission controller computed " +
            chosen.preemption + " from the given PriorityClass name");
  }
  if (!chosen.name.empty()) spec.set("priorityClassName", chosen.name);
  spec.set("priority", chosen.value);
  spec.set("preemptionPolicy", chosen.preemption);
  return {};
}

void default_tolerations(Value& pod) {
  Value& spec = pod.member("spec");
  for (const std::string_view key :
       {"node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"}) {
    bool tolerated = false;
    for (const auto t : corev1::PodSpec(spec).tolerations()) {
      const std::string& have = t.key();
      const auto effect = t.effect();
      tolerated = tolerated || ((have == key || have.empty()) &&
                                (effect == corev1::TaintEffect::kNoExecute || effect.empty()));
    }
    if (tolerated) continue;
    Value toleration = Value::object({{"key", key},
                                      {"operator", "Exists"},
                                      {"effect", "NoExecute"},
                                      {"tolerationSeconds", kTolerationSeconds}});
    spec.member("tolerations").push_back(std::move(toleration));
  }
}

namespace {

void add_missing(Value& doc, const Value& old, std::string_view member) {
  if (!doc.has(member) && old.has(member)) doc.set(member, old[member]);
}

// The volume with the token, and where it is mounted.
void keep_token(Value& spec, corev1::PodSpec old) {
  std::string name;
  for (const auto v : old.volumes()) {
    if (!v.name().starts_with(kTokenVolume)) continue;
    const auto have = corev1::PodSpec(spec).volumes().json().items();
    if (std::find(have.begin(), have.end(), v.json()) != have.end()) return;
    name = v.name();
    spec.member("volumes").push_back(v.json());
  }
  if (name.empty()) return;
  for (const auto& [list, before] : {std::pair("initContainers", old.init_containers()),
                                     std::pair("containers", old.containers())}) {
    Value* containers = spec.find(list);
    if (!containers) continue;
    for (std::size_t i = 0; i < containers->size(); ++i) {
      Value& container = containers->mutable_items()[i];
      for (const auto mount : before[i].volume_mounts()) {
        if (mount.name() != name || mounts_token(corev1::Container(container))) continue;
        container.member("volumeMounts").push_back(mount.json());
      }
    }
  }
}

}  // namespace

void keep_added(const Core& core, Value& pod, const Value& old) {
  Value& spec = pod.member("spec");
  for (const std::string_view name :
       {"serviceAccountName", "serviceAccount", "priority", "priorityClassName", "preemptionPolicy",
        "imagePullSecrets"}) {
    add_missing(spec, corev1::Pod(old).spec().json(), name);
  }
  if (core.has(Plugin::default_toleration_seconds)) default_tolerations(pod);
  keep_token(spec, corev1::Pod(old).spec());
}

}  // namespace skiff::registry::admission
