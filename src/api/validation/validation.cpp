// Schema-driven validation, and dispatch to each kind's own rules.
#include "validation/validation.hpp"

#include <algorithm>
#include <unordered_map>

#include "codec/struct_reader.hpp"
#include "skiff/api/emulation.hpp"
#include "skiff/lib/base/text.hpp"
#include "validation/devices.hpp"

namespace skiff::api {
namespace {

constexpr std::string_view kObjectMeta = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";
constexpr std::string_view kLabelSelector = "io.k8s.apimachinery.pkg.apis.meta.v1.LabelSelector";

// The current field path, formatted only on error.
struct PathFrame {
  const PathFrame* parent = nullptr;
  std::string_view name;
  std::size_t index = 0;  // when name is empty
  bool is_key = false;    // name is a map key

  Path text() const {
    Path prefix = parent ? parent->text() : Path();
    if (is_key) return key(prefix, name);
    return name.empty() ? at(prefix, index) : child(prefix, name);
  }
};

struct StructRuleIndex {
  StructRuleIndex() {
    for (auto list : {kStructRules, kAdmissionStructRules, kAutoscalingStructRules,
                      kFlowControlStructRules, kPodOsRules, kVolumeSourceRules})
      for (const StructRule& r : list) by_type.emplace(find_type(r.type), &r);
    // Older releases lack some of the types.
    SKIFF_ASSERT(release() < kDefaultRelease || !by_type.contains(nullptr),
                 "a validation rule refers to a type that is not in the schema");
  }
  std::unordered_map<const Type*, const StructRule*> by_type;
};

const StructRule* find_struct_rule(const Type& type) {
  const auto& rules = per_release<StructRuleIndex>().by_type;
  const auto found = rules.find(&type);
  return found == rules.end() ? nullptr : found->second;
}

// Lists whose items each cause work in a controller, the scheduler or the kubelet, or are matched
// against each item of another list. Upstream has no limit for them, because there they cannot
// delay the API server.
constexpr std::size_t kMaxCostlyItems = 1000;
bool has_costly_items(const Type& type, std::string_view field) {
  static constexpr std::pair<std::string_view, std::string_view> kLists[] = {
      {".PodSpec", "containers"},
      {".PodSpec", "initContainers"},
      {".PodSpec", "ephemeralContainers"},
      {".PodSpec", "volumes"},
      {".PodSpec", "tolerations"},
      {".PodSpec", "topologySpreadConstraints"},
      {".PodSpec", "resourceClaims"},
      {".PodSpec", "imagePullSecrets"},
      {"Affinity", "requiredDuringSchedulingIgnoredDuringExecution"},
      {"Affinity", "preferredDuringSchedulingIgnoredDuringExecution"},
      {".LabelSelector", "matchExpressions"},
      {".NodeSelector", "nodeSelectorTerms"},
      {".NodeSelectorTerm", "matchExpressions"},
      {".HTTPGetAction", "httpHeaders"},
      {".NodeSpec", "taints"},
      {".Scheduling", "tolerations"},
      {".LimitRangeSpec", "limits"},
      {".StatefulSetSpec", "volumeClaimTemplates"},
      {".IngressSpec", "tls"},
      {".AggregationRule", "clusterRoleSelectors"},
  };
  return std::ranges::any_of(kLists, [&](const auto& list) {
    return field == list.second && type.name.ends_with(list.first);
  });
}

class SchemaValidator {
 public:
  explicit SchemaValidator(FieldErrors& errors) : errors_(errors) {}

  void object(const Type& type, const Value& v, const Value* old, const PathFrame* parent) {
    if (parent && type.name == kLabelSelector) {
      const metav1::LabelSelector selector(v);
      check_item_limit(type, "matchExpressions", &selector.match_expressions().json(), old, parent);
      return validate_label_selector(errors_, parent->text(), selector);
    }
    if (type.name == kObjectMeta) return;  // validated separately
    if (const StructRule* rule = find_struct_rule(type)) rule->check(errors_, parent->text(), v);
    if (type.name == "io.k8s.api.apps.v1.StatefulSetSpec") in_stateful_set_ = true;
    StructReader members(&v, type), old_members(old, type);
    for (const Field& f : type.fields) {
      const Value *now = members.next(f), *before = old_members.next(f);
      if (f.unchecked || (!now && !f.required && !before)) continue;
      if (in_stateful_set_ && (f.name == "hostname" || f.name == "subdomain")) continue;
      check_item_limit(type, f.name, now, old, parent);
      if (in_stateful_set_ && is_left_to_pod_creation(f.name)) continue;
      field(f, now, before, old != nullptr, parent);
    }
  }

