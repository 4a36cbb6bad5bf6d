// Validates ResourceSlices.
#include <re2/re2.h>

#include <algorithm>

#include "skiff/api/quantity.hpp"
#include "validation/devices.hpp"

namespace skiff::api::devices {
namespace {

constexpr std::size_t kMaxDevices = 128;
constexpr std::size_t kMaxComplexDevices = 64;  // with taints or counters
constexpr std::size_t kMaxEntries = 32;         // attributes and capacities of a device
constexpr std::size_t kMaxValueLength = 64;
constexpr std::size_t kMaxTaints = 16;
constexpr std::size_t kMaxCounterSets = 8;
constexpr std::size_t kMaxCounters = 32;            // per counter set
constexpr std::size_t kMaxCounterConsumptions = 2;  // sets that a device counts on
constexpr std::size_t kMaxValidValues = 10;

// semver.org 2.0.0
constexpr const char* kVersion =
    R"(^(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*))"
    R"((-(0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*)(\.(0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*))*)?)"
    R"((\+[0-9a-zA-Z-]+(\.[0-9a-zA-Z-]+)*)?$)";

Quantity quantity(const Value& text) {
  const auto parsed = Quantity::parse(text.as_string());
  return parsed ? *parsed : Quantity();
}

void check_attribute(FieldErrors& errors, const Path& path, const Value& attribute) {
  std::size_t values = 0;
  for (const char* field : {"int", "bool", "string", "version"}) {
    values += attribute.has(field) ? 1 : 0;
  }
  if (values != 1) errors.invalid(path, attribute, "exactly one value must be specified");
  for (const char* field : {"string", "version"}) {
    const std::string& text = attribute[field].as_string();
    if (text.size() > kMaxValueLength) errors.too_long(child(path, field), kMaxValueLength);
  }
  static const re2::RE2 pattern(kVersion);
  const Value& version = attribute["version"];
  if (version.is_string() && !re2::RE2::PartialMatch(version.as_string(), pattern)) {
    errors.invalid(child(path, "version"), version,
                   "must be a string compatible with semver.org spec 2.0.0");
  }
}

void check_valid_values(FieldErrors& errors, const Path& path, const Value& capacity) {
  const Value& policy = capacity["requestPolicy"];
  const Quantity preset = quantity(policy["default"]);
  bool has_default = false;
  Quantity before;
  std::size_t index = 0;
  if (!check_max_items(errors, path, policy["validValues"], kMaxValidValues)) return;
  for (const Value& value : policy["validValues"].items()) {
    const Path here = at(path, index++);
    const Quantity amount = quantity(value);
    if (index > 1 && amount < before) {
      errors.invalid(here, value, "values must be sorted in ascending order");
    }
    if (index > 1 && amount == before) errors.duplicate(here, value);
    if (amount > quantity(capacity["value"])) {
      errors.invalid(here, value,
                     "option is larger than capacity value: " + capacity["value"].as_string());
    }
    has_default = has_default || amount == preset;
    before = amount;
  }
  if (!has_default) {
    errors.invalid(path, policy["default"],
                   "default value is not valid according to the requestPolicy");
  }
}

void check_steps(FieldErrors& errors, const Path& path, const Value& range, const Value& value) {
  const std::int64_t step = quantity(range["step"]).value();
  const std::int64_t beyond = quantity(value).value() - quantity(range["min"]).value();
  if (step <= 0) return errors.invalid(path, range["step"], std::string(kPositive));
  if (beyond % step == 0) return;
  errors.invalid(path, value,
                 "value is not a multiple of a given step (" + range["step"].as_string() +
                     ") from (" + range["min"].as_string() + ")");
}

void check_valid_range(FieldErrors& errors, const Path& path, const Value& capacity) {
  const Value& range = capacity["requestPolicy"]["validRange"];
  const Value& preset = capacity["requestPolicy"]["default"];
  const Value& all = capacity["value"];
  const Value& minimum = range["min"];
  const Value& maximum = range["max"];
  if (minimum.is_null()) {
    return errors.required(child(path, "min"), "required when validRange is defined");
  }
  const auto refuse = [&](const char* field, const Value& value, const std::string& reason,
                          const Value& limit) {
    errors.invalid(child(path, field), value, reason + ": " + limit.as_string());
  };
  if (quantity(minimum) > quantity(all))
    refuse("min", minimum, "min is larger than capacity value", all);
  if (quantity(preset) < quantity(minimum))
    refuse("min", preset, "default is less than min", minimum);
  if (maximum.is_string()) {
    if (quantity(minimum) > quantity(maximum))
      refuse("max", minimum, "min is larger than max", maximum);
    if (quantity(maximum) > quantity(all))
      refuse("max", maximum, "max is larger than capacity value", all);
    if (quantity(preset) > quantity(maximum))
      refuse("max", preset, "default is more than max", maximum);
  }
  if (!range["step"].is_string()) return;
  const Quantity one = quantity(minimum) + quantity(range["step"]);
  if (one > quantity(all)) {
    refuse("step", range["step"], "one step " + one.to_string() + " is larger than capacity value",
           all);
  }
  check_steps(errors, child(path, "step"), range, preset);
  if (maximum.is_string()) check_steps(errors, child(path, "step"), range, maximum);
}

void check_capacity(FieldErrors& errors, const Path& path, const Value& capacity, bool shared) {
  const Value& policy = capacity["requestPolicy"];
  const Path here = child(path, "requestPolicy");
  if (!policy.is_object()) return;
  if (!shared) return errors.forbidden(here, "allowMultipleAllocations must be true");
  const bool values = !policy["validValues"].empty();
  const bool range = policy["validRange"].is_object();
  if (values && range) {
    return errors.forbidden(here,
                            "exactly one policy can be specified, cannot specify \"validValues\" "
                            "and \"validRange\" at the same time");
  }
  if (!values && !range) return;
  const std::string field = values ? "validValues" : "validRange";
  if (policy["default"].is_null()) {
    return errors.required(child(here, "default"), "required when " + field + " is defined");
  }
  (values ? check_valid_values : check_valid_range)(errors, child(here, field), capacity);
}

void check_taints(FieldErrors& errors, const Path& path, const Value& taints) {
  if (!check_max_items(errors, path, taints, kMaxTaints)) return;
  std::size_t index = 0;
  for (const Value& taint : taints.items()) {
    const Path here = at(path, index++);
    if (!taint["key"].as_string().empty()) {
      add_error(errors, child(here, "key"), taint["key"],
                label_key_errors(taint["key"].as_string()));
    }
    add_error(errors, child(here, "value"), taint["value"],
              label_value_errors(taint["value"].as_string()));
  }
}

// Returns the node selection fields that are set on a slice or device.
std::vector<std::string> check_node_selection(FieldErrors& errors, const Path& path,
                                              const Value& holder) {
  std::vector<std::string> out;
  const Value& node = holder["nodeName"];
  if (node.is_string()) {
    if (node.as_string().empty()) {
      errors.invalid(child(path, "nodeName"), node,
                     "must be either unset or set to a non-empty string");
    } else {
      out.emplace_back("`nodeName`");
      check_text(errors, child(path, "nodeName"), node, dns1123_subdomain_errors);
    }
  }
  const Value& selector = holder["nodeSelector"];
  if (selector.is_object()) {
    out.emplace_back("`nodeSelector`");
    validate_node_selector(errors, child(path, "nodeSelector"), selector);
    if (selector["nodeSelectorTerms"].size() != 1) {
      errors.invalid(child(path, "nodeSelector.nodeSelectorTerms"), selector["nodeSelectorTerms"],
                     "must have exactly one node selector term");
    }
  }
  for (const char* field : {"allNodes", "perDeviceNodeSelection"}) {
    if (!holder[field].is_bool()) continue;
    if (holder[field].as_bool()) {
      out.push_back("`" + std::string(field) + "`");
    } else {
      errors.invalid(child(path, field), holder[field], "must be either unset or set to true");
    }
  }
  return out;
}

// Exactly one has to be there.
void check_exactly_one(FieldErrors& errors, const Path& path,
                       const std::vector<std::string>& fields, const std::string& rule) {
  if (fields.empty()) return errors.required(path, rule);
  if (fields.size() == 1) return;
  std::string all;
  for (const std::string& field : fields) all += (all.empty() ? "" : ", ") + field;
  errors.invalid(path, Value("{" + all + "}"), rule + ", but multiple fields are set");
}

void check_counters(FieldErrors& errors, const Path& path, const Value& counters) {
  if (!check_max_items(errors, path, counters, kMaxCounters)) return;
  for (const Member& m : counters.members()) {
    add_error(errors, path, Value(m.name), dns1123_label_errors(m.name));
  }
}

void check_device(FieldErrors& errors, const Path& path, const Value& device, bool each_by_itself) {
  if (!name_of(device).empty()) {
    check_text(errors, child(path, "name"), device["name"], dns1123_label_errors);
  }
  const std::size_t entries = device["attributes"].size() + device["capacity"].size();
  if (entries > kMaxEntries) {
    errors.invalid(path, Value(entries),
                   "the total number of attributes and capacities must not exceed " +
                       std::to_string(kMaxEntries));
  }
  for (const Member& m : device["attributes"].members()) {
    check_qualified_name(errors, child(path, "attributes"), m.name);
    check_attribute(errors, key(child(path, "attributes"), m.name), m.value);
  }
  for (const Member& m : device["capacity"].members()) {
    check_qualified_name(errors, child(path, "capacity"), m.name);
    check_capacity(errors, key(child(path, "capacity"), m.name), m.value,
                   device["allowMultipleAllocations"].as_bool());
  }
  check_taints(errors, child(path, "taints"), device["taints"]);
  validate_unique(
      errors, child(path, "consumesCounters"), device["consumesCounters"], kMaxCounterConsumptions,
      [](const Value& consumed) { return consumed["counterSet"].as_string(); },
      [&](const Path& here, const Value& consumed) {
        check_counters(errors, child(here, "counters"), consumed["counters"]);
      });
  check_binding_conditions(errors, path, device);
  const auto reach = check_node_selection(errors, path, device);
  if (each_by_itself) {
    check_exactly_one(errors, path, reach,
                      "exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when "
                      "`perDeviceNodeSelection` is set to true in the ResourceSlice spec");
  } else if (!reach.empty()) {
    errors.invalid(path, Value(),
                   "`nodeName`, `nodeSelector` and `allNodes` can only be set if "
                   "`perDeviceNodeSelection` is set to true in the ResourceSlice spec");
  }
}

void check_pool(const Subject& s) {
  const Value& pool = s.doc["spec"]["pool"];
  check_pool_name(s.errors, "spec.pool.name", pool["name"]);
  if (pool["resourceSliceCount"].as_int() <= 0) {
    s.errors.invalid("spec.pool.resourceSliceCount", Value(pool["resourceSliceCount"].as_int()),
                     std::string(kPositive));
  }
  if (pool["generation"].as_int() < 0) {
    s.errors.invalid("spec.pool.generation", pool["generation"],
                     "must be greater than or equal to zero");
  }
  if (s.old) {
    check_immutable(s.errors, "spec.pool.name", pool["name"], s.before()["spec"]["pool"]["name"]);
  }
}

void check_slice(const Subject& s) {
  const Value& spec = s.doc["spec"];
  check_driver(s.errors, "spec.driver", spec["driver"]);
  check_pool(s);
  check_exactly_one(
      s.errors, "spec", check_node_selection(s.errors, "spec", spec),
      "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is "
      "required");
  if (!spec["sharedCounters"].empty() && !spec["devices"].empty()) {
    s.errors.invalid("spec", Value(""), "only one of `sharedCounters` or `devices` is allowed");
  }
  const bool complex = std::ranges::any_of(spec["devices"].items(), [](const Value& device) {
    return !device["taints"].empty() || !device["consumesCounters"].empty();
  });
  validate_unique(s.errors, "spec.devices", spec["devices"],
                  complex ? kMaxComplexDevices : kMaxDevices, name_of,
                  [&](const Path& here, const Value& device) {
                    check_device(s.errors, here, device, spec["perDeviceNodeSelection"].as_bool());
                  });
  validate_unique(s.errors, "spec.sharedCounters", spec["sharedCounters"], kMaxCounterSets, name_of,
                  [&](const Path& here, const Value& set) {
                    if (!name_of(set).empty()) {
                      check_text(s.errors, child(here, "name"), set["name"], dns1123_label_errors);
                    }
                    check_counters(s.errors, child(here, "counters"), set["counters"]);
                  });
}

constexpr KindRule kSlicesRules[] = {{"io.k8s.api.resource.v1.ResourceSlice", check_slice}};

}  // namespace

std::span<const KindRule> slice_rules() { return kSlicesRules; }

}  // namespace skiff::api::devices
