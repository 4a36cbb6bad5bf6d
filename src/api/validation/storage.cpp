// Validates PersistentVolumeClaims, PersistentVolumes and StorageClasses.
#include "skiff/api/views/storage.hpp"
#include <algorithm>
#include <map>
#include <set>
#include "skiff/api/helpers/builtins.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

constexpr std::string_view kBetaClass = "volume.beta.kubernetes.io/storage-class";

void validate_access_modes(FieldErrors& errors, const Path& path, const Value& modes) {
  if (modes.empty()) return errors.required(path, "at least 1 access mode is required");
  bool exclusive = false;
  for (const Value& mode : modes.items())
    exclusive = exclusive || mode.as_string() == "ReadWriteOncePod";
  const auto is_other = [](const Value& mode) { return mode.as_string() != "ReadWriteOncePod"; };
  if (exclusive && std::ranges::any_of(modes.items(), is_other))
    errors.forbidden(path, "may not use ReadWriteOncePod with other access modes");
}

void validate_positive(FieldErrors& errors, const Path& path, const Value& quantity) {
  auto q = Quantity::parse(quantity.as_string());
  if (q && *q <= Quantity()) errors.invalid(path, quantity, std::string(kPositive));
}

// A claim may grow, and may be bound; nothing else of it changes.
void check_claim_update(const Subject& s) {
  Value munged = s.doc["spec"];
  const Value& before = s.before()["spec"];
  auto restore_field = [&](Value& to, const Value& from, std::string_view name) {
    if (const Value* v = from.find(name))
      to.set(name, *v);
    else
      to.erase(name);
  };
  if (before["volumeName"].as_string().empty()) restore_field(munged, before, "volumeName");
  // The class may be set once, or moved from the old annotation to the field.
  const Value& annotated = s.before()["metadata"]["annotations"][kBetaClass];
  const Value& still_annotated = s.doc["metadata"]["annotations"][kBetaClass];
  const bool moved = before["storageClassName"].is_null() && !annotated.is_null() &&
                     munged["storageClassName"] == annotated;
  if (still_annotated.as_string() != annotated.as_string() && !(moved && still_annotated.is_null()))
    s.errors.invalid(key("metadata.annotations", kBetaClass), still_annotated,
                     std::string(kImmutable));
  if (moved || (before["storageClassName"].is_null() && annotated.is_null()))
    restore_field(munged, before, "storageClassName");
  if (munged["volumeAttributesClassName"] != before["volumeAttributesClassName"] &&
      munged["volumeAttributesClassName"].as_string().empty() &&
      s.before()["status"].has("currentVolumeAttributesClassName"))
    s.errors.forbidden("spec.volumeAttributesClassName", "may not be unset once it is in effect");
  auto now = Quantity::parse(s.doc["spec"]["resources"]["requests"]["storage"].as_string());
  auto was = Quantity::parse(before["resources"]["requests"]["storage"].as_string());
  bool bound = s.before()["status"]["phase"].as_string() == "Bound";
  if (bound) restore_field(munged, before, "volumeAttributesClassName");
  if (bound && now && was) {
    // After a failed expansion, the request may be lowered while it exceeds the capacity
    // (KEP-1790).
    auto has = Quantity::parse(s.before()["status"]["capacity"]["storage"].as_string());
    if (*now < *was && (!has || *now <= *has))
      s.errors.forbidden("spec.resources.requests.storage",
                         "field can not be less than status.capacity");
    if (Value* requests = munged.member("resources").find("requests"))
      requests->set("storage", before["resources"]["requests"]["storage"]);
  }
  if (munged != before)
    s.errors.forbidden("spec",
                       "spec is immutable after creation except resources.requests and "
                       "volumeAttributesClassName for bound claims");
}

void check_claim(const Subject& s) {
  validate_claim_spec(s.errors, "spec", s.doc["spec"]);
  if (s.old) check_claim_update(s);
}

void check_claim_resource(FieldErrors& errors, const Path& path, std::string_view name) {
  add_error(errors, path, name, label_key_errors(name));
  if (is_native_resource(name) && name != "storage") errors.not_supported(path, name, {"storage"});
}

void check_volume_claim_status(const Subject& s) {
  const auto status = corev1::PersistentVolumeClaim(s.doc).status();
  for (const Member& m : status.capacity().members())
    validate_quantity_not_negative(s.errors, key("status.capacity", m.name), m.value);
  for (const Member& m : status.allocated_resources().members()) {
    check_claim_resource(s.errors, "status.allocatedResources", m.name);
    validate_quantity_not_negative(s.errors, key("status.allocatedResources", m.name), m.value);
  }
  for (const Member& m : status.allocated_resource_statuses().members()) {
    const Path path = "status.allocatedResourceStatuses";
    check_claim_resource(s.errors, path, m.name);
    check_one_of(s.errors, path, m.value,
                 {"ControllerResizeInProgress", "ControllerResizeInfeasible",
                  "NodeResizeInProgress", "NodeResizeInfeasible", "NodeResizePending"});
  }
}

