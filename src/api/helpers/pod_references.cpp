#include "skiff/api/helpers/pod_references.hpp"

#include <algorithm>

#include "skiff/api/helpers/claims.hpp"
#include "skiff/api/helpers/views.hpp"

namespace skiff::api {
namespace {

// Covers what referenced_objects() does not: CSIDrivers, Endpoints, tokens and certificates.
bool needs_api_objects(corev1::Volume volume) {
  return volume.has_csi() || volume.has_glusterfs() ||
         !std::ranges::all_of(volume.projected().sources(),
                              [](auto source) { return source.has_downward_api(); });
}

void add_reference(std::vector<std::string>& out, std::string_view resource, std::string_view ns,
                   std::string_view name) {
  if (name.empty()) return;
  out.push_back(fmt::format("{}/{}/{}", resource, ns, name));
}

void add_container_references(std::vector<std::string>& out, std::string_view ns,
                              corev1::Container container) {
  for (const auto e : container.env()) {
    add_reference(out, "secrets", ns, e.value_from().secret_key_ref().name());
    add_reference(out, "configmaps", ns, e.value_from().config_map_key_ref().name());
  }
  for (const auto e : container.env_from()) {
    add_reference(out, "secrets", ns, e.secret_ref().name());
    add_reference(out, "configmaps", ns, e.config_map_ref().name());
  }
}

void add_volume_references(std::vector<std::string>& out, std::string_view ns, const Value& pod,
                           corev1::Volume volume) {
  add_reference(out, "secrets", ns, volume.secret().secret_name());
  add_reference(out, "configmaps", ns, volume.config_map().name());
  for (const auto source : volume.projected().sources()) {
    add_reference(out, "secrets", ns, source.secret().name());
    add_reference(out, "configmaps", ns, source.config_map().name());
  }
  add_reference(out, "persistentvolumeclaims", ns, pvc_name(corev1::Pod(pod), volume));
  add_reference(out, "secrets", ns, volume.csi().node_publish_secret_ref().name());
  for (const auto secret :
       {volume.cephfs().secret_ref(), volume.cinder().secret_ref(),
        volume.flex_volume().secret_ref(), volume.iscsi().secret_ref(), volume.rbd().secret_ref(),
        volume.scale_io().secret_ref(), volume.storageos().secret_ref()}) {
    add_reference(out, "secrets", ns, secret.name());
  }
  add_reference(out, "secrets", ns, volume.azure_file().secret_name());
}

}  // namespace

std::vector<std::string> referenced_objects(const Value& pod) {
  std::vector<std::string> out;
  const auto& ns = object_meta(pod).namespace_();
  const auto spec = corev1::Pod(pod).spec();
  add_reference(out, "serviceaccounts", ns, spec.service_account_name());
  for (const auto s : spec.image_pull_secrets()) add_reference(out, "secrets", ns, s.name());
  for (const auto list : container_lists(spec)) {
    for (const auto c : list) add_container_references(out, ns, c);
  }
  for (const auto v : spec.volumes()) add_volume_references(out, ns, pod, v);
  for (const auto c : spec.resource_claims()) {
    add_reference(out, "resourceclaims", ns, c.resource_claim_name());
  }
  for (const auto c : corev1::Pod(pod).status().resource_claim_statuses()) {
    add_reference(out, "resourceclaims", ns, c.resource_claim_name());
  }
  const auto extended = corev1::Pod(pod).status().extended_resource_claim_status();
  add_reference(out, "resourceclaims", ns, extended.resource_claim_name());
  return out;
}

bool references_api_objects(corev1::Pod pod) {
  // A claim from a template appears in referenced_objects() only once a controller has created it.
  return !referenced_objects(pod.json()).empty() || !pod.spec().resource_claims().empty() ||
         std::ranges::any_of(pod.spec().volumes(), needs_api_objects);
}

}  // namespace skiff::api
