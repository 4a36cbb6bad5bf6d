// Shared validation helpers.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "field_path.hpp"
#include "formats/formats.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/helpers/views.hpp"

namespace skiff::api {

constexpr std::string_view kImmutable = "field is immutable";
constexpr std::string_view kNotNegative = "must be greater than or equal to 0";
constexpr std::string_view kPositive = "must be greater than zero";

// Each complaint becomes an Invalid cause with `value`.
void add_error(FieldErrors& errors, const Path& path, const Value& value,
               const ErrorMessages& error_messages);
inline void check_text(FieldErrors& errors, const Path& path, const Value& value,
                       ErrorMessages (*format)(std::string_view)) {
  add_error(errors, path, value, format(value.as_string()));
}
// Required when empty, else its format.
void check_required_text(FieldErrors& errors, const Path& path, const Value& value,
                         ErrorMessages (*format)(std::string_view));
// Invalid, "field is immutable", when they differ.
void check_immutable(FieldErrors& errors, const Path& path, const Value& now, const Value& before);
// Reports Duplicate for each repeated value of the member `by` (of the element itself if "").
void check_unique(FieldErrors& errors, const Path& path, const Value& list,
                  std::string_view by = "");
void check_one_of(FieldErrors& errors, const Path& path, const Value& value,
                  std::vector<std::string> allowed);
bool has_item(const Value& list, std::string_view text);
// Reports TooMany, and returns false, if a list or map has more than `limit` items.
bool check_max_items(FieldErrors& errors, const Path& path, const Value& list, std::size_t limit);
void check_max_bytes(FieldErrors& errors, const Path& path, std::string_view text,
                     std::size_t limit);
// Invalid if a list has "*" and anything else. `others` names what the list holds.
void check_lone_wildcard(FieldErrors& errors, const Path& path, const Value& list,
                         std::string_view others);
// A file path without a ".." element.
void check_no_parent(FieldErrors& errors, const Path& path, const Value& value);
// A path in a volume or a mount: relative, without "..".
void check_relative_path(FieldErrors& errors, const Path& path, const Value& value);

// Calls `each(path, container)` for the init, regular and ephemeral containers of the pod spec at
// `path`.
template <class Each>
void for_each_container(const Path& path, corev1::PodSpec spec, const Each& each) {
  constexpr std::string_view kNames[] = {"initContainers", "containers", "ephemeralContainers"};
  const auto lists = container_lists(spec);
  for (std::size_t list = 0; list < lists.size(); ++list) {
    for (std::size_t i = 0; i < lists[list].size(); ++i)
      each(at(child(path, kNames[list]), i), lists[list][i]);
  }
}

// Validators for structs used by many kinds. `path` is the path of the value.
void validate_labels(FieldErrors& errors, const Path& path, const Value& labels);
void validate_annotations(FieldErrors& errors, const Path& path, const Value& annotations);
void validate_label_selector(FieldErrors& errors, const Path& path, const Value& selector);
void validate_node_selector(FieldErrors& errors, const Path& path, const Value& selector);
void validate_affinity(FieldErrors& errors, const Path& path, const Value& affinity);
void validate_tolerations(FieldErrors& errors, const Path& path, const Value& tolerations);
void validate_topology_spread(FieldErrors& errors, const Path& path, const Value& constraints);
void validate_resources(FieldErrors& errors, const Path& path, const Value& resources);
// The amount of the resource `name`: not negative, and whole if the resource is counted.
void validate_resource_amount(FieldErrors& errors, const Path& path, std::string_view name,
                              const Value& amount);
// Whether Kubernetes itself defines the resource, unlike "example.com/gpu".
bool is_native_resource(std::string_view name);
// Whether a request for the resource may be lower than its limit.
bool allows_overcommit(std::string_view name);
// `resource` names what a container may ask for ("cpu", "example.com/gpu").
void validate_resource_name(FieldErrors& errors, const Path& path, std::string_view name);
void validate_quantity_not_negative(FieldErrors& errors, const Path& path, const Value& quantity);
void validate_env(FieldErrors& errors, const Path& path, const Value& container);
void validate_field_ref(FieldErrors& errors, const Path& path, const Value& ref, bool in_volume);
void validate_resource_field_ref(FieldErrors& errors, const Path& path, const Value& ref,
                                 bool in_volume);
void validate_volumes(FieldErrors& errors, const Path& path, const Value& volumes);
void validate_claim_spec(FieldErrors& errors, const Path& path, const Value& spec);
// The metadata of a template for claims, which may have only labels and annotations.
void validate_claim_template_metadata(FieldErrors& errors, const Path& path, const Value& metadata);
// A list of metav1.Condition.
void validate_conditions(FieldErrors& errors, const Path& path, const Value& conditions);

// The context of a pod spec, on which some rules depend.
struct PodContext {
  bool is_pod = false;  // false for a pod template
  bool create = true;
};
void validate_containers(FieldErrors& errors, const Path& path, const Value& spec,
                         const PodContext& context);
void validate_pod_spec(FieldErrors& errors, const Path& path, const Value& spec,
                       const PodContext& context);
void validate_pod_template(FieldErrors& errors, const Path& path, const Value& pod_template);
// The fields that the pod's operating system rules out, and Windows HostProcess containers.
void validate_pod_os(FieldErrors& errors, const Path& path, corev1::PodSpec spec);
// The annotations that Kubernetes interprets. `pod` is a Pod or a pod template.
void validate_pod_annotations(FieldErrors& errors, const Path& path, corev1::PodTemplateSpec pod);
void validate_pod_annotation_update(FieldErrors& errors, corev1::Pod pod, corev1::Pod old);
// Security profiles that are given both by annotation and by field. `path` is that of the spec.
void validate_profiles_match(FieldErrors& errors, const Path& path, corev1::PodTemplateSpec pod);
// `path` is that of a pod template, or empty for a Pod.
void warn_about_pod(FieldErrors& errors, const Path& path, corev1::PodTemplateSpec pod);
// Helpers of the former that other kinds need too.
void warn_about_node_label(FieldErrors& errors, const Path& path, std::string_view label);
void warn_about_node_terms(FieldErrors& errors, const Path& path, corev1::NodeSelector selector);
void warn_about_volume_source(FieldErrors& errors, const Path& path, const Value& holder);
void warn_about_fractions(FieldErrors& errors, const Path& path, const Value& resources);

// The object being validated.
struct Subject {
  const Resource& resource;
  const Value& doc;
  const Value* old;  // null on create
  std::string_view subresource;
  FieldErrors& errors;