  void field(const Field& f, const Value* now, const Value* before, bool update,
             const PathFrame* parent) {
    PathFrame frame{parent, f.name, 0, false};
    if (f.required && is_missing(f, now)) {
      errors_.required(frame.text());
      return;
    }
    static const Value kNull;
    if (update && f.immutable && !in_job_template_ && !same(f, now, before))
      errors_.invalid(frame.text(), now ? *now : kNull, kImmutable);
    if (!now) return;
    switch (f.kind) {
      case Kind::object:
        if (f.name != "jobTemplate") return object(*f.type, *now, before, &frame);
        in_job_template_ = true;
        object(*f.type, *now, before, &frame);
        in_job_template_ = false;
        return;
      case Kind::list:
        return list(f, *now, frame);
      case Kind::map:
        return map(f, *now, frame);
      default:
        return scalar(f, f.kind, *now, frame);
    }
  }

 private:
  static bool is_left_to_pod_creation(std::string_view field) {
    return (field == "template" || field == "volumeClaimTemplates") &&
           !kValidatesStatefulPods.in_effect();
  }

  // `old`: the previous version of the object that has the field.
  void check_item_limit(const Type& type, std::string_view name, const Value* list,
                        const Value* old, const PathFrame* parent) {
    if (!list || list->size() <= kMaxCostlyItems || !has_costly_items(type, name)) return;
    if (old && list->size() <= (*old)[name].size()) return;
    errors_.too_many(PathFrame{parent, name, 0, false}.text(), list->size(), kMaxCostlyItems);
  }

  static bool is_missing(const Field& f, const Value* v) {
    if (!v || v->is_null()) return true;
    bool empty_text = (f.kind == Kind::string || f.kind == Kind::bytes) && v->as_string().empty();
    return empty_text || ((f.kind == Kind::list || f.kind == Kind::map) && v->empty());
  }

  static bool same(const Field& f, const Value* a, const Value* b) {
    if (f.has_pointer && f.kind == Kind::object) return a && b ? *a == *b : a == b;
    bool a_is_empty = !a || a->is_null() || ((a->is_object() || a->is_array()) && a->empty());
    bool b_is_empty = !b || b->is_null() || ((b->is_object() || b->is_array()) && b->empty());
    return a_is_empty || b_is_empty ? a_is_empty == b_is_empty : *a == *b;
  }

  void list(const Field& f, const Value& v, const PathFrame& frame) {
    std::size_t index = 0;
    for (const Value& item : v.items()) {
      PathFrame here{&frame, {}, index++, false};
      if (f.element_kind == Kind::object) {
        object(*f.type, item, nullptr, &here);
      } else {
        scalar(f, f.element_kind, item, here);
      }
    }
  }

  void map(const Field& f, const Value& v, const PathFrame& frame) {
    if (f.element_kind != Kind::object) return;
    for (const Member& m : v.members()) {
      PathFrame here{&frame, m.name, 0, true};
      object(*f.type, m.value, nullptr, &here);
    }
  }

  void scalar(const Field& f, Kind kind, const Value& v, const PathFrame& frame) {
    if (kind == Kind::string) {
      const auto& text = v.as_string();
      if (!f.enums.empty()) enumeration(f, text, v, frame);
      if (f.format.empty() || (text.empty() && !f.has_pointer)) return;
      const auto problems = format_errors(f.format, text);
      if (!problems.empty()) add_errors(errors_, frame.text(), v, problems);
    } else if (kind == Kind::int32 || kind == Kind::int64) {
      range(f, v, frame);
    }
  }

  void enumeration(const Field& f, std::string_view text, const Value& v, const PathFrame& frame) {
    // An empty string counts as absent, which the `required` check covers.
    if (text.empty() && !f.has_pointer && f.kind != Kind::list) return;
    if (std::find(f.enums.begin(), f.enums.end(), text) != f.enums.end()) return;
    errors_.not_supported(frame.text(), v, {f.enums.begin(), f.enums.end()});
  }

  void range(const Field& f, const Value& v, const PathFrame& frame) {
    std::int64_t n = v.as_int();
    if (f.format == "port") {
      if (!port_number_errors(n).empty())
        add_errors(errors_, frame.text(), v, port_number_errors(n));
      return;
    }
    if (n >= f.minimum && n <= f.maximum) return;
    if (f.maximum != INT64_MAX)
      return errors_.invalid(frame.text(), v, range_text(f.minimum, f.maximum));
    if (f.minimum > 1)
      return errors_.invalid(frame.text(), v,
                             fmt::format("must be greater than or equal to {}", f.minimum));
    errors_.invalid(frame.text(), v, f.minimum == 0 ? kNotNegative : kPositive);
  }

