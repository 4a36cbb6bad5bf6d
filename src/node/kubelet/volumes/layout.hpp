// The types of volumes, and their directories on the node. The paths match upstream,
// because backup tools and virtualization add-ons look for them.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "common/api_types.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::kubelet {

enum class VolumeType : std::uint8_t {
  empty_dir,
  host_path,
  config_map,
  secret,
  downward_api,
  projected,
  claim,  // persistentVolumeClaim or ephemeral
  csi,
  image,
  nfs,
  local,  // only of a PersistentVolume
  unsupported,
};
VolumeType volume_type(corev1::Volume volume);
// Whether the kubelet keeps the files of such a volume on a tmpfs.
constexpr bool is_in_memory(VolumeType type) {
  return type == VolumeType::secret || type == VolumeType::downward_api ||
         type == VolumeType::projected;
}
// Whether its files come from API objects.
constexpr bool is_from_api(VolumeType type) {
  return type == VolumeType::config_map || is_in_memory(type);
}
// The name of the field that is set in a Volume, VolumeProjection or PersistentVolumeSpec, such as
// "iscsi"; "" if there is none.
std::string source_field_name(api::View source);

// "ROOT/pods/UID/volumes/kubernetes.io~empty-dir/". Only for volumes that the kubelet makes.
std::string volume_directory(const std::string& root, const std::string& uid, VolumeType type);
// The names of the volumes that containers use. As upstream, the others are not set up.
struct VolumeUse {
  VolumeUse() = default;
  explicit VolumeUse(corev1::Pod pod);
  void add(api::ListView<corev1::Container> containers);
  bool contains(const std::string& name) const {
    return mounts.contains(name) || devices.contains(name);
  }
  std::set<std::string> mounts;
  std::set<std::string> devices;
};
std::int64_t fs_group_of(corev1::Pod pod);  // -1: none
// Whether its fsGroupChangePolicy is Always, the default.
bool always_applies_fs_group(corev1::Pod pod);

// Removes ".", repeated and trailing slashes, and ".." where a name precedes it. "" stays empty.
// Fails with invalid if the result has a NUL or is too long for a system call; the message names it
// as `what`. Use it before a path from the API becomes a std::filesystem::path, which takes about
// 50 bytes for each component.
Result<std::string> checked_path(std::string_view path, std::string_view what);

// The following functions block.

// Makes the volume at `path` visible in `directory` by a symlink, unless it is there already.
Result<void> link_volume(const std::string& path, const std::string& directory);
Result<void> make_directories(const std::string& path);  // like `mkdir -p`
// `group` gets full access and is inherited by new files; -1 leaves the group unchanged.
Result<void> make_directory(const std::string& path, int mode, std::int64_t group);
Result<void> make_empty_dir(const std::string& path, corev1::Pod pod,
                            corev1::EmptyDirVolumeSource source,
                            const std::string& allocatable_memory);
// Also creates the path if its type says so.
Result<void> ensure_host_path(corev1::HostPathVolumeSource source);

// Finds mount points in the kernel's mount table, because accessing a network mount could hang on
// its server. All functions block.

// Mount points at and below `path`, the first one mounted first.
std::vector<std::string> mounts_at(const std::string& path);
bool is_mounted(const std::string& path);

// conflict when something is mounted at or below `path`: removing files there would remove those of
// a volume.
Result<void> check_nothing_mounted(const std::string& path);

}  // namespace skiff::kubelet
