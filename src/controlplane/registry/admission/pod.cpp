// Admission plugins for new pods: ServiceAccount, Priority, DefaultTolerationSeconds.
#include "admission/steps.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/scheduling.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/scheduling.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::admission {
namespace {

namespace corev1 = api::corev1;

using api::schedulingv1::PriorityClass;
using pods::kTokenPath;
using pods::kTokenVolumePrefix;
using pods::mounts_token;

constexpr std::string_view kRootCertificates = "kube-root-ca.crt";
// The value that upstream uses. The kubelet renews a token after 80% of its lifetime.
constexpr std::int64_t kTokenSeconds = 3607;
constexpr std::int64_t kTolerationSeconds = 300;
constexpr std::int64_t kTokenVolumeMode = 0644;

// Adds a volume that projects the token, the cluster's CA certificates and the namespace
// (KEP-1205).
void add_token_volume(api::Editor<corev1::PodSpec> spec, const std::string& name) {
  const auto projected = spec.volumes().add().set_name(name).projected();
  const auto sources = projected.sources();
  sources.add().service_account_token().set_expiration_seconds(kTokenSeconds).set_path("token");
  const auto config_map = sources.add().config_map().set_name(kRootCertificates);
  config_map.items().add().set_key("ca.crt").set_path("ca.crt");
  const auto namespace_file = sources.add().downward_api().items().add().set_path("namespace");
  namespace_file.field_ref().set_api_version("v1").set_field_path("metadata.namespace");
  projected.set_default_mode(kTokenVolumeMode);
}

void mount_token(Call& call, Value& pod) {
  const auto spec = api::edit<corev1::Pod>(pod).spec();
  bool needed = false;
  const corev1::PodSpec view = spec.view();
  for (const auto list : {view.init_containers(), view.containers()}) {
    for (const auto c : list) needed = needed || !mounts_token(c);
  }
  if (!needed) return;
  std::string name;
  for (const auto v : view.volumes()) {
    // Validation has yet to refuse a longer name, of which each container would get a copy.
    constexpr std::size_t kMaxNameLength = 63;
    if (name.empty() && v.name().starts_with(kTokenVolumePrefix) &&
        v.name().size() <= kMaxNameLength)
      name = v.name();
  }
  if (name.empty()) {
    name = std::string(kTokenVolumePrefix) + call.core.env.random->name_suffix(5);
    add_token_volume(spec, name);
  }
  for (const auto containers : {spec.init_containers(), spec.containers()}) {
    for (const auto c : containers.items()) {
      if (mounts_token(c.view())) continue;
      c.volume_mounts().add().set_name(name).set_read_only(true).set_mount_path(kTokenPath);
    }
  }
}

// Runs for every class and pod, so it scans the stored JSON instead of parsing it. The field name
// comes from a typed editor, so that the compiler checks it.
bool has_global_default_field(const store::Item& priority_class) {
  static const Value example = [] {
    Value out;
    api::edit<PriorityClass>(out).set_global_default(true);
    return out;
  }();
  return !scan::find(priority_class.value, {example.members().front().name}).empty();
}

// Returns the pod's PriorityClass, else the global default with the lowest value, else null.
Result<ObjectPtr> priority_class_for(Call& call, const Value& pod) {
  const auto& name = corev1::Pod(pod).spec().priority_class_name();
  if (!name.empty()) {
    const ItemPtr item = call.core.find("scheduling.k8s.io", "priorityclasses", "", name);
    if (item) return object_of(item);
    return forbid(call, pod, "no PriorityClass with name " + name + " was found");
  }
  ObjectPtr lowest;
  for (const ItemPtr& item : call.core.all("scheduling.k8s.io", "priorityclasses", "")) {
    if (!has_global_default_field(*item)) continue;
    const ObjectPtr object = object_of(item);
    const PriorityClass candidate(object->root());
    if (!candidate.global_default()) continue;
    if (!lowest || candidate.value() < PriorityClass(lowest->root()).value()) lowest = object;
  }
  return lowest;
}

}  // namespace

