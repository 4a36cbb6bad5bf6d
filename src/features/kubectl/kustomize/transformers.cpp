// Applies the namespace, name, label, annotation, replica and image fields of a kustomization.
#include "kustomize/resources.hpp"

namespace skiff::kubectl::kustomize {
namespace {

// A map of labels or annotations in some kinds.
struct MapField {
  std::string_view kinds;
  std::string_view path;
  bool create;
};

// The metadata of templates.
constexpr MapField kTemplates[] = {
    {"ReplicationController Deployment ReplicaSet DaemonSet StatefulSet Job",
     "spec/template/metadata", true},
    {"CronJob", "spec/jobTemplate/metadata", true},
    {"CronJob", "spec/jobTemplate/spec/template/metadata", true},
};

constexpr MapField kSelectors[] = {
    {"Service ReplicationController", "spec/selector", true},
    {"Deployment ReplicaSet DaemonSet StatefulSet", "spec/selector/matchLabels", true},
    {"Job PodDisruptionBudget", "spec/selector/matchLabels", false},
    {"CronJob", "spec/jobTemplate/spec/selector/matchLabels", false},
    {"NetworkPolicy", "spec/podSelector/matchLabels", false},
    {"NetworkPolicy", "spec/ingress/from/podSelector/matchLabels", false},
    {"NetworkPolicy", "spec/egress/to/podSelector/matchLabels", false},
};

// The parents of the label selectors in the pod spec of a Deployment or StatefulSet.
constexpr std::string_view kPlacementRules[] = {
    "affinity/podAffinity/preferredDuringSchedulingIgnoredDuringExecution/podAffinityTerm",
    "affinity/podAffinity/requiredDuringSchedulingIgnoredDuringExecution",
    "affinity/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution/podAffinityTerm",
    "affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution",
    "topologySpreadConstraints",
};

// Whether `item` is of one of the built-in `kinds`, and not a custom resource of the same name.
bool is_kind(const Item& item, std::string_view kinds) {
  const Id id = item.id();
  return is_one_of(id.kind, kinds) &&
         (id.group.find('.') == std::string::npos || id.group.ends_with(".k8s.io"));
}

Result<void> add_pairs(Item& item, std::string_view path, bool create, const Value& pairs) {
  for (Value* map : fields_at(item.object, path, create)) {
    if (map->is_null() && !create) continue;
    if (!map->is_null() && !map->is_object()) {
      return bad_request(fmt::format("{} of {} is not a map", path, item.id().text()));
    }
    for (const auto& [key, value] : pairs.members()) map->set(key, value.as_string());
  }
  return {};
}

// `field` is "labels" or "annotations".
Result<void> add_metadata(Item& item, const char* field, const Value& pairs, bool templates) {
  if (pairs.empty()) return {};
  SKIFF_CHECK(add_pairs(item, fmt::format("metadata/{}", field), true, pairs));
  for (const MapField& place : kTemplates) {
    if (!templates || !is_kind(item, place.kinds)) continue;
    SKIFF_CHECK(add_pairs(item, fmt::format("{}/{}", place.path, field), true, pairs));
  }
  return {};
}

Result<void> add_labels(Item& item, const Value& pairs, bool templates, bool selectors) {
  if (pairs.empty()) return {};
  SKIFF_CHECK(add_metadata(item, "labels", pairs, templates || selectors));
  if ((templates || selectors) && is_kind(item, "StatefulSet")) {
    SKIFF_CHECK(add_pairs(item, "spec/volumeClaimTemplates[]/metadata/labels", true, pairs));
  }
  if (!selectors) return {};
  for (const MapField& place : kSelectors) {
    if (is_kind(item, place.kinds)) SKIFF_CHECK(add_pairs(item, place.path, place.create, pairs));
  }
  if (!is_kind(item, "Deployment StatefulSet")) return {};
  for (const std::string_view rule : kPlacementRules) {
    const std::string path = fmt::format("spec/template/spec/{}/labelSelector/matchLabels", rule);
    SKIFF_CHECK(add_pairs(item, path, false, pairs));
  }
  return {};
}

void set_namespace(Item& item, const std::string& ns) {
  item.remember_id();
  const auto set = [&](std::string_view kinds, std::string_view path, bool create) {
    if (!is_kind(item, kinds)) return;
    for (Value* field : fields_at(item.object, path, create)) *field = ns;
  };
  if (!item.id().cluster_scoped()) item.object.member("metadata").set("namespace", ns);
  set("Namespace", "metadata/name", true);
  set("APIService", "spec/service/namespace", true);
  set("CustomResourceDefinition", "spec/conversion/webhook/clientConfig/service/namespace", false);
  if (!is_kind(item, "RoleBinding ClusterRoleBinding") || !item.object["subjects"].is_array()) {
    return;
  }
  // Other ServiceAccounts are updated as references, if they are part of the build.
  for (Value& subject : item.object.member("subjects").mutable_items()) {
    if (subject["name"].as_string() == "default") subject.set("namespace", ns);
  }
}

void rename_item(Item& item, const std::string& prefix, const std::string& suffix) {
  if (is_kind(item, "CustomResourceDefinition APIService Namespace")) return;
  if (!prefix.empty()) {
    item.remember_id();
    item.prefixes.push_back(prefix);
    item.set_name(prefix + item.id().name);
  }
  if (!suffix.empty()) {
    item.remember_id();
    item.suffixes.push_back(suffix);
    item.set_name(item.id().name + suffix);
  }
}

Result<void> set_replicas(const Value& entry, Items& items) {
  const std::string& name = entry["name"].as_string();
  bool found = false;
  for (Item& item : items) {
    if (!is_one_of(item.id().kind, "Deployment ReplicationController ReplicaSet StatefulSet") ||
        !item.had_id([&](const Id& id) { return id.name == name; })) {
      continue;
    }
    found = true;
    for (Value* field : fields_at(item.object, "spec/replicas", true)) {
      *field = entry["count"].as_int();
    }
  }
  if (found) return {};
  return bad_request("replicas: no Deployment, ReplicaSet or StatefulSet is named " + name);
}

// Containers are found at any depth, so that custom resources are covered.
void collect_images(Value& value, std::vector<Value*>& out) {
  if (value.is_array()) {
    for (Value& item : value.mutable_items()) collect_images(item, out);
  }
  if (!value.is_object()) return;
  for (auto& [name, member] : value.mutable_members()) {
    collect_images(member, out);
    if (member.is_array() && is_one_of(name, "containers initContainers")) {
      std::ranges::copy(fields_at(member, "image"), std::back_inserter(out));
    }
  }
}

std::string changed_image(const std::string& image, const Value& entry) {
  const std::size_t name_end =
      std::min(image.find_first_of(":@", image.rfind('/') + 1), image.size());
  std::string version;
  if (const std::string& tag = entry["newTag"].as_string(); !tag.empty()) version += ":" + tag;
  if (const std::string& sum = entry["digest"].as_string(); !sum.empty()) version += "@" + sum;
  return std::string(entry["newName"].as_string_or(image.substr(0, name_end))) +
         (version.empty() ? image.substr(name_end) : version);
}

Result<void> set_images(const Value& entry, Items& items) {
  SKIFF_TRY(const auto pattern,
            compile("^" + entry["name"].as_string() + R"((:[\w.{}-]*)?(@sha256:[\w.{}-]*)?$)"));
  std::vector<Value*> images;
  for (Item& item : items) {
    if (is_kind(item, "CustomResourceDefinition")) continue;
    collect_images(item.object, images);
    for (const char* path :
         {"spec/volumes/image/reference", "spec/template/spec/volumes/image/reference"}) {
      std::ranges::copy(fields_at(item.object, path), std::back_inserter(images));
    }
  }
  for (Value* image : images) {
    if (!image->is_string() || !pattern->is_in(image->as_string())) continue;
    *image = changed_image(image->as_string(), entry);
  }
  return {};
}

}  // namespace

Result<void> run_transformers(const Value& k, const Loader& loader, Items& items) {
  for (const Value& patch : k["patchesStrategicMerge"].items()) {
    const bool is_inline = patch.as_string().find(": ") != std::string::npos;
    SKIFF_CHECK(apply_patch(Value::object({{is_inline ? "patch" : "path", patch}}), loader, items));
  }
  for (const Value& entry : k["patches"].items()) SKIFF_CHECK(apply_patch(entry, loader, items));
  for (Item& item : items) {
    if (const std::string& ns = k["namespace"].as_string(); !ns.empty()) set_namespace(item, ns);
    rename_item(item, k["namePrefix"].as_string(), k["nameSuffix"].as_string());
    for (const Value& entry : k["labels"].items()) {
      SKIFF_CHECK(add_labels(item, entry["pairs"], entry["includeTemplates"].as_bool(),
                             entry["includeSelectors"].as_bool()));
    }
    SKIFF_CHECK(add_labels(item, k["commonLabels"], true, true));
    SKIFF_CHECK(add_metadata(item, "annotations", k["commonAnnotations"], true));
  }
  for (const Value& entry : k["patchesJson6902"].items()) {
    SKIFF_CHECK(apply_patch(entry, loader, items));
  }
  for (const Value& entry : k["replicas"].items()) SKIFF_CHECK(set_replicas(entry, items));
  for (const Value& entry : k["images"].items()) SKIFF_CHECK(set_images(entry, items));
  for (const Value& entry : k["replacements"].items()) {
    SKIFF_CHECK(apply_replacement(entry, loader, items));
  }
  return {};
}

}  // namespace skiff::kubectl::kustomize
