// Validates PersistentVolumeClaims, PersistentVolumes and the kinds of storage.k8s.io.
#include <algorithm>
#include <map>
#include <set>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/views/storage.hpp"
#include "skiff/lib/base/text.hpp"
#include "validation/changed_fields.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

constexpr std::string_view kBetaClassAnnotation = "volume.beta.kubernetes.io/storage-class";

void validate_access_modes(FieldErrors& errors, const Path& path,
                           ListView<corev1::PersistentVolumeAccessMode> modes) {
  using Mode = corev1::PersistentVolumeAccessMode;
  if (modes.empty()) return errors.required(path, "at least 1 access mode is required");
  const auto is_other = [](Mode mode) { return mode != Mode::kReadWriteOncePod; };
  if (modes.contains(Mode::kReadWriteOncePod) && std::ranges::any_of(modes, is_other))
    errors.forbidden(path, "may not use ReadWriteOncePod with other access modes");
}

void validate_positive(FieldErrors& errors, const Path& path, const Value& quantity) {
  auto q = Quantity::parse(quantity.as_string());
  if (q && *q <= Quantity()) errors.invalid(path, quantity, kPositive);
}

// The class may be set once, or moved from the beta annotation to the field. Reports other changes
// of the annotation, and returns whether the field may change.
bool check_claim_class_update(FieldErrors& errors, corev1::PersistentVolumeClaim claim,
                              corev1::PersistentVolumeClaim old) {
  const bool had_field = old.spec().has_storage_class_name();
  const bool had_annotation = old.annotations().contains(kBetaClassAnnotation);
  const bool has_annotation = claim.annotations().contains(kBetaClassAnnotation);
  const auto& old_class = old.annotations()[kBetaClassAnnotation];
  const bool moved = !had_field && had_annotation && claim.spec().has_storage_class_name() &&
                     claim.spec().storage_class_name() == old_class;
  if (claim.annotations()[kBetaClassAnnotation] != old_class && !(moved && !has_annotation))
    errors.invalid(key("metadata.annotations", kBetaClassAnnotation),
                   claim.annotations().json()[kBetaClassAnnotation], kImmutable);
  return moved || (!had_field && !had_annotation);
}

// Only the storage request, the VolumeAttributesClass, and an unset volume or class may change.
void check_claim_update(FieldErrors& errors, corev1::PersistentVolumeClaim claim,
                        corev1::PersistentVolumeClaim old) {
  const corev1::PersistentVolumeClaimSpec now = claim.spec(), before = old.spec();
  // Reset the mutable fields; the result must equal the old spec.
  Document restored(now);
  if (before.volume_name().empty()) restored.edit().clear_volume_name();
  if (check_claim_class_update(errors, claim, old)) restored.edit().clear_storage_class_name();
  const auto attributes_class = [](corev1::PersistentVolumeClaimSpec spec) {
    return if_set<std::string_view>(spec.has_volume_attributes_class_name(),
                                    spec.volume_attributes_class_name());
  };
  if (attributes_class(now) != attributes_class(before) &&
      now.volume_attributes_class_name().empty() &&
      old.status().has_current_volume_attributes_class_name())
    errors.forbidden("spec.volumeAttributesClassName", "may not be unset once it is in effect");
  const Value& old_storage = before.resources().requests()["storage"];
  const auto request = Quantity::parse(now.resources().requests()["storage"].as_string());
  const auto old_request = Quantity::parse(old_storage.as_string());
  const bool bound = old.status().phase() == "Bound";
  if (bound) restored.edit().set_volume_attributes_class_name(attributes_class(before));
  if (bound && request && old_request) {
    // After a failed expansion, the request may be lowered while it exceeds the capacity
    // (KEP-1790).
    const auto capacity = Quantity::parse(old.status().capacity()["storage"].as_string());
    const bool recovers = feature_enabled("RecoverVolumeExpansionFailure");
    if (*request < *old_request && (!recovers || *request <= (capacity ? *capacity : Quantity())))
      errors.forbidden("spec.resources.requests.storage",
                       std::string("field can not be less than ") +
                           (recovers ? "status.capacity" : "previous value"));
    restored.edit().resources().requests().set("storage", old_storage);
  }
  if (*restored != before)
    errors.forbidden("spec",
                     "spec is immutable after creation except resources.requests and "
                     "volumeAttributesClassName for bound claims" +
                         changed_fields("spec", restored.json(), before.json()));
}

void check_claim(const Subject& s) {
  const corev1::PersistentVolumeClaim claim(s.doc);
  validate_claim_spec(s.errors, "spec", claim.spec());
  if (s.old) check_claim_update(s.errors, claim, corev1::PersistentVolumeClaim(*s.old));
}