// The one part of a volume's source that may be given later.
Value without_expand_secret(Value source) {
  source.erase("controllerExpandSecretRef");
  return source;
}

void check_volume(const Subject& s) {
  const Value& spec = s.doc["spec"];
  validate_access_modes(s.errors, "spec.accessModes", spec["accessModes"]);
  if (spec["capacity"].empty()) {
    s.errors.required("spec.capacity");
  } else if (!spec["capacity"].has("storage") || spec["capacity"].size() > 1) {
    s.errors.not_supported("spec.capacity", spec["capacity"], {"storage"});
  }
  for (const Member& m : spec["capacity"].members())
    validate_positive(s.errors, key("spec.capacity", m.name), m.value);
  std::size_t sources = 0;
  for (const Member& m : spec.members()) {
    bool source = m.value.is_object() && m.name != "capacity" && m.name != "claimRef" &&
                  m.name != "nodeAffinity";
    if (source && s.old &&
        without_expand_secret(m.value) != without_expand_secret(s.before()["spec"][m.name]))
      s.errors.forbidden("spec.persistentvolumesource",
                         "spec.persistentvolumesource is immutable after creation");
    if (source && ++sources > 1)
      s.errors.forbidden(child("spec", m.name), "may not specify more than 1 volume type");
  }
  if (const Value& before = s.before()["spec"]["nodeAffinity"]; !before.is_null())
    check_immutable(s.errors, "nodeAffinity", spec["nodeAffinity"], before);
  if (sources == 0) s.errors.required("spec", "must specify a volume type");
  if (spec["local"].is_object() && !spec["nodeAffinity"].is_object())
    s.errors.required("spec.nodeAffinity", "Local volume requires node affinity");
  if (spec["nodeAffinity"]["required"].is_object())
    validate_node_selector(s.errors, "spec.nodeAffinity.required",
                           spec["nodeAffinity"]["required"]);
  const std::string& directory = spec["hostPath"]["path"].as_string();
  if (directory.starts_with('/') && directory.find_first_not_of("/.") == std::string::npos &&
      spec["persistentVolumeReclaimPolicy"].as_string() == "Recycle")
    s.errors.forbidden("spec.persistentVolumeReclaimPolicy",
                       "may not be 'Recycle' for the host's root directory");
  if (spec.has("volumeAttributesClassName") && !spec.has("csi"))
    s.errors.required("spec.csi", "when volumeAttributesClassName is set");
  if (!spec.has("volumeAttributesClassName") && s.before()["spec"].has("volumeAttributesClassName"))
    s.errors.forbidden("spec.volumeAttributesClassName", "may not be unset");
}

// The driver and the parameters of a StorageClass or a VolumeAttributesClass.
void validate_class(const Subject& s, const char* driver) {
  constexpr std::size_t kMaxParameters = 512, kMaxParameterBytes = 256 * 1024;
  if (const Value& name = s.doc[driver]; !name.as_string().empty())
    add_error(s.errors, driver, name, label_key_errors(lower(name.as_string())));
  check_max_items(s.errors, "parameters", s.doc["parameters"], kMaxParameters);
  std::size_t size = 0;
  for (const Member& m : s.doc["parameters"].members()) {
    if (m.name.empty()) s.errors.invalid("parameters", m.name, "field can not be empty.");
    size += m.name.size() + m.value.as_string().size();
  }
  if (size > kMaxParameterBytes) s.errors.too_long("parameters", kMaxParameterBytes);
}

void validate_allowed_topologies(FieldErrors& errors, const Value& terms) {
  std::set<std::set<std::pair<std::string_view, std::string_view>>> seen;
  for (std::size_t i = 0; i < terms.size(); ++i) {
    std::set<std::pair<std::string_view, std::string_view>> labels;
    for (const auto requirement : corev1::TopologySelectorTerm(terms[i]).match_label_expressions())
      for (const std::string& value : requirement.values())
        labels.emplace(requirement.key(), value);
    // As upstream, a term without expressions counts as a duplicate.
    if (labels.empty() || !seen.insert(std::move(labels)).second)
      errors.duplicate(child(at("allowedTopologies", i), "matchLabelExpressions"), "");
  }
}