bool is_mirror(const Value& pod) {
  return api::object_meta(pod).annotations().contains("kubernetes.io/config.mirror");
}

Result<ItemPtr> service_account_of(const Call& call, const Value& pod) {
  const auto& name = corev1::Pod(pod).spec().service_account_name();
  const std::string& ns = call.target.ns;
  if (ItemPtr item = call.core.find_for(call.context, "serviceaccounts", ns, name)) return item;
  return forbid(call, pod,
                "error looking up service account " + ns + "/" + name + ": serviceaccount \"" +
                    name + "\" not found");
}

Result<void> apply_service_account(Call& call, Value& pod) {
  if (is_mirror(pod)) return check_mirror_pod(call, pod);
  const auto spec = api::edit<corev1::Pod>(pod).spec();
  const corev1::PodSpec view = spec.view();
  std::string name = view.service_account_name();
  if (name.empty()) name = view.service_account();
  if (name.empty()) name = "default";
  spec.set_service_account_name(name).set_service_account(name);
  SKIFF_TRY(const ItemPtr item, service_account_of(call, pod));
  const ObjectPtr object = object_of(item);
  const corev1::ServiceAccount account(object->root());
  bool mount =
      !account.has_automount_service_account_token() || account.automount_service_account_token();
  if (view.has_automount_service_account_token()) mount = view.automount_service_account_token();
  if (mount) mount_token(call, pod);
  if (!account.image_pull_secrets().empty() && view.image_pull_secrets().empty()) {
    spec.set_image_pull_secrets(account.image_pull_secrets());
  }
  return {};
}

Result<void> resolve_priority(Call& call, Value& pod) {
  SKIFF_TRY(const ObjectPtr object, priority_class_for(call, pod));
  const auto chosen = api::view_or_null<PriorityClass>(object ? &object->root() : nullptr);
  const Value default_policy(corev1::PreemptionPolicy::kPreemptLowerPriority.text);
  const corev1::PreemptionPolicy preemption = chosen.preemption_policy().empty()
                                                  ? corev1::PreemptionPolicy(default_policy)
                                                  : chosen.preemption_policy();
  const auto spec = api::edit<corev1::Pod>(pod).spec();
  const corev1::PodSpec view = spec.view();
  if (view.has_priority() && view.priority() != chosen.value()) {
    return forbid(
        call, pod,
        fmt::format("the integer value of priority ({}) must not be provided in pod spec; priority "
                    "admission controller computed {} from the given PriorityClass name",
                    view.priority(), chosen.value()));
  }
  const auto& policy = view.preemption_policy().str();
  if (!policy.empty() && policy != preemption.str()) {
    return forbid(
        call, pod,
        "the string value of PreemptionPolicy (" + policy +
            ") must not be provided in pod spec; priority admission controller computed " +
            preemption.str() + " from the given PriorityClass name");
  }
  if (object) spec.set_priority_class_name(chosen.metadata().name());
  spec.set_priority(chosen.value()).set_preemption_policy(preemption);
  return {};
}

void add_default_tolerations(Value& pod) {
  const auto spec = api::edit<corev1::Pod>(pod).spec();
  for (const std::string_view key :
       {"node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"}) {
    bool tolerated = false;
    for (const auto t : spec.view().tolerations()) {
      const auto& tolerated_key = t.key();
      const auto effect = t.effect();
      tolerated = tolerated || ((tolerated_key == key || tolerated_key.empty()) &&
                                (effect == corev1::TaintEffect::kNoExecute || effect.empty()));
    }
    if (tolerated) continue;
    spec.tolerations()
        .add()
        .set_key(key)
        .set_operator(corev1::TolerationOperator::kExists)
        .set_effect(corev1::TaintEffect::kNoExecute)
        .set_toleration_seconds(kTolerationSeconds);
  }
}

}  // namespace skiff::registry::admission