void check_claim_resource(FieldErrors& errors, const Path& path, std::string_view name) {
  add_errors(errors, path, name, label_key_errors(name));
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
    check_one_of(s.errors, path, m.value.as_string(),
                 {"ControllerResizeInProgress", "ControllerResizeInfeasible",
                  "NodeResizeInProgress", "NodeResizeInfeasible", "NodeResizePending"});
  }
}

// The only permitted change of a volume's source is to add a controllerExpandSecretRef.
bool is_same_source(corev1::CSIPersistentVolumeSource now, corev1::CSIPersistentVolumeSource old) {
  Document restored(now);
  if (!old.has_controller_expand_secret_ref()) restored.edit().clear_controller_expand_secret_ref();
  return *restored == old;
}

bool is_successor_label(std::string_view label, std::string_view beta) {
  static constexpr std::pair<std::string_view, std::string_view> kSuccessors[] = {
      {"failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"},
      {"failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region"},
      {"beta.kubernetes.io/os", "kubernetes.io/os"},
      {"beta.kubernetes.io/arch", "kubernetes.io/arch"},
      {"beta.kubernetes.io/instance-type", "node.kubernetes.io/instance-type"}};
  return std::ranges::count(kSuccessors, std::pair(beta, label)) > 0;
}

// The only permitted change of a volume's node affinity is from a beta label to its successor.
bool is_same_affinity(corev1::VolumeNodeAffinity now, corev1::VolumeNodeAffinity old) {
  using Requirement = corev1::NodeSelectorRequirement;
  const auto same_requirement = [](Requirement a, Requirement b) {
    return (a.key() == b.key() || is_successor_label(a.key(), b.key())) &&
           a.operator_() == b.operator_() && std::ranges::equal(a.values(), b.values());
  };
  const auto same_term = [&](corev1::NodeSelectorTerm a, corev1::NodeSelectorTerm b) {
    return std::ranges::equal(a.match_expressions(), b.match_expressions(), same_requirement) &&
           std::ranges::equal(a.match_fields(), b.match_fields());
  };
  return now.is_set() && std::ranges::equal(now.required().node_selector_terms(),
                                            old.required().node_selector_terms(), same_term);
}

// Returns the number of sources.
std::size_t check_volume_sources(FieldErrors& errors, corev1::PersistentVolumeSpec spec,
                                 corev1::PersistentVolume old) {
  std::size_t count = 0;
  for (const Member& m : spec.json().members()) {
    if (!m.value.is_object() || is_field(m, spec.capacity()) || is_field(m, spec.claim_ref()) ||
        is_field(m, spec.node_affinity()))
      continue;
    const bool changed =
        old.is_set() && (is_field(m, spec.csi()) ? !is_same_source(spec.csi(), old.spec().csi())
                                                 : m.value != old.spec().json()[m.name]);
    if (changed)
      errors.forbidden(
          "spec.persistentvolumesource",
          "spec.persistentvolumesource is immutable after creation" +
              changed_fields("spec." + std::string(m.name), m.value, old.spec().json()[m.name]));
    // Upstream does not check flexVolume against the sources before it, which include quobyte.
    const bool unchecked = is_field(m, spec.flex_volume()) ||
                           (is_field(m, spec.quobyte()) && spec.has_flex_volume() && count == 1);
    if (++count > 1 && !unchecked)
      errors.forbidden(child("spec", m.name), "may not specify more than 1 volume type");
  }
  return count;
}

void check_mount_options_annotation(FieldErrors& errors, corev1::PersistentVolume volume) {
  constexpr std::string_view kAnnotation = "volume.beta.kubernetes.io/mount-options";
  const corev1::PersistentVolumeSpec spec = volume.spec();
  const bool takes_options = spec.has_nfs() || spec.has_iscsi() || spec.has_rbd() ||
                             spec.has_cephfs() || spec.has_glusterfs() || spec.has_quobyte() ||
                             spec.has_cinder() || spec.has_gce_persistent_disk() ||
                             spec.has_aws_elastic_block_store() || spec.has_azure_disk() ||
                             spec.has_azure_file() || spec.has_vsphere_volume() ||
                             spec.has_photon_persistent_disk();
  if (!takes_options && volume.annotations().contains(kAnnotation))
    errors.forbidden(key("metadata.annotations", kAnnotation),
                     "does not apply to this type of volume");
}

