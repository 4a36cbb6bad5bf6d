#include "volumes.hpp"

#include <filesystem>
#include <map>

#include "settings.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/storage.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/api/wellknown/volume_path.hpp"

namespace skiff::migrate {
namespace {

namespace corev1 = api::corev1;
namespace local_path = wellknown::local_path;

constexpr std::string_view kProvisionedBy = "pv.kubernetes.io/provisioned-by";
constexpr std::string_view kHostnameLabel = "kubernetes.io/hostname";

struct StorageNode {
  std::string name;
  std::filesystem::path storage;  // k3s' directory
};
using StorageNodes = std::map<std::string, StorageNode>;  // by host name

StorageNodes storage_nodes(const std::vector<Object>& objects) {
  StorageNodes out;
  for (const Object& object : objects) {
    if (!object.is<corev1::Node>()) continue;
    const corev1::Node node(object.document);
    const std::string storage = data_dir_of(k3s_flags_of(node)) + "storage";
    out[node.labels()[kHostnameLabel]] = {node.name(), storage};
  }
  return out;
}

const StorageNode* node_of(corev1::PersistentVolume volume, const StorageNodes& nodes) {
  const auto term = volume.spec().node_affinity().required().node_selector_terms()[0];
  const auto host =
      term.match_expressions().find_if([](auto r) { return r.key() == kHostnameLabel; });
  if (const auto found = nodes.find(host.values()[0]); found != nodes.end()) return &found->second;
  for (const auto& [hostname, node] : nodes) {
    if (node.name == term.match_fields()[0].values()[0]) return &node;
  }
  return nullptr;
}

void adopt_volume(Object& object, const StorageNodes& nodes, const std::string& storage,
                  Volumes& out) {
  const corev1::PersistentVolume volume(object.document);
  const std::string name = volume.name();
  const bool local = volume.spec().has_local();
  const std::filesystem::path path = wellknown::volume_path(volume.spec()).view();
  const StorageNode* node = node_of(volume, nodes);
  if (!node || path.parent_path() != node->storage ||
      volume_of_directory(path.filename().string()) != name) {
    out.in_place.push_back(name + ": " + path.string());
    return;
  }
  out.copied.push_back({name, node->name});
  object.edit_metadata().labels().set(local_path::kNode, node->name);
  object.edit_metadata().annotations().set(kProvisionedBy, local_path::kProvisioner);
  object.edit_metadata().finalizers().erase_if([](const std::string& finalizer) {
    return finalizer == "external-provisioner.volume.kubernetes.io/finalizer";
  });
  object.edit_metadata().finalizers().add(local_path::kProvisioner);
  const auto spec_editor = api::edit<corev1::PersistentVolume>(object.document).spec();
  // The kind stays, because fsGroup changes the modes of the files only in a `local` volume.
  if (local) {
    spec_editor.local().set_path(storage + "/" + name);
  } else {
    spec_editor.host_path()
        .set_path(storage + "/" + name)
        .set_type(corev1::HostPathType::kDirectory);
  }
}

}  // namespace

std::optional<std::string> volume_of_directory(std::string_view name) {
  const std::size_t end = name.find('_');
  if (!name.starts_with("pvc-") || end == std::string_view::npos) return std::nullopt;
  return std::string(name.substr(0, end));
}

Volumes adopt_volumes(std::vector<Object>& objects, const std::string& storage) {
  using api::storagev1::StorageClass;
  const StorageNodes nodes = storage_nodes(objects);
  Volumes out;
  for (Object& object : objects) {
    if (object.is<corev1::PersistentVolume>() &&
        object.view().annotations()[kProvisionedBy] == local_path::kRancherProvisioner) {
      adopt_volume(object, nodes, storage, out);
    }
    // Other classes stay as their manifests have them.
    if (object.is<StorageClass>() && object.view().name() == "local-path" &&
        StorageClass(object.document).provisioner() == local_path::kRancherProvisioner) {
      api::edit<StorageClass>(object.document).set_provisioner(local_path::kProvisioner);
    }
  }
  return out;
}

}  // namespace skiff::migrate
