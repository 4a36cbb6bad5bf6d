// The current release and its feature gates.
#include "skiff/api/emulation.hpp"

#include <algorithm>
#include <atomic>

#include "schema/disabled_fields.hpp"
#include "schema/gate_table.hpp"
#include "schema/schema_tables.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/gate_metrics.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

static_assert(std::ranges::is_sorted(gate_table::kGates, {}, &FeatureGate::name));
static_assert(std::ranges::all_of(gate_table::kGates, [](const FeatureGate& gate) {
  return std::ranges::is_sorted(gate.changes, {}, &GateChange::minor) &&
         std::rbegin(gate.changes)->minor <= kNewestRelease.minor;
}));

const FeatureGate* find_gate(std::string_view name) {
  const auto* gate = std::ranges::lower_bound(gate_table::kGates, name, {}, &FeatureGate::name);
  return gate != std::end(gate_table::kGates) && gate->name == name ? gate : nullptr;
}

const FeatureGate& known_gate(std::string_view name) {
  const FeatureGate* gate = find_gate(name);
  SKIFF_ENSURE(gate != nullptr, "a feature gate is not in the table");
  return *gate;
}

// A gate that upstream has removed keeps its last value.
bool default_value(const FeatureGate& gate, Release release) {
  bool enabled = false;
  for (const auto& [minor, state] : gate.changes) {
    if (minor <= release.minor && state != GateState::absent)
      enabled = state == GateState::on || state == GateState::locked_on;
  }
  return enabled && gate.support != Support::missing;
}

bool is_enabled_in(const Emulation& emulation, std::string_view name) {
  const auto set = emulation.gates.find(name);
  if (set != emulation.gates.end()) return set->second;
  return default_value(known_gate(name), emulation.release);
}

// Never destroyed, because other threads may still read an earlier one.
struct Selection {
  Selection(Emulation chosen, const Selection* earlier)
      : emulation(std::move(chosen)),
        disabled(
            tables::of(emulation.release).types,
            {.is_enabled = [this](std::string_view gate) { return is_enabled_in(emulation, gate); },
             .dropping = emulation.release}),
        previous(earlier) {}

  Emulation emulation;
  DisabledFields disabled;
  const Selection* previous;  // keeps it reachable for leak checkers
};

std::atomic<const Selection*> selected{nullptr};

const Selection& selection() {
  if (const Selection* chosen = selected.load(std::memory_order_acquire)) return *chosen;
  static const Selection initial({}, nullptr);
  return initial;
}

// Whether upstream would have kept what belongs to this gate.
bool is_unimplemented(std::string_view gate) {
  if (gate.empty()) return false;
  const FeatureGate& row = known_gate(gate);
  return row.support == Support::missing && row.state(release()) == GateState::on;
}

}  // namespace

Release release() {
  const Selection* chosen = selected.load(std::memory_order_acquire);
  return chosen ? chosen->emulation.release : kDefaultRelease;
}

Result<Release> release_of(std::string_view git_version) {
  std::string_view rest = git_version.substr(git_version.starts_with('v') ? 1 : 0);
  const std::string_view major = next_token(rest, '.');
  const auto minor = parse_integer<std::uint8_t>(next_token(rest, '.'));
  if (major == "1" && minor) return Release{*minor};
  return bad_request("not a Kubernetes version: " + std::string(git_version));
}

Result<Release> parse_release(std::string_view text) {
  if (text.starts_with("kube=")) text.remove_prefix(5);
  if (text.starts_with('v')) text.remove_prefix(1);
  for (const tables::ReleaseTables& supported : tables::releases) {
    if (text == supported.release.text()) return supported.release;
  }
  const std::string range = kOldestRelease.text() + " to " + kNewestRelease.text();
  if (const auto other = release_of(text); other && !Releases().contains(*other))
    return bad_request("skiff implements Kubernetes " + range + ", but not " + other->text());
  return bad_request("expected a Kubernetes version from " + range + ", without a patch number");
}

Result<GateSettings> parse_gate_settings(std::string_view text) {
  GateSettings out;
  for (std::string_view setting : split_nonempty(text, ",")) {
    std::string_view name = trim(next_token(setting, '='));
    if (name.starts_with("kube:")) name.remove_prefix(5);
    const bool enabled = iequals(trim(setting), "true");
    if (!enabled && !iequals(trim(setting), "false"))
      return bad_request("expected " + std::string(name) + "=true or " + std::string(name) +
                         "=false");
    out.insert_or_assign(std::string(name), enabled);
  }
  return out;
}