void check_volume(const Subject& s) {
  check_mount_options_annotation(s.errors, corev1::PersistentVolume(s.doc));
  const corev1::PersistentVolume old(s.before());
  const corev1::PersistentVolumeSpec spec = corev1::PersistentVolume(s.doc).spec();
  validate_access_modes(s.errors, "spec.accessModes", spec.access_modes());
  if (spec.capacity().empty())
    s.errors.required("spec.capacity");
  else if (!spec.capacity().contains("storage") || spec.capacity().size() > 1)
    s.errors.not_supported("spec.capacity", spec.capacity().json(), {"storage"});
  for (const auto [name, amount] : spec.capacity())
    validate_positive(s.errors, key("spec.capacity", name), amount);
  const std::size_t sources = check_volume_sources(s.errors, spec, old);
  const corev1::VolumeNodeAffinity affinity = spec.node_affinity();
  if (old.spec().has_node_affinity() && !is_same_affinity(affinity, old.spec().node_affinity()))
    s.errors.invalid("nodeAffinity", affinity.json(), kImmutable);
  if (sources == 0) s.errors.required("spec", "must specify a volume type");
  if (spec.has_local() && !affinity.is_set())
    s.errors.required("spec.nodeAffinity", "Local volume requires node affinity");
  if (affinity.has_required())
    validate_node_selector(s.errors, "spec.nodeAffinity.required", affinity.required());
  const auto& directory = spec.host_path().path();
  if (directory.starts_with('/') && directory.find_first_not_of("/.") == std::string::npos &&
      spec.persistent_volume_reclaim_policy() == corev1::PersistentVolumeReclaimPolicy::kRecycle)
    s.errors.forbidden("spec.persistentVolumeReclaimPolicy",
                       "may not be 'Recycle' for the host's root directory");
  if (spec.has_volume_attributes_class_name() && !spec.has_csi())
    s.errors.required("spec.csi", "when volumeAttributesClassName is set");
  if (!spec.has_volume_attributes_class_name() && old.spec().has_volume_attributes_class_name())
    s.errors.forbidden("spec.volumeAttributesClassName", "may not be unset");
}

void report_forbidden_update(FieldErrors& errors, const Path& field) {
  errors.forbidden(field, "updates to " + field + " are forbidden.");
}

// The driver and the parameters of a StorageClass or a VolumeAttributesClass.
void validate_class(FieldErrors& errors, const Path& driver_path, std::string_view driver,
                    MapView<std::string> parameters) {
  constexpr std::size_t kMaxParameters = 512, kMaxParameterBytes = 256 * 1024;
  if (!driver.empty()) add_errors(errors, driver_path, driver, label_key_errors(lower(driver)));
  check_max_items(errors, "parameters", parameters, kMaxParameters);
  std::size_t size = 0;
  for (const auto [name, value] : parameters) {
    if (name.empty()) errors.invalid("parameters", name, "field can not be empty.");
    size += name.size() + value.size();
  }
  if (size > kMaxParameterBytes) errors.too_long("parameters", kMaxParameterBytes);
}

void validate_allowed_topologies(FieldErrors& errors,
                                 ListView<corev1::TopologySelectorTerm> terms) {
  std::set<std::set<std::pair<std::string_view, std::string_view>>> seen;
  for (std::size_t i = 0; i < terms.size(); ++i) {
    std::set<std::pair<std::string_view, std::string_view>> labels;
    for (const auto requirement : terms[i].match_label_expressions())
      for (const auto& value : requirement.values()) labels.emplace(requirement.key(), value);
    // As upstream, a term without expressions counts as a duplicate.
    if (labels.empty() || !seen.insert(std::move(labels)).second)
      errors.duplicate(child(at("allowedTopologies", i), "matchLabelExpressions"), "");
  }
}

void check_storage_class(const Subject& s) {
  const storagev1::StorageClass now(s.doc), old(s.before());
  if (!now.reclaim_policy().empty())
    check_one_of(s.errors, "reclaimPolicy", now.reclaim_policy().str(), {"Delete", "Retain"});
  validate_class(s.errors, "provisioner", now.provisioner(), now.parameters());
  validate_allowed_topologies(s.errors, now.allowed_topologies());
  if (!s.old) return;
  if (now.parameters() != old.parameters() &&
      !(now.parameters().empty() && old.parameters().empty()))
    report_forbidden_update(s.errors, "parameters");
  if (now.provisioner() != old.provisioner()) report_forbidden_update(s.errors, "provisioner");
  if (now.has_reclaim_policy() && now.reclaim_policy() != old.reclaim_policy())
    report_forbidden_update(s.errors, "reclaimPolicy");
}

void check_attributes_class(const Subject& s) {
  const storagev1::VolumeAttributesClass now(s.doc), old(s.before());
  validate_class(s.errors, "driverName", now.driver_name(), now.parameters());
  if (!s.old) return;
  if (now.driver_name() != old.driver_name()) report_forbidden_update(s.errors, "driverName");
  if (now.parameters() != old.parameters()) report_forbidden_update(s.errors, "parameters");
}

