#include "common/node_policy.hpp"

#include "skiff/api/codec.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::kubelet {
namespace {

Error policy_refusal(SecurityLevel level, const std::string& cause) {
  return {Code::forbidden, "this node enforces PodSecurity \"" +
                               api::pod_security::to_string({.level = level}) + "\": " + cause};
}

// Describes the first error, or returns "".
std::string validation_error(api::Value pod) {
  const api::Resource& resource = *api::find_resource("", "v1", "pods");
  if (const Result<void> decoded = api::decode(*resource.type, pod, nullptr); !decoded) {
    return decoded.error().message;
  }
  api::edit<corev1::Pod>(pod).spec().clear_ephemeral_containers();  // not valid in a new pod
  api::apply_defaults(resource, pod);
  api::FieldErrors errors;
  api::validate(resource, pod, nullptr, "", errors);
  if (errors.causes().empty()) return "";
  return errors.causes().front().field + ": " + errors.causes().front().message;
}

}  // namespace

bool is_file_name(std::string_view name) {
  return !name.empty() && !name.starts_with('.') &&
         name.find_first_of(std::string_view("/\0", 2)) == std::string_view::npos;
}

bool has_safe_file_names(corev1::Pod pod) {
  bool safe = is_file_name(pod.uid()) && is_file_name(pod.ns()) && is_file_name(pod.name());
  for (const auto list : api::container_lists(pod.spec())) {
    for (const auto container : list) safe = safe && is_file_name(container.name());
  }
  for (const auto volume : pod.spec().volumes()) safe = safe && is_file_name(volume.name());
  return safe;
}

Result<void> check_node_policy(SecurityLevel level, corev1::Pod pod, std::string_view container) {
  if (level == SecurityLevel::privileged) return {};
  if (const std::string error = validation_error(pod.json()); !error.empty()) {
    return policy_refusal(level, "the pod is invalid: " + error);
  }
  // The standard exempts Windows pods from some rules.
  if (pod.spec().os().name() == corev1::OSName::kWindows) {
    return policy_refusal(level, "the pod is for Windows");
  }
  // The standard's baseline allows them, but they make the host mount what the pod's author serves.
  for (const auto volume : pod.spec().volumes()) {
    if (volume.has_nfs()) return policy_refusal(level, "volume \"" + volume.name() + "\" uses NFS");
  }
  api::Value copy = pod.json();
  if (!pod.spec().ephemeral_containers().empty()) {
    api::edit<corev1::Pod>(copy).spec().ephemeral_containers().erase_if(
        [&](corev1::EphemeralContainer c) { return c.name() != container; });
  }
  const corev1::Pod checked(copy);
  const auto found =
      api::pod_security::violations({.level = level}, checked.metadata(), checked.spec());
  if (found.empty()) return {};
  return policy_refusal(level, api::pod_security::describe(found));
}

Result<void> check_volume_policy(SecurityLevel level, corev1::PersistentVolume volume,
                                 const std::string& storage_dir) {
  if (level == SecurityLevel::privileged) return {};
  const auto spec = volume.spec();
  // The recorded path of a provisioned volume is not used, and is stale in a moved data directory.
  const bool in_storage =
      is_provisioned(volume) || spec.local().path() == storage_dir + "/" + volume.name();
  const bool is_local_path = !spec.has_nfs() && in_storage;
  // Options such as "move" and "X-mount.subdir" change what mount(8) does on the host.
  if (is_local_path && spec.has_local() && !spec.mount_options().empty()) {
    return policy_refusal(level, "PersistentVolume \"" + volume.name() + "\" has mountOptions");
  }
  if (is_file_name(volume.name()) && (spec.has_csi() || is_local_path)) return {};
  return policy_refusal(level,
                        "PersistentVolume \"" + volume.name() +
                            "\" is neither a CSI volume nor a local-path volume of this node");
}

}  // namespace skiff::kubelet