  FieldErrors& errors_;
  bool in_job_template_ = false;  // a Job's immutable fields may change in a CronJob
  bool in_stateful_set_ = false;  // its controller overwrites the pod's hostname and subdomain
};

struct KindRuleIndex {
  KindRuleIndex() {
    for (auto list : {kPodRules, kPodStatusRules, kEventRules, kAutoscalingRules, kFlowControlRules,
                      kServiceRules, kWorkloadRules, kJobRules, kConfigRules, kClusterRules,
                      kNetworkRules, kStorageRules, kExtensionRules, kAdmissionRules,
                      kCertificateRules, kWarningRules, devices::kClaimRules, devices::kSliceRules})
      for (const KindRule& r : list)
        if (r.releases.in_effect()) by_type.emplace(find_type(r.type), &r);
  }
  std::unordered_multimap<const Type*, const KindRule*> by_type;
};

bool writes_status(std::string_view subresource) {
  return subresource == "status" || subresource == "approval";
}

// Validates the status for a write to it, and otherwise the fields that the object itself accepts.
void validate_against_schema(const Subject& s) {
  SchemaValidator validator(s.errors);
  const bool has_status_subresource = s.resource.subresource("status") != nullptr;
  bool status_only = writes_status(s.subresource);
  for (const Field& f : s.resource.type->fields) {
    bool is_status = f.name == "status";
    if (status_only ? !is_status : is_status && has_status_subresource) continue;
    if (f.unchecked || (f.kind == Kind::object && f.type->name == kObjectMeta)) continue;
    validator.field(f, s.doc.find(f.name), s.before().find(f.name), s.old != nullptr, nullptr);
  }
}

void validate_built_in(const Subject& s) {
  validate_metadata(s.resource, s.doc, s.old, s.errors);
  validate_against_schema(s);
  auto [first, last] = per_release<KindRuleIndex>().by_type.equal_range(s.resource.type);
  for (auto rule = first; rule != last; ++rule)
    if (rule->second->for_status == writes_status(s.subresource)) rule->second->check(s);
}

// An object that was stored under older rules must stay writable, or its finalizers could never be
// removed. So an update is not rejected for errors that the stored object has as well.
void validate_update(const Subject& s) {
  FieldErrors found, existing;
  validate_built_in({s.resource, s.doc, s.old, s.subresource, found});
  // That a pod cannot be resized, for example, is no error of the stored object.
  const std::string_view part = writes_status(s.subresource) ? s.subresource : "";
  if (!found.empty() && !found.full())
    validate_built_in({s.resource, *s.old, s.old, part, existing});
  for (const Cause& cause : found.causes()) {
    const auto same = [&](const Cause& old) {
      return old.field == cause.field && old.message == cause.message;
    };
    if (std::ranges::none_of(existing.causes(), same))
      s.errors.add(cause.reason, cause.field, cause.message);
  }
  for (const auto& warning : found.warnings()) s.errors.warn(warning);
}

}  // namespace

Value as_encoded(View parent, const String& field) {
  for (const Member& member : parent.json().members())
    if (is_field(member, field)) return member.value;
  return Value();
}

void forbid_fields(FieldErrors& errors, const Path& path, std::string_view detail,
                   std::initializer_list<FieldCondition> fields) {
  for (const auto& [field, forbidden] : fields)
    if (forbidden) errors.forbidden(child(path, field), std::string(detail));
}

void check_required_text(FieldErrors& errors, const Path& path, std::string_view text,
                         FormatCheck format) {
  if (text.empty()) return errors.required(path);
  check_text(errors, path, text, format);
}

void check_immutable(FieldErrors& errors, const Path& path, const Value& now, const Value& before) {
  if (now != before) errors.invalid(path, now, kImmutable);
}

void check_port_number_or_name(FieldErrors& errors, const Path& path, const Value& port) {
  add_errors(
      errors, path, port,
      port.is_string() ? port_name_errors(port.as_string()) : port_number_errors(port.as_int()));
}

void check_one_of(FieldErrors& errors, const Path& path, std::string_view text,
                  std::vector<std::string> allowed) {
  if (std::ranges::count(allowed, text) == 0) errors.not_supported(path, text, std::move(allowed));
}

bool check_max_items(FieldErrors& errors, const Path& path, View collection, std::size_t limit) {
  const std::size_t size = collection.json().size();
  if (size > limit) errors.too_many(path, size, limit);
  return size <= limit;
}

void check_max_bytes(FieldErrors& errors, const Path& path, std::string_view text,
                     std::size_t limit) {
  if (text.size() > limit) errors.too_long(path, limit);
}

void check_lone_wildcard(FieldErrors& errors, const Path& path, View list,
                         std::string_view others) {
  const ListView<std::string> items(list.json());
  if (items.size() > 1 && items.contains("*"))
    errors.invalid(path, list.json(),
                   "if '*' is present, must not specify other " + std::string(others));
}

void check_no_backsteps(FieldErrors& errors, const Path& path, std::string_view file) {
  for (std::string_view rest = file; !rest.empty();)
    if (next_token(rest, '/') == "..") return errors.invalid(path, file, "must not contain '..'");
}

void check_relative_path(FieldErrors& errors, const Path& path, std::string_view file) {
  if (file.starts_with('/')) errors.invalid(path, file, "must be a relative path");
  check_no_backsteps(errors, path, file);
}

void validate(const Resource& resource, const Value& doc, const Value* old,
              std::string_view subresource, FieldErrors& errors) {
  Subject subject{resource, doc, old, subresource, errors};
  if (!resource.type->schema) return old ? validate_update(subject) : validate_built_in(subject);
  validate_metadata(resource, doc, old, errors);
  validate_custom_resource(subject);
}

}  // namespace skiff::api
