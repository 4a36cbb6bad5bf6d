// Shared validation helpers.
#pragma once

#include <initializer_list>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "field_path.hpp"
#include "formats/formats.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/version.hpp"

namespace skiff::api {

constexpr const char* kImmutable = "field is immutable";
constexpr const char* kNotNegative = "must be greater than or equal to 0";
constexpr const char* kPositive = "must be greater than zero";
// Fields of the three kinds of affinity, for error paths.
constexpr std::string_view kRequiredTerms = "requiredDuringSchedulingIgnoredDuringExecution";
constexpr std::string_view kPreferredTerms = "preferredDuringSchedulingIgnoredDuringExecution";

using FormatCheck = ErrorMessages (*)(std::string_view);

// The elements of a list together with their paths; see elements().
template <class T>
struct Elements {
  struct Iterator {
    std::pair<Path, std::iter_reference_t<typename ListView<T>::Iterator>> operator*() const {
      return {element_path(range->parent, range->field, index), range->list[index]};
    }
    void operator++() { ++index; }
    bool operator==(const Iterator&) const = default;
    const Elements* range;
    std::size_t index;
  };
  Iterator begin() const { return {this, 0}; }
  Iterator end() const { return {this, list.size()}; }

  std::string_view parent, field;
  ListView<T> list;
};

// `for (const auto& [here, port] : elements(path, "ports", container.ports()))`, where `here` is
// `PATH.ports[0]` and so on. An empty list allocates nothing.
template <class T>
Elements<T> elements(std::string_view parent, std::string_view field, ListView<T> list) {
  return {parent, field, list};
}
// `path` is that of the list itself.
template <class T>
Elements<T> elements(std::string_view path, ListView<T> list) {
  return {"", path, list};
}
// The path must outlive the loop.
template <std::same_as<Path> Temporary, class... Rest>
void elements(Temporary&&, Rest...) = delete;

// Whether `member` of a struct is `field`, which an accessor of that struct returned.
inline bool is_field(const Member& member, View field) { return &member.value == &field.json(); }
inline bool is_field(const Member& member, const String& field) {
  return member.value.is_string() && &member.value.as_string() == &field;
}

// For an editor's setter, which clears the field if it is given no value.
template <class T>
std::optional<T> if_set(bool is_set, T value) {
  return is_set ? std::optional(value) : std::nullopt;
}

// Reports each message as an Invalid error for `value`, which is anything that converts to a Value.
template <class T>
void add_errors(FieldErrors& errors, const Path& path, const T& value,
                const ErrorMessages& messages) {
  for (const std::string& message : messages) errors.invalid(path, value, message);
}
// A string `field`, which an accessor of `parent` returned, for a message: null if it is omitted.
Value as_encoded(View parent, const String& field);
struct FieldCondition {
  std::string_view field;
  bool forbidden;
};
// Reports Forbidden for each of the `fields` of the struct at `path` whose condition holds.
void forbid_fields(FieldErrors& errors, const Path& path, std::string_view detail,
                   std::initializer_list<FieldCondition> fields);
inline void check_text(FieldErrors& errors, const Path& path, std::string_view text,
                       FormatCheck format) {
  add_errors(errors, path, text, format(text));
}
// Reports Required if the text is empty, and otherwise checks its format.
void check_required_text(FieldErrors& errors, const Path& path, std::string_view text,
                         FormatCheck format);
// Checks the format unless the text is empty.
inline void check_optional_text(FieldErrors& errors, const Path& path, std::string_view text,
                                FormatCheck format) {
  if (!text.empty()) check_text(errors, path, text, format);
}
inline void check_port_number(FieldErrors& errors, const Path& path, std::int64_t port) {
  add_errors(errors, path, port, port_number_errors(port));
}
// `port` is an IntOrString.
void check_port_number_or_name(FieldErrors& errors, const Path& path, const Value& port);
// Invalid, "field is immutable", when they differ.
void check_immutable(FieldErrors& errors, const Path& path, const Value& now, const Value& before);

// Reports Duplicate for each repeated element of a list of strings or enums.
template <class T>
void check_unique(FieldErrors& errors, const Path& path, ListView<T> list) {
  std::set<std::string_view> seen;
  for (std::size_t i = 0; i < list.size(); ++i)
    if (!seen.insert(list.json()[i].as_string()).second)
      errors.duplicate(at(path, i), list.json()[i]);
}
// Reports Duplicate for each repeated value of the string field that `get` reads and `field` names.
template <class T>
void check_unique(FieldErrors& errors, const Path& path, ListView<T> list, std::string_view field,
                  const String& (T::*get)() const) {
  std::set<std::string_view> seen;
  for (std::size_t i = 0; i < list.size(); ++i)
    if (!seen.insert((list[i].*get)()).second)
      errors.duplicate(child(at(path, i), field), as_encoded(list[i], (list[i].*get)()));
}
void check_one_of(FieldErrors& errors, const Path& path, std::string_view text,
                  std::vector<std::string> allowed);
// Reports TooMany, and returns false, if a list or map has more than `limit` items.
bool check_max_items(FieldErrors& errors, const Path& path, View collection, std::size_t limit);
void check_max_bytes(FieldErrors& errors, const Path& path, std::string_view text,
                     std::size_t limit);
// Invalid if a list of strings or enums has "*" and anything else. `others` names what it holds.
void check_lone_wildcard(FieldErrors& errors, const Path& path, View list, std::string_view others);
// A file path without a ".." element.
void check_no_backsteps(FieldErrors& errors, const Path& path, std::string_view file);
// A path in a volume or a mount: relative, without "..".
void check_relative_path(FieldErrors& errors, const Path& path, std::string_view file);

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
void validate_labels(FieldErrors& errors, const Path& path, MapView<std::string> labels);
void validate_annotations(FieldErrors& errors, const Path& path, MapView<std::string> annotations);
void validate_label_selector(FieldErrors& errors, const Path& path, metav1::LabelSelector selector);
void validate_node_selector(FieldErrors& errors, const Path& path, corev1::NodeSelector selector);
void validate_affinity(FieldErrors& errors, const Path& path, corev1::Affinity affinity);
void validate_tolerations(FieldErrors& errors, const Path& path,
                          ListView<corev1::Toleration> tolerations);
void validate_topology_spread(FieldErrors& errors, const Path& path,
                              ListView<corev1::TopologySpreadConstraint> constraints);
void validate_resources(FieldErrors& errors, const Path& path,
                        corev1::ResourceRequirements resources);
// A pod's or RuntimeClass's overhead, which is checked and reported as limits.
void validate_overhead(FieldErrors& errors, const Path& path, MapView<Value> overhead);
// The amount of the resource `name`: not negative, and whole if the resource is counted.
void validate_resource_amount(FieldErrors& errors, const Path& path, std::string_view name,
                              const Value& amount);
// Whether Kubernetes itself defines the resource, unlike "example.com/gpu".
bool is_native_resource(std::string_view name);
// Whether a request for the resource may be lower than its limit.
bool allows_overcommit(std::string_view name);
// The name of a resource that a container may request ("cpu", "example.com/gpu").
void validate_resource_name(FieldErrors& errors, const Path& path, std::string_view name);
void validate_quantity_not_negative(FieldErrors& errors, const Path& path, const Value& quantity);
void validate_env(FieldErrors& errors, const Path& path, corev1::Container container);
void validate_field_ref(FieldErrors& errors, const Path& path, corev1::ObjectFieldSelector ref,
                        bool in_volume);
void validate_resource_field_ref(FieldErrors& errors, const Path& path,
                                 corev1::ResourceFieldSelector ref, bool in_volume);
void validate_volumes(FieldErrors& errors, const Path& path, ListView<corev1::Volume> volumes);
void validate_claim_spec(FieldErrors& errors, const Path& path,
                         corev1::PersistentVolumeClaimSpec spec);
// The metadata of a template for claims, which may have only labels and annotations.
void validate_claim_template_metadata(FieldErrors& errors, const Path& path,
                                      metav1::ObjectMeta metadata);
void validate_conditions(FieldErrors& errors, const Path& path,
                         ListView<metav1::Condition> conditions);
// Reports that a workload's selector does not match the labels of its pod template.
void report_selector_mismatch(FieldErrors& errors, corev1::PodTemplateSpec pod_template);

// `path` is that of the pod spec.
void validate_containers(FieldErrors& errors, const Path& path, corev1::PodSpec spec);
void validate_pod_template(FieldErrors& errors, const Path& path,
                           corev1::PodTemplateSpec pod_template);
// Whether the spec in a StatefulSet's template is validated, and not only when its pods are
// created.
inline constexpr Releases kValidatesStatefulPods = Releases::since(34);
// All of validate_pod_template() but the spec.
void validate_template_metadata(FieldErrors& errors, const Path& path,
                                corev1::PodTemplateSpec pod_template);
// The fields that the pod's operating system rules out, and Windows HostProcess containers.
void validate_pod_os(FieldErrors& errors, const Path& path, corev1::PodSpec spec);
// The annotations that Kubernetes interprets. `pod` is a Pod or a pod template.
void validate_pod_annotations(FieldErrors& errors, const Path& path, corev1::PodTemplateSpec pod);
void validate_pod_annotation_update(FieldErrors& errors, corev1::Pod pod, corev1::Pod old);
// Security profiles that are given both by annotation and by field. `path` is that of the spec.
void validate_profiles_match(FieldErrors& errors, const Path& path, corev1::PodTemplateSpec pod);
// `path` is that of a pod template, or empty for a Pod.
void warn_about_pod(FieldErrors& errors, const Path& path, corev1::PodTemplateSpec pod);
// Parts of warn_about_pod() that other kinds need too.
void warn_about_node_label(FieldErrors& errors, const Path& path, std::string_view label);
// For an IP address or a CIDR that is valid, but ambiguous or not in its canonical form. Earlier
// releases warn only about those of Services.
inline constexpr Releases kWarnsAboutAllAddresses = Releases::since(33);
void warn_about_address(FieldErrors& errors, const Path& path, std::string_view text);
void warn_about_node_terms(FieldErrors& errors, const Path& path, corev1::NodeSelector selector);
// `volume` is a Volume or a PersistentVolumeSpec.
void warn_about_volume_source(FieldErrors& errors, const Path& path, View volume);
void warn_about_fractional_bytes(FieldErrors& errors, const Path& path, MapView<Value> limits,
                                 MapView<Value> requests);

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

// Everything but the metadata.
void validate_custom_resource(const Subject& s);

struct KindRule {
  std::string_view type;  // OpenAPI definition name
  void (*check)(const Subject&);
  bool for_status = false;  // runs for the status and approval subresources, else for the rest
  Releases releases = {};
};
using KindRules = std::initializer_list<KindRule>;
extern const KindRules kPodRules;
extern const KindRules kPodStatusRules;
extern const KindRules kEventRules;
extern const KindRules kAutoscalingRules;
extern const KindRules kFlowControlRules;
extern const KindRules kServiceRules;
extern const KindRules kWorkloadRules;
extern const KindRules kJobRules;
extern const KindRules kConfigRules;
extern const KindRules kClusterRules;
extern const KindRules kNetworkRules;
extern const KindRules kStorageRules;
extern const KindRules kExtensionRules;
extern const KindRules kAdmissionRules;
extern const KindRules kCertificateRules;
extern const KindRules kWarningRules;  // these only warn

// A rule for a struct type, wherever it appears. `path` is the path of the value.
struct StructRule {
  std::string_view type;  // OpenAPI definition name
  void (*check)(FieldErrors& errors, const Path& path, const Value& value);
};

template <class T>
T viewed_type(void (*)(FieldErrors&, const Path&, T));
// Adapts a function whose last parameter is a view to StructRule::check.
template <auto kCheck>
void with_view(FieldErrors& errors, const Path& path, const Value& value) {
  kCheck(errors, path, decltype(viewed_type(kCheck))(value));
}

using StructRules = std::initializer_list<StructRule>;
extern const StructRules kStructRules;
extern const StructRules kAdmissionStructRules;
extern const StructRules kAutoscalingStructRules;
extern const StructRules kFlowControlStructRules;
extern const StructRules kPodOsRules;
extern const StructRules kVolumeSourceRules;

}  // namespace skiff::api
