// Validates ResourceSlices and DeviceTaintRules.
#include <re2/re2.h>

#include <algorithm>

#include "skiff/api/quantity.hpp"
#include "skiff/lib/base/text.hpp"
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
constexpr std::size_t kMaxCounterConsumptions = 2;  // counter sets that one device consumes from
constexpr std::size_t kMaxValidValues = 10;

// semver.org 2.0.0
constexpr const char* kSemverPattern =
    R"(^(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*))"
    R"((-(0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*)(\.(0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*))*)?)"
    R"((\+[0-9a-zA-Z-]+(\.[0-9a-zA-Z-]+)*)?$)";

Quantity quantity(const Value& text) {
  const auto parsed = Quantity::parse(text.as_string());
  return parsed ? *parsed : Quantity();
}

void check_attribute(FieldErrors& errors, const Path& path, resourcev1::DeviceAttribute attribute) {
  const bool is_set[] = {attribute.has_int(), attribute.has_bool(), attribute.has_string(),
                         attribute.has_version()};
  if (std::ranges::count(is_set, true) != 1)
    errors.invalid(path, attribute.json(), "exactly one value must be specified");
  check_max_bytes(errors, child(path, "string"), attribute.string(), kMaxValueLength);
  check_max_bytes(errors, child(path, "version"), attribute.version(), kMaxValueLength);
  static const re2::RE2 pattern(kSemverPattern);
  if (attribute.has_version() &&
      !re2::RE2::PartialMatch(std::string(attribute.version().view()), pattern)) {
    errors.invalid(child(path, "version"), attribute.version(),
                   "must be a string compatible with semver.org spec 2.0.0");
  }
}

void check_valid_values(FieldErrors& errors, const Path& path,
                        resourcev1::DeviceCapacity capacity) {
  const resourcev1::CapacityRequestPolicy policy = capacity.request_policy();
  if (!check_max_items(errors, path, policy.valid_values(), kMaxValidValues)) return;
  const Quantity default_amount = quantity(policy.default_());
  bool has_default = false;
  std::optional<Quantity> previous;
  for (const auto& [here, value] : elements(path, policy.valid_values())) {
    const Quantity amount = quantity(value);
    if (previous && amount < *previous)
      errors.invalid(here, value, "values must be sorted in ascending order");
    if (previous && amount == *previous) errors.duplicate(here, value);
    if (amount > quantity(capacity.value())) {
      errors.invalid(here, value,
                     "option is larger than capacity value: " + capacity.value().as_string());
    }
    has_default = has_default || amount == default_amount;
    previous = amount;
  }
  if (!has_default) {
    errors.invalid(path, policy.default_(),
                   "default value is not valid according to the requestPolicy");
  }
}

void check_multiple_of_step(FieldErrors& errors, const Path& path,
                            resourcev1::CapacityRequestPolicyRange range, const Value& value) {
  const std::int64_t step = quantity(range.step()).value();
  const std::int64_t offset = quantity(value).value() - quantity(range.min()).value();
  if (step <= 0) return errors.invalid(path, range.step(), kPositive);
  if (offset % step == 0) return;
  errors.invalid(path, value,
                 "value is not a multiple of a given step (" + range.step().as_string() +
                     ") from (" + range.min().as_string() + ")");
}

void check_valid_range(FieldErrors& errors, const Path& path, resourcev1::DeviceCapacity capacity) {
  const auto range = capacity.request_policy().valid_range();
  const Value& default_value = capacity.request_policy().default_();
  const Value& total = capacity.value();
  const Value& minimum = range.min();
  const Value& maximum = range.max();
  if (minimum.is_null()) {
    return errors.required(child(path, "min"), "required when validRange is defined");
  }
  const auto reject = [&](const char* field, const Value& value, const std::string& reason,
                          const Value& limit) {
    errors.invalid(child(path, field), value, reason + ": " + limit.as_string());
  };
  if (quantity(minimum) > quantity(total))
    reject("min", minimum, "min is larger than capacity value", total);
  if (quantity(default_value) < quantity(minimum))
    reject("min", default_value, "default is less than min", minimum);
  if (maximum.is_string()) {
    if (quantity(minimum) > quantity(maximum))
      reject("max", minimum, "min is larger than max", maximum);
    if (quantity(maximum) > quantity(total))
      reject("max", maximum, "max is larger than capacity value", total);
    if (quantity(default_value) > quantity(maximum))
      reject("max", default_value, "default is more than max", maximum);
  }
  if (!range.has_step()) return;
  const Quantity first_step = quantity(minimum) + quantity(range.step());
  if (first_step > quantity(total)) {
    reject("step", range.step(),
           "one step " + first_step.to_string() + " is larger than capacity value", total);
  }
  check_multiple_of_step(errors, child(path, "step"), range, default_value);
  if (maximum.is_string()) check_multiple_of_step(errors, child(path, "step"), range, maximum);
}

