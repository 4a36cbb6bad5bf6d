#include "schema/disabled_fields.hpp"

#include <algorithm>
#include <set>

#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

bool has_image_volume(const Value& spec) {
  return std::ranges::any_of(corev1::PodSpec(spec).volumes(), &corev1::Volume::has_image);
}

// Removes the whole volumes, and their mounts.
void drop_image_volumes(Value& value) {
  const Editor<corev1::PodSpec> spec(value);
  std::set<std::string, std::less<>> names;
  for (const corev1::Volume volume : spec.view().volumes())
    if (volume.has_image()) names.insert(volume.name());
  const auto is_dropped = [&](auto item) { return names.contains(item.name()); };
  const auto drop_mounts = [&](auto containers) {
    for (const auto container : containers.items()) container.volume_mounts().erase_if(is_dropped);
  };
  spec.volumes().erase_if(is_dropped);
  drop_mounts(spec.containers());
  drop_mounts(spec.init_containers());
  drop_mounts(spec.ephemeral_containers());
}

// The policy Always of an init container belongs to an older feature, sidecars.
bool has_init_restart_policy(corev1::Container container) {
  return container.has_restart_policy() &&
         container.restart_policy() != corev1::ContainerRestartPolicy::kAlways;
}

bool has_restart_policy(const Value& value) {
  const corev1::PodSpec spec(value);
  return std::ranges::any_of(spec.containers(), &corev1::Container::has_restart_policy) ||
         std::ranges::any_of(spec.init_containers(), has_init_restart_policy) ||
         std::ranges::any_of(spec.ephemeral_containers(),
                             &corev1::EphemeralContainer::has_restart_policy);
}

void drop_restart_policies(Value& value) {
  const Editor<corev1::PodSpec> spec(value);
  for (const auto container : spec.containers().items()) container.clear_restart_policy();
  for (const auto container : spec.ephemeral_containers().items()) container.clear_restart_policy();
  for (const auto container : spec.init_containers().items())
    if (has_init_restart_policy(container.view())) container.clear_restart_policy();
}

bool has_stop_signal(const Value& container) {
  return corev1::Container(container).lifecycle().has_stop_signal();
}

void drop_stop_signal(Value& value) {
  const Editor<corev1::Container> container(value);
  container.lifecycle().clear_stop_signal();
  if (container.view().lifecycle().json().empty()) container.clear_lifecycle();
}

bool changes_proc_mount(const Value& value) {
  const corev1::SecurityContext context(value);
  return context.has_proc_mount() && context.proc_mount() != corev1::ProcMountType::kDefault;
}

void reset_proc_mount(Value& value) {
  Editor<corev1::SecurityContext>(value).set_proc_mount(corev1::ProcMountType::kDefault);
}

// Features that the attribute gate() of the schema cannot describe, because they do not correspond
// to exactly one field.
struct CompoundUse {
  std::string_view type;  // OpenAPI definition name, after "io.k8s.api."
  const char* name;
  std::string_view gate;
  bool (*is_used)(const Value&);
  void (*drop)(Value&);
  Releases dropped_in = {};
};

constexpr CompoundUse kCompoundUses[] = {
    {"core.v1.PodSpec", "Volume.image", "ImageVolume", has_image_volume, drop_image_volumes},
    {"core.v1.PodSpec", "Container.restartPolicy", "ContainerRestartRules", has_restart_policy,
     drop_restart_policies, kDropsRestartPolicies},
    {"core.v1.Container", "Lifecycle.stopSignal", "ContainerStopSignals", has_stop_signal,
     drop_stop_signal},
    {"core.v1.SecurityContext", "SecurityContext.procMount", "ProcMountType", changes_proc_mount,
     reset_proc_mount},
};

}  // namespace

std::string_view disabled_gate(const Field& field,
                               const std::function<bool(std::string_view)>& is_enabled) {
  for (std::string_view rest = field.gates; !rest.empty();) {
    if (const std::string_view gate = next_token(rest, ' '); !is_enabled(gate)) return gate;
  }
  return {};
}

DisabledFields::DisabledFields(std::span<const Type* const> types, const Rules& rules) {
  for (const Type* type : types) add_uses(*type, rules);
  for (bool grew = true; grew;) {
    grew = false;
    for (const Type* type : types) {
      for (const Field& field : type->fields) {
        if (!parts_.contains(field.type) || std::ranges::count(parts_[type].inner, &field) != 0)
          continue;
        parts_[type].inner.push_back(&field);
        grew = true;
      }
    }
  }
}

void DisabledFields::add_uses(const Type& type, const Rules& rules) {
  for (const CompoundUse& use : kCompoundUses) {
    if (rules.dropping && !use.dropped_in.contains(*rules.dropping)) continue;
    if (type.name.ends_with(use.type) && !rules.is_enabled(use.gate))
      parts_[&type].uses.push_back({use.name, use.gate, use.is_used, use.drop});
  }
  for (const Field& field : type.fields) {
    const std::string_view gate = disabled_gate(field, rules.is_enabled);
    if (gate.empty() && (rules.exists ? rules.exists(type, field) : !field.removed)) continue;
    const std::string_view name = field.name;
    parts_[&type].uses.push_back(
        {std::string(type.name.substr(type.name.rfind('.') + 1)) + "." + std::string(name), gate,
         [name](const Value& object) { return !object[name].is_null(); },
         [name](Value& object) { object.erase(name); }});
  }
}

// Calls `found(use, struct)` for each use in `object` or below it.
template <class Object, class Found>
void DisabledFields::visit(const Type& type, Object& object, const Found& found) const {
  const auto part = parts_.find(&type);
  if (part == parts_.end()) return;
  for (const FeatureUse& use : part->second.uses) {
    if (use.is_used(object)) found(use, object);
  }
  for (const Field* field : part->second.inner) {
    Object* value = object.find(field->name);
    if (!value || value->is_null()) continue;
    if (field->kind == Kind::object) {
      visit(*field->type, *value, found);
    } else if constexpr (std::is_const_v<Object>) {
      for (const Value& item : value->items()) visit(*field->type, item, found);
      for (const Member& m : value->members()) visit(*field->type, m.value, found);
    } else if (value->is_array()) {
      for (Value& item : value->mutable_items()) visit(*field->type, item, found);
    } else if (value->is_object()) {
      for (Member& m : value->mutable_members()) visit(*field->type, m.value, found);
    }
  }
}

std::vector<const FeatureUse*> DisabledFields::drop(const Type& type, Value& doc,
                                                    const Value* old) const {
  const auto feature = [](const FeatureUse& use) {
    return use.gate.empty() ? std::string_view(use.name) : use.gate;
  };
  // Searches first, so that `old` is visited only if `doc` uses a disabled feature.
  std::set<std::string_view> to_drop;
  visit(type, std::as_const(doc),
        [&](const FeatureUse& use, const Value&) { to_drop.insert(feature(use)); });
  if (old && !to_drop.empty())
    visit(type, *old, [&](const FeatureUse& use, const Value&) { to_drop.erase(feature(use)); });
  std::vector<const FeatureUse*> dropped;
  if (to_drop.empty()) return dropped;
  visit(type, doc, [&](const FeatureUse& use, Value& object) {
    if (!to_drop.contains(feature(use))) return;
    use.drop(object);
    if (std::ranges::count(dropped, &use) == 0) dropped.push_back(&use);
  });
  return dropped;
}

}  // namespace skiff::api