  const Value& before() const {
    static const Value kNull;
    return old ? *old : kNull;
  }
};

struct KindRule {
  std::string_view type;  // OpenAPI definition name
  void (*check)(const Subject&);
  bool of_status = false;  // runs for the status subresource, else for the object itself
};
std::span<const KindRule> pod_rules();
std::span<const KindRule> pod_status_rules();
std::span<const KindRule> event_rules();
std::span<const KindRule> autoscaling_rules();
std::span<const KindRule> flow_control_rules();
std::span<const KindRule> service_rules();
std::span<const KindRule> workload_rules();
std::span<const KindRule> config_rules();
std::span<const KindRule> cluster_rules();
std::span<const KindRule> network_rules();
std::span<const KindRule> storage_rules();
std::span<const KindRule> extension_rules();
std::span<const KindRule> admission_rules();
std::span<const KindRule> certificate_rules();
std::span<const KindRule> warning_rules();  // these only warn

// A rule for a struct type, wherever it appears. `path` is the path of the value.
struct PartRule {
  std::string_view type;  // OpenAPI definition name
  void (*check)(FieldErrors& errors, const Path& path, const Value& part);
};
std::span<const PartRule> part_rules();
std::span<const PartRule> admission_part_rules();
std::span<const PartRule> autoscaling_part_rules();
std::span<const PartRule> flow_control_part_rules();
std::span<const PartRule> pod_os_part_rules();
std::span<const PartRule> volume_source_part_rules();

}  // namespace skiff::api