void check_storage_class(const Subject& s) {
  if (s.doc["reclaimPolicy"].as_string() == "Recycle")
    s.errors.not_supported("reclaimPolicy", "Recycle", {"Delete", "Retain"});
  validate_class(s, "provisioner");
  validate_allowed_topologies(s.errors, s.doc["allowedTopologies"]);
  if (!s.old || replaces_local_path_class(s.before(), s.doc)) return;
  for (const char* field : {"parameters", "provisioner", "reclaimPolicy"}) {
    const Value& now = s.doc[field];
    const Value& before = s.before()[field];
    if (now != before && !(now.size() == 0 && before.size() == 0 && !now.is_string()))
      s.errors.forbidden(field, std::string("updates to ") + field + " are forbidden.");
  }
}

void check_attributes_class(const Subject& s) {
  validate_class(s, "driverName");
  if (!s.old) return;
  for (const char* field : {"driverName", "parameters"})
    if (s.doc[field] != s.before()[field])
      s.errors.forbidden(field, std::string("updates to ") + field + " are forbidden.");
}

void check_csi_node(const Subject& s) {
  constexpr std::size_t kMaxNodeId = 256;
  const auto drivers = storagev1::CSINode(s.doc).spec().drivers();
  check_unique(s.errors, "spec.drivers", drivers.json(), "name");
  std::map<std::string_view, storagev1::CSINodeDriver> before;
  for (const auto driver : storagev1::CSINode(s.before()).spec().drivers())
    before.emplace(driver.name(), driver);
  for (std::size_t i = 0; i < drivers.size(); ++i) {
    const storagev1::CSINodeDriver driver = drivers[i];
    const Path here = at("spec.drivers", i);
    check_max_bytes(s.errors, child(here, "nodeID"), driver.node_id(), kMaxNodeId);
    const Value& keys = driver.topology_keys().json();
    check_unique(s.errors, child(here, "topologyKeys"), keys);
    for (std::size_t j = 0; j < keys.size(); ++j)
      check_text(s.errors, at(child(here, "topologyKeys"), j), keys[j], label_key_errors);
    const auto old = before.find(driver.name());
    if (old != before.end() &&
        (old->second.node_id() != driver.node_id() ||
         !std::ranges::equal(old->second.topology_keys().json().items(), keys.items())))
      s.errors.invalid(here, driver.json(), "only allocatable may change");
  }
}

void check_storage_capacity(const Subject& s) {
  const storagev1::CSIStorageCapacity capacity(s.doc);
  if (capacity.has_capacity())
    validate_quantity_not_negative(s.errors, "capacity", capacity.capacity());
}

constexpr KindRule kStorageRules[] = {
    {"io.k8s.api.core.v1.PersistentVolumeClaim", check_claim},
    {"io.k8s.api.core.v1.PersistentVolumeClaim", check_volume_claim_status, true},
    {"io.k8s.api.storage.v1.CSIStorageCapacity", check_storage_capacity},
    {"io.k8s.api.core.v1.PersistentVolume", check_volume},
    {"io.k8s.api.storage.v1.StorageClass", check_storage_class},
    {"io.k8s.api.storage.v1.VolumeAttributesClass", check_attributes_class},
    {"io.k8s.api.storage.v1.CSINode", check_csi_node},
};

}  // namespace

void validate_claim_spec(FieldErrors& errors, const Path& path, const Value& spec) {
  validate_access_modes(errors, child(path, "accessModes"), spec["accessModes"]);
  for (const char* field : {"dataSource", "dataSourceRef"}) {
    const Value& source = spec[field];
    if (source.is_object() && source["apiGroup"].as_string().empty() &&
        source["kind"].as_string() != "PersistentVolumeClaim")
      errors.invalid(child(path, field), source["kind"],
                     "must be 'PersistentVolumeClaim' when referencing the default apiGroup");
    if (const Value& group = source["apiGroup"]; !group.as_string().empty())
      check_text(errors, child(child(path, field), "apiGroup"), group, dns1123_subdomain_errors);
  }
  for (const char* part : {"apiGroup", "kind", "name"})
    if (spec.has("dataSource") && spec.has("dataSourceRef") &&
        spec["dataSource"][part].as_string() != spec["dataSourceRef"][part].as_string())
      errors.invalid(path, child(path, "dataSource"), "must match dataSourceRef");
  const Path storage = child(path, "resources") + "[storage]";
  const Value& amount = spec["resources"]["requests"]["storage"];
  if (amount.is_null())
    errors.required(storage);
  else
    validate_positive(errors, storage, amount);
  for (const char* field : {"storageClassName", "volumeAttributesClassName"})
    if (!spec[field].as_string().empty())
      check_text(errors, child(path, field), spec[field], dns1123_subdomain_errors);
}

std::span<const KindRule> storage_rules() { return kStorageRules; }

}  // namespace skiff::api
