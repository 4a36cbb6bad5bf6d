#include "read/selection.hpp"

#include "skiff/api/crd.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/lib/base/text.hpp"
#include "storage/keys.hpp"

namespace skiff::registry {
namespace {

constexpr std::string_view kNodeName = "spec.nodeName";

// A field selector's label, its path in the object and its default value.
struct Selectable {
  std::string_view group;
  std::string_view plural;
  std::string_view label;
  std::array<std::string_view, 3> path;
  std::string_view default_value = "";
  // A top-level field that is read when the first is absent.
  std::string_view fallback_field = "";
};

constexpr Selectable kSelectable[] = {
    {"", "pods", "spec.nodeName", {"spec", "nodeName"}},
    {"", "pods", "spec.restartPolicy", {"spec", "restartPolicy"}},
    {"", "pods", "spec.schedulerName", {"spec", "schedulerName"}},
    {"", "pods", "spec.serviceAccountName", {"spec", "serviceAccountName"}},
    {"", "pods", "spec.hostNetwork", {"spec", "hostNetwork"}, "false"},
    {"", "pods", "status.phase", {"status", "phase"}},
    {"", "pods", "status.podIP", {"status", "podIP"}},
    {"", "pods", "status.podIPs", {"status", "podIP"}},
    {"", "pods", "status.nominatedNodeName", {"status", "nominatedNodeName"}},
    {"", "nodes", "spec.unschedulable", {"spec", "unschedulable"}, "false"},
    {"", "namespaces", "status.phase", {"status", "phase"}},
    {"", "secrets", "type", {"type"}},
    {"", "services", "spec.clusterIP", {"spec", "clusterIP"}},
    {"", "services", "spec.type", {"spec", "type"}},
    {"", "replicationcontrollers", "status.replicas", {"status", "replicas"}, "0"},
    {"batch", "jobs", "status.successful", {"status", "succeeded"}, "0"},
    {"certificates.k8s.io",
     "certificatesigningrequests",
     "spec.signerName",
     {"spec", "signerName"}},
    {"certificates.k8s.io", "clustertrustbundles", "spec.signerName", {"spec", "signerName"}},
    {"certificates.k8s.io", "podcertificaterequests", "spec.signerName", {"spec", "signerName"}},
    {"certificates.k8s.io", "podcertificaterequests", "spec.podName", {"spec", "podName"}},
    {"certificates.k8s.io", "podcertificaterequests", "spec.nodeName", {"spec", "nodeName"}},
    {"resource.k8s.io", "resourceslices", "spec.nodeName", {"spec", "nodeName"}},
    {"resource.k8s.io", "resourceslices", "spec.driver", {"spec", "driver"}},
    {"", "events", "involvedObject.kind", {"involvedObject", "kind"}},
    {"", "events", "involvedObject.namespace", {"involvedObject", "namespace"}},
    {"", "events", "involvedObject.name", {"involvedObject", "name"}},
    {"", "events", "involvedObject.uid", {"involvedObject", "uid"}},
    {"", "events", "involvedObject.apiVersion", {"involvedObject", "apiVersion"}},
    {"", "events", "involvedObject.resourceVersion", {"involvedObject", "resourceVersion"}},
    {"", "events", "involvedObject.fieldPath", {"involvedObject", "fieldPath"}},
    {"", "events", "reason", {"reason"}},
    {"", "events", "reportingComponent", {"reportingComponent"}},
    {"", "events", "source", {"source", "component"}, "", "reportingComponent"},
    {"", "events", "type", {"type"}},
    {"events.k8s.io", "events", "regarding.kind", {"involvedObject", "kind"}},
    {"events.k8s.io", "events", "regarding.namespace", {"involvedObject", "namespace"}},
    {"events.k8s.io", "events", "regarding.name", {"involvedObject", "name"}},
    {"events.k8s.io", "events", "regarding.uid", {"involvedObject", "uid"}},
    {"events.k8s.io", "events", "regarding.apiVersion", {"involvedObject", "apiVersion"}},
    {"events.k8s.io", "events", "regarding.resourceVersion", {"involvedObject", "resourceVersion"}},
    {"events.k8s.io", "events", "regarding.fieldPath", {"involvedObject", "fieldPath"}},
    {"events.k8s.io", "events", "reason", {"reason"}},
    {"events.k8s.io", "events", "reportingController", {"reportingComponent"}},
    {"events.k8s.io", "events", "type", {"type"}},
};

const Selectable* find_selectable(const api::Resource& served, std::string_view label,
                                  bool& has_selectable_fields) {
  const Selectable* found = nullptr;
  for (const Selectable& s : kSelectable) {
    if (s.group != served.group || s.plural != served.plural) continue;
    has_selectable_fields = true;
    if (s.label == label) found = &s;
  }
  return found;
}

const api::CompiledCrd::Selectable* find_custom(const api::Resource& served,
                                                std::string_view label) {
  if (!served.custom) return nullptr;
  for (const auto& s : served.custom->selectable) {
    if (s.label == label) return &s;
  }
  return nullptr;
}

using LabelRequirement = api::LabelSelector::Requirement;

bool allows_value(const LabelRequirement& r, const std::string& value) {
  using enum api::LabelSelector::Operator;
  if (r.op == exists || r.op == not_exists) return r.op == exists;
  if (r.op == in || r.op == not_in)
    return std::ranges::binary_search(r.values, value) == (r.op == in);
  return api::LabelSelector::matches(r, api::Value::object({{r.key, value}}));
}

bool needs_label(const LabelRequirement& r) { return !api::LabelSelector::matches(r, {}); }

// Text that begins with the object of the labels, if there is one. Only scalars precede it in most
// objects, and finding two braces is much faster than skipping those.
std::string_view from_labels(std::string_view json) {
  const std::size_t metadata = json.find('{', 1), labels = json.find('{', metadata + 1);
  const std::string_view before = json.substr(0, labels);
  const bool typical = json.substr(0, metadata).ends_with(R"(,"metadata":)") &&
                       before.ends_with(R"(,"labels":)") && before.find('}') == before.npos;
  return typical ? json.substr(before.size()) : scan::find(json, {"metadata", "labels"});
}

// Strings without quotes, other values as JSON, and "" for null. Empty if the field is absent.
std::optional<std::string> field_text(const store::Item& item,
                                      std::span<const std::string_view> path) {
  // Metadata comes first, so a scan finds it quickly.
  const bool early = path.empty() || path.front() == "metadata";
  const api::ObjectPtr held = early ? nullptr : scan::held_object(item);
  if (!held || held->root().empty()) {
    const std::string_view raw = scan::find(item.value, path);
    return raw.empty() ? std::nullopt : std::optional(scan::text(raw));
  }
  const api::Value* v = &held->root();
  for (const std::string_view step : path) {
    if ((v = v->find(step)) == nullptr) return std::nullopt;
  }
  return v->is_string() || v->is_null() ? std::string(v->as_string().view()) : api::to_json(*v);
}

bool is_indexed_by_node(const api::Resource& r) {
  return r.is("", "pods") || r.is("resource.k8s.io", "resourceslices");
}

// Each requirement is tested against each object, and each event of a watch.
Result<void> check_requirements(std::size_t count) {
  constexpr std::size_t kMaxRequirements = 256;
  if (count <= kMaxRequirements) return {};
  return bad_request("a selector may have at most 256 requirements");
}

}  // namespace

Result<Selection> Selection::make(const api::Resource& served, std::string_view labels,
                                  std::string_view fields) {
  Selection s;
  SKIFF_TRY(s.labels_, api::LabelSelector::parse(labels));
  SKIFF_CHECK(check_requirements(s.labels_.requirements().size()));
  if (fields.empty()) return s;
  SKIFF_TRY(const auto parsed, api::FieldSelector::parse(fields));
  SKIFF_CHECK(check_requirements(parsed.requirements().size()));
  for (const auto& r : parsed.requirements()) {
    FieldTest test;
    test.label = r.field == "spec.host" && served.is("", "pods") ? kNodeName : r.field;
    test.value = r.value;
    test.equal = r.equal;
    bool has_selectable_fields = false;
    const Selectable* found = find_selectable(served, test.label, has_selectable_fields);
    if (r.field == "metadata.name") {
      test.path = {"metadata", "name"};
    } else if (r.field == "metadata.namespace" &&
               (served.namespaced || !(has_selectable_fields || served.custom))) {
      test.path = {"metadata", "namespace"};
    } else if (const auto* own = find_custom(served, r.field)) {
      test.path.assign(own->path.begin(), own->path.end());
    } else if (found) {
      for (const std::string_view step : found->path) {
        if (!step.empty()) test.path.push_back(step);
      }
      test.default_value = found->default_value;
      test.fallback_field = found->fallback_field;
    } else if (has_selectable_fields || served.custom) {
      return bad_request("field label not supported: " + r.field);
    } else {
      return bad_request("\"" + r.field +
                         "\" is not a known field selector: only \"metadata.name\", "
                         "\"metadata.namespace\"");
    }
    if (!s.node_ && test.equal && test.label == kNodeName && is_indexed_by_node(served))
      s.node_ = test.value;
    s.fields_.push_back(std::move(test));
  }
  std::ranges::stable_sort(s.fields_, {}, &FieldTest::label);
  return s;
}

bool Selection::labels_match(std::string_view json) const {
  if (labels_.empty()) return true;
  const auto requirements = labels_.requirements();
  const auto key_of = [](const LabelRequirement& r) { return std::string_view(r.key); };
  bool allowed = true;
  std::ptrdiff_t found = 0;
  scan::members(from_labels(json), [&](auto name, auto value) {
    const auto key = name.substr(1, name.size() - 2);  // label keys have no escapes
    for (const LabelRequirement& r : std::ranges::equal_range(requirements, key, {}, key_of)) {
      allowed = allowed && allows_value(r, scan::text(value));
      found += allowed && needs_label(r);
    }
    return allowed;
  });
  return allowed && found >= std::ranges::count_if(requirements, needs_label);
}

bool Selection::fields_match(const store::Item& item) const {
  const std::string* label = nullptr;
  std::optional<std::string> text;
  for (const FieldTest& test : fields_) {
    if (label == nullptr || *label != test.label) {
      label = &test.label;
      text = field_text(item, test.path);
      if (!text && !test.fallback_field.empty()) text = field_text(item, {&test.fallback_field, 1});
    }
    const bool same = text ? *text == test.value : test.default_value == test.value;
    if (same != test.equal) return false;
  }
  return true;
}

bool Selection::is_on_other_node(const store::Item& item) const {
  const auto is_other = [this](const auto& attribute) {
    return attribute.first == kNodeName && attribute.second != *node_;
  };
  return node_ && std::ranges::any_of(item.attributes, is_other);
}

std::size_t Selection::work(const store::Item& item) const {
  constexpr std::size_t kLookup = 32;
  return is_on_other_node(item) ? kLookup : item.value.size() / 4;
}

bool Selection::matches(const store::Item& item) const {
  return !is_on_other_node(item) && fields_match(item) && labels_match(item.value);
}

bool Selection::needs_conversion(const api::Resource& served) const {
  if (!served.custom) return false;
  const auto is_custom_field = [](const FieldTest& test) {
    return !test.label.starts_with("metadata.");
  };
  return (served.custom->conversion && !labels_.empty()) ||
         std::ranges::any_of(fields_, is_custom_field);
}

store::Range Selection::range(const api::Resource& served, std::string_view ns) const {
  std::string_view wanted_ns = ns;
  const std::string* name = nullptr;
  for (const FieldTest& test : fields_) {
    if (!test.equal || test.value.empty()) continue;
    if (test.label == "metadata.namespace" && ns.empty() && served.namespaced)
      wanted_ns = test.value;
    if (test.label == "metadata.name") name = &test.value;
  }
  if (name && (!served.namespaced || !wanted_ns.empty())) {
    return store::Range::key(keys::of(served, wanted_ns, *name));
  }
  return keys::range(served, wanted_ns);
}

std::size_t Selection::label_values() const {
  std::size_t count = 0;
  for (const auto& requirement : labels_.requirements()) count += requirement.values.size();
  return count;
}

std::optional<std::pair<std::string, std::string>> Selection::attribute() const {
  if (!node_) return std::nullopt;
  return std::pair(std::string(kNodeName), *node_);
}

store::Attributes attributes_of(const api::Resource& stored, const api::Value& root) {
  store::Attributes out;
  // A ResourceSlice has this field at the same path.
  if (is_indexed_by_node(stored))
    out.emplace_back(kNodeName, api::corev1::Pod(root).spec().node_name());
  return out;
}

}  // namespace skiff::registry