void check_capacity(FieldErrors& errors, const Path& path, resourcev1::DeviceCapacity capacity,
                    bool shared) {
  const resourcev1::CapacityRequestPolicy policy = capacity.request_policy();
  if (!policy.is_set()) return;
  const Path here = child(path, "requestPolicy");
  if (!shared) return errors.forbidden(here, "allowMultipleAllocations must be true");
  const bool has_values = !policy.valid_values().empty();
  if (has_values && policy.has_valid_range()) {
    return errors.forbidden(here,
                            "exactly one policy can be specified, cannot specify \"validValues\" "
                            "and \"validRange\" at the same time");
  }
  if (!has_values && !policy.has_valid_range()) return;
  const std::string field = has_values ? "validValues" : "validRange";
  if (!policy.has_default()) {
    return errors.required(child(here, "default"), "required when " + field + " is defined");
  }
  (has_values ? check_valid_values : check_valid_range)(errors, child(here, field), capacity);
}

void check_device_taint(FieldErrors& errors, const Path& path, resourcev1::DeviceTaint taint) {
  check_optional_text(errors, child(path, "key"), taint.key(), label_key_errors);
  check_text(errors, child(path, "value"), taint.value(), label_value_errors);
}

void check_taints(FieldErrors& errors, const Path& path, ListView<resourcev1::DeviceTaint> taints) {
  if (!check_max_items(errors, path, taints, kMaxTaints)) return;
  for (const auto& [here, taint] : elements(path, taints)) check_device_taint(errors, here, taint);
}

// Returns the node selection fields that are set on `owner`, a ResourceSliceSpec or a Device.
template <class T>
std::vector<std::string> check_node_selection(FieldErrors& errors, const Path& path, T owner) {
  std::vector<std::string> out;
  if (!owner.node_name().empty()) {
    out.emplace_back("`nodeName`");
    check_text(errors, child(path, "nodeName"), owner.node_name(), dns1123_subdomain_errors);
  } else if (owner.has_node_name()) {
    errors.invalid(child(path, "nodeName"), "",
                   "must be either unset or set to a non-empty string");
  }
  if (const corev1::NodeSelector selector = owner.node_selector(); selector.is_set()) {
    out.emplace_back("`nodeSelector`");
    validate_node_selector(errors, child(path, "nodeSelector"), selector);
    if (selector.node_selector_terms().size() != 1) {
      errors.invalid(child(path, "nodeSelector.nodeSelectorTerms"),
                     selector.node_selector_terms().json(),
                     "must have exactly one node selector term");
    }
  }
  const auto check_flag = [&](std::string_view field, bool value) {
    if (value) {
      out.push_back("`" + std::string(field) + "`");
    } else {
      errors.invalid(child(path, field), false, "must be either unset or set to true");
    }
  };
  if (owner.has_all_nodes()) check_flag("allNodes", owner.all_nodes());
  if constexpr (std::same_as<T, resourcev1::ResourceSliceSpec>) {
    if (owner.has_per_device_node_selection())
      check_flag("perDeviceNodeSelection", owner.per_device_node_selection());
  }
  return out;
}

// Reports an error unless `fields`, the fields that are set, has exactly one element.
void check_exactly_one(FieldErrors& errors, const Path& path,
                       const std::vector<std::string>& fields, const std::string& rule) {
  if (fields.empty()) return errors.required(path, rule);
  if (fields.size() == 1) return;
  errors.invalid(path, "{" + join(fields, ", ") + "}", rule + ", but multiple fields are set");
}

void check_counters(FieldErrors& errors, const Path& path, MapView<resourcev1::Counter> counters) {
  if (!check_max_items(errors, path, counters, kMaxCounters)) return;
  for (const auto [name, counter] : counters) check_text(errors, path, name, dns1123_label_errors);
}