Result<void> check_gate(Release release, std::string_view name, bool enabled) {
  const FeatureGate* gate = find_gate(name);
  const GateState state = gate ? gate->state(release) : GateState::absent;
  const std::string subject = "feature gate " + std::string(name);
  if (state == GateState::absent)
    return bad_request("Kubernetes " + release.text() + " has no " + subject);
  if (enabled == default_value(*gate, release)) return {};
  const std::string stays = enabled ? "disabled" : "enabled";
  if (state == GateState::locked_on || state == GateState::locked_off)
    return bad_request(subject + " is always " + stays + " in Kubernetes " + release.text());
  if (gate->support == Support::switchable) return {};
  return bad_request(subject + " cannot be switched and stays " + stays);
}

Result<void> emulate(const Emulation& emulation) {
  for (const auto& [name, enabled] : emulation.gates)
    SKIFF_CHECK(check_gate(emulation.release, name, enabled));
  for (const auto& [gate, needed] : gate_table::kDependencies) {
    if (is_enabled_in(emulation, gate) && !is_enabled_in(emulation, needed))
      return bad_request("feature gate " + std::string(gate) + " needs " + std::string(needed));
  }
  const Selection* before = selected.load(std::memory_order_acquire);
  const Emulation current = before ? before->emulation : Emulation();
  if (current.release == emulation.release && current.gates == emulation.gates) return {};
  selected.store(new Selection(emulation, before), std::memory_order_release);
  return {};
}

bool feature_enabled(std::string_view name) {
  const Selection* chosen = selected.load(std::memory_order_acquire);
  return chosen ? is_enabled_in(chosen->emulation, name)
                : default_value(known_gate(name), kDefaultRelease);
}

void publish_gate_metrics(metrics::Registry& registry) {
  registry.on_render([&registry] {
    for (const FeatureGate& gate : gate_table::kGates) {
      if (gate.state(release()) == GateState::absent) continue;
      registry
          .gauge("kubernetes_feature_enabled", "1 if the feature gate is enabled, otherwise 0.",
                 {"name"}, {std::string(gate.name)})
          .set(feature_enabled(gate.name) ? 1 : 0);
    }
  });
}

bool is_disabled(const Field& field) {
  return field.removed || !disabled_gate(field, feature_enabled).empty();
}

std::vector<std::string> drop_disabled_fields(const Type& type, Value& doc, const Value* old) {
  std::vector<std::string> warnings;
  for (const FeatureUse* use : selection().disabled.drop(type, doc, old))
    if (is_unimplemented(use->gate))
      warnings.push_back(use->name + " was dropped: skiff does not implement the feature " +
                         std::string(use->gate));
  return warnings;
}

bool has_resource(Release release, const Resource& resource) {
  return std::ranges::any_of(tables::of(release).resources, [&](const Resource& other) {
    return other.is(resource.group, resource.plural);
  });
}

bool is_of_other_release(std::string_view group, std::string_view version,
                         std::string_view plural) {
  const auto has_it = [&](const tables::ReleaseTables& one) {
    return std::ranges::any_of(one.resources, [&](const Resource& r) {
      return r.is(group, plural) && r.version == version;
    });
  };
  return !has_it(tables::of(release())) && std::ranges::any_of(tables::releases, has_it);
}

struct UnsupportedFields::State {
  DisabledFields fields;
};

UnsupportedFields::UnsupportedFields(const Emulation& target) {
  std::map<std::string_view, const Type*> target_types;
  for (const Type* type : tables::of(target.release).types) target_types.emplace(type->name, type);
  // What belongs to a gate that is disabled already has no effect now, and stays stored.
  const auto is_enabled = [&](std::string_view gate) {
    const bool in_target = known_gate(gate).state(target.release) != GateState::absent;
    return is_enabled_in(target, gate) || (in_target && !feature_enabled(gate));
  };
  const auto exists = [&](const Type& type, const Field& field) {
    const auto same = target_types.find(type.name);
    return same == target_types.end() || same->second->field(field.name) != nullptr;
  };
  state_ = std::make_unique<State>(State{DisabledFields(types(), {is_enabled, exists})});
}

UnsupportedFields::~UnsupportedFields() = default;

std::vector<std::string> UnsupportedFields::find(const Resource& resource, Value doc) const {
  doc.erase("status");
  apply_defaults(resource, doc);
  Value reduced = doc;
  std::vector<std::string> names;
  for (const FeatureUse* use : state_->fields.drop(*resource.type, reduced, nullptr))
    names.push_back(use->name);
  if (!names.empty()) apply_defaults(resource, reduced);
  return reduced == doc ? std::vector<std::string>() : names;
}

}  // namespace skiff::api