void check_csi_node(const Subject& s) {
  constexpr std::size_t kMaxNodeId = 256;
  const auto drivers = storagev1::CSINode(s.doc).spec().drivers();
  check_unique(s.errors, "spec.drivers", drivers, "name", &storagev1::CSINodeDriver::name);
  std::map<std::string_view, storagev1::CSINodeDriver> before;
  for (const auto driver : storagev1::CSINode(s.before()).spec().drivers())
    before.emplace(driver.name(), driver);
  for (std::size_t i = 0; i < drivers.size(); ++i) {
    const storagev1::CSINodeDriver driver = drivers[i];
    const Path here = at("spec.drivers", i);
    check_max_bytes(s.errors, child(here, "nodeID"), driver.node_id(), kMaxNodeId);
    const auto keys = driver.topology_keys();
    check_unique(s.errors, child(here, "topologyKeys"), keys);
    for (std::size_t j = 0; j < keys.size(); ++j)
      check_text(s.errors, at(child(here, "topologyKeys"), j), keys[j], label_key_errors);
    const auto old = before.find(driver.name());
    if (old != before.end() && (old->second.node_id() != driver.node_id() ||
                                !std::ranges::equal(old->second.topology_keys(), keys)))
      s.errors.invalid(here, driver.json(), "only allocatable may change");
    if (old != before.end() && !feature_enabled("MutableCSINodeAllocatableCount") &&
        old->second.allocatable().json() != driver.allocatable().json())
      s.errors.invalid(here, driver.json(), kImmutable);
  }
}

void check_storage_capacity(const Subject& s) {
  const storagev1::CSIStorageCapacity capacity(s.doc);
  if (capacity.has_capacity())
    validate_quantity_not_negative(s.errors, "capacity", capacity.capacity());
}

void check_attachment_status(const Subject& s) {
  constexpr std::size_t kMaxMetadataBytes = 256 * 1024;
  std::size_t size = 0;
  for (const auto [name, value] : storagev1::VolumeAttachment(s.doc).status().attachment_metadata())
    size += name.size() + value.size();
  if (size > kMaxMetadataBytes) s.errors.too_long("status.attachmentMetadata", kMaxMetadataBytes);
}

// `source` is a TypedLocalObjectReference or a TypedObjectReference.
template <class Reference>
void validate_data_source(FieldErrors& errors, const Path& path, Reference source) {
  if (!source.api_group().empty())
    check_text(errors, child(path, "apiGroup"), source.api_group(), dns1123_subdomain_errors);
  else if (source.kind() != "PersistentVolumeClaim")
    errors.invalid(path, source.kind(),
                   "must be 'PersistentVolumeClaim' when referencing the default apiGroup");
}

}  // namespace

void validate_claim_spec(FieldErrors& errors, const Path& path,
                         corev1::PersistentVolumeClaimSpec spec) {
  validate_access_modes(errors, child(path, "accessModes"), spec.access_modes());
  const auto source = spec.data_source();
  const auto ref = spec.data_source_ref();
  if (source.is_set()) validate_data_source(errors, child(path, "dataSource"), source);
  if (ref.is_set()) validate_data_source(errors, child(path, "dataSourceRef"), ref);
  // A claim's own reference to another namespace has been dropped; that of a template stays.
  check_optional_text(errors, child(path, "dataSourceRef.namespace"), ref.namespace_(),
                      dns1123_label_errors);
  if (source.is_set() && !ref.namespace_().empty())
    errors.invalid(path, child(path, "dataSource"), "may not be set with dataSourceRef.namespace");
  else if (source.is_set() && ref.is_set() &&
           (source.api_group() != ref.api_group() || source.kind() != ref.kind() ||
            source.name() != ref.name()))
    errors.invalid(path, child(path, "dataSource"), "must match dataSourceRef");
  const Path storage = child(path, "resources") + "[storage]";
  const Value& amount = spec.resources().requests()["storage"];
  if (amount.is_null())
    errors.required(storage);
  else
    validate_positive(errors, storage, amount);
  check_optional_text(errors, child(path, "storageClassName"), spec.storage_class_name(),
                      dns1123_subdomain_errors);
  check_optional_text(errors, child(path, "volumeAttributesClassName"),
                      spec.volume_attributes_class_name(), dns1123_subdomain_errors);
}

const KindRules kStorageRules = {
    {"io.k8s.api.core.v1.PersistentVolumeClaim", check_claim},
    {"io.k8s.api.core.v1.PersistentVolumeClaim", check_volume_claim_status, true},
    {"io.k8s.api.storage.v1.CSIStorageCapacity", check_storage_capacity},
    {"io.k8s.api.core.v1.PersistentVolume", check_volume},
    {"io.k8s.api.storage.v1.StorageClass", check_storage_class},
    {"io.k8s.api.storage.v1.VolumeAttributesClass", check_attributes_class},
    {"io.k8s.api.storage.v1.CSINode", check_csi_node},
    {"io.k8s.api.storage.v1.VolumeAttachment", check_attachment_status, true},
};

}  // namespace skiff::api