void check_device(FieldErrors& errors, const Path& path, resourcev1::Device device,
                  bool per_device_node_selection) {
  using Consumption = resourcev1::DeviceCounterConsumption;
  check_optional_text(errors, child(path, "name"), device.name(), dns1123_label_errors);
  const std::size_t entries = device.attributes().size() + device.capacity().size();
  if (entries > kMaxEntries) {
    errors.invalid(path, Value(entries),
                   fmt::format("the total number of attributes and capacities must not exceed {}",
                               kMaxEntries));
  }
  for (const auto [name, attribute] : device.attributes()) {
    check_attribute_name(errors, child(path, "attributes"), name);
    check_attribute(errors, key(child(path, "attributes"), name), attribute);
  }
  for (const auto [name, capacity] : device.capacity()) {
    check_attribute_name(errors, child(path, "capacity"), name);
    check_capacity(errors, key(child(path, "capacity"), name), capacity,
                   device.allow_multiple_allocations());
  }
  check_taints(errors, child(path, "taints"), device.taints());
  validate_set(errors, child(path, "consumesCounters"), device.consumes_counters(),
               kMaxCounterConsumptions, &Consumption::counter_set,
               [&](const Path& here, Consumption consumption) {
                 check_counters(errors, child(here, "counters"), consumption.counters());
               });
  check_binding_conditions(errors, path, device.binding_conditions(),
                           device.binding_failure_conditions());
  const auto selection_fields = check_node_selection(errors, path, device);
  if (per_device_node_selection) {
    check_exactly_one(errors, path, selection_fields,
                      "exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when "
                      "`perDeviceNodeSelection` is set to true in the ResourceSlice spec");
  } else if (!selection_fields.empty()) {
    errors.invalid(path, Value(),
                   "`nodeName`, `nodeSelector` and `allNodes` can only be set if "
                   "`perDeviceNodeSelection` is set to true in the ResourceSlice spec");
  }
}

void check_pool(const Subject& s) {
  const resourcev1::ResourcePool pool = resourcev1::ResourceSlice(s.doc).spec().pool();
  check_pool_name(s.errors, "spec.pool.name", pool.name());
  if (pool.resource_slice_count() <= 0) {
    s.errors.invalid("spec.pool.resourceSliceCount", pool.resource_slice_count(), kPositive);
  }
  if (pool.generation() < 0) {
    s.errors.invalid("spec.pool.generation", pool.generation(),
                     "must be greater than or equal to zero");
  }
  if (s.old && pool.name() != resourcev1::ResourceSlice(*s.old).spec().pool().name()) {
    s.errors.invalid("spec.pool.name", pool.name(), kImmutable);
  }
}

void check_slice(const Subject& s) {
  const resourcev1::ResourceSliceSpec spec = resourcev1::ResourceSlice(s.doc).spec();
  check_driver(s.errors, "spec.driver", spec.driver());
  check_pool(s);
  check_exactly_one(
      s.errors, "spec", check_node_selection(s.errors, "spec", spec),
      "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is "
      "required");
  if (!spec.shared_counters().empty() && !spec.devices().empty()) {
    s.errors.invalid("spec", Value(""), "only one of `sharedCounters` or `devices` is allowed");
  }
  const bool complex = std::ranges::any_of(spec.devices(), [](resourcev1::Device device) {
    return !device.taints().empty() || !device.consumes_counters().empty();
  });
  validate_set(s.errors, "spec.devices", spec.devices(), complex ? kMaxComplexDevices : kMaxDevices,
               &resourcev1::Device::name, [&](const Path& here, resourcev1::Device device) {
                 check_device(s.errors, here, device, spec.per_device_node_selection());
               });
  const auto check_counter_set = [&](const Path& here, resourcev1::CounterSet set) {
    check_optional_text(s.errors, child(here, "name"), set.name(), dns1123_label_errors);
    check_counters(s.errors, child(here, "counters"), set.counters());
  };
  validate_set(s.errors, "spec.sharedCounters", spec.shared_counters(), kMaxCounterSets,
               &resourcev1::CounterSet::name, check_counter_set);
}

void check_taint_rule(const Subject& s) {
  const auto spec = resourcev1::DeviceTaintRule(s.doc).spec();
  const auto selector = spec.device_selector();
  if (selector.has_driver()) {
    check_driver(s.errors, "spec.deviceSelector.driver", selector.driver());
  }
  if (selector.has_pool()) {
    check_pool_name(s.errors, "spec.deviceSelector.pool", selector.pool());
  }
  if (selector.has_device())
    check_text(s.errors, "spec.deviceSelector.device", selector.device(), dns1123_label_errors);
  check_device_taint(s.errors, "spec.taint", spec.taint());
}

void check_taint_rule_status(const Subject& s) {
  constexpr std::size_t kMaxRuleConditions = 8;
  const auto conditions = resourcev1::DeviceTaintRule(s.doc).status().conditions();
  check_max_items(s.errors, "status.conditions", conditions, kMaxRuleConditions);
  validate_conditions(s.errors, "status.conditions", conditions);
}

}  // namespace

const KindRules kSliceRules = {
    {"io.k8s.api.resource.v1.ResourceSlice", check_slice},
    {"io.k8s.api.resource.v1.DeviceTaintRule", check_taint_rule},
    {"io.k8s.api.resource.v1.DeviceTaintRule", check_taint_rule_status, true},
};

}  // namespace skiff::api::devices
