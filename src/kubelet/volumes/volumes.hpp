// The node's volume manager: directories under ROOT/pods/UID/volumes, filled from the API as
// needed. Volumes that may hold Secrets or tokens are kept in memory, as upstream does: under
// MEMORY/pods/UID/volumes, a directory on a tmpfs. (Not a tmpfs of its own per volume: a mount
// would not be seen by a server that is restarted in another mount namespace.)
//
// configMap, secret, downwardAPI and projected volumes are written atomically (a new directory,
// then one rename of the ..data link), so that a container sees all of a change or nothing of it,
// and updated live.
//
// Any other volume can be on a file system that does not respond. An operation on it fails with
// timeout after kVolumeCallTimeout and continues in the background; a retry gets its result.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "common/api_types.hpp"
#include "common/node_policy.hpp"
#include "common/node_usage.hpp"
#include "common/object_cache.hpp"
#include "common/pod.hpp"
#include "skiff/base/backoff.hpp"
#include "skiff/base/budget.hpp"
#include "skiff/base/isolated_calls.hpp"
#include "skiff/base/keyed_mutex.hpp"
#include "skiff/runtime/runtime.hpp"
#include "skiff/runtime/state_space.hpp"
#include "spec/environment.hpp"
#include "volumes/nfs_volume.hpp"
#include "volumes/pod_certificates.hpp"

namespace skiff::kubelet {

class CsiVolumes;

struct VolumeFile {
  std::string content;
  int mode = 0644;
  std::int64_t owner = -1;  // -1: the kubelet's user
};
using VolumeFiles = std::map<std::string, VolumeFile>;  // by relative path

// Back-off for setting up a volume, a token or a sandbox: 1 s, doubling up to 32 s.
inline Duration set_up_retry_delay(int earlier_failures) {
  return Backoff(1s, 32s).after(earlier_failures + 1);
}

inline constexpr Duration kVolumeCallTimeout = 10s;
inline constexpr Duration kVolumeResultRetention = 1min;  // longer than any back-off

class VolumeManager {
 public:
  // `memory` may be empty: then everything is under `root`.
  VolumeManager(Env env, client::Client& client, ObjectCache& objects, std::string root,
                std::string memory);
  // Sets the CSI volume manager, which must outlive this object. Without it, CSI volumes are
  // unavailable.
  void set_csi(CsiVolumes* csi) { csi_ = csi; }
  // Sets the directory of local-path volumes, which enables restoring deleted ones.
  void set_storage_dir(std::string directory) { storage_dir_ = std::move(directory); }
  // Makes set_up() refuse what `level` does not allow.
  void set_security_level(SecurityLevel level) { security_level_ = level; }

  // Makes or refreshes every volume of the pod; idempotent. A volume that fails does not keep the
  // others from being refreshed. Returns the first error, worded for a FailedMount event.
  Task<Result<void>> set_up(PodPtr pod, EnvironmentSources sources);
  // Unmounts the pod's volumes and removes its directory. Succeeds if there is none.
  Task<Result<void>> tear_down(std::string uid);
  // The UIDs of the pods that have a directory.
  Task<std::vector<std::string>> pods_with_directories();

  // Mounts an image read-only as an image volume (KEP-4639), for containers
  // that start from now on.
  Task<Result<void>> mount_image(PodPtr pod, std::string volume, std::string image,
                                 std::vector<std::string> layers);
  // Reads a file of at most 1 MiB from one of the pod's volumes. Symlinks cannot escape the volume.
  Task<Result<std::string>> read_file(PodPtr pod, std::string volume, std::string path);

  // The container's mounts of these volumes. Fails with invalid for a malformed subPath.
  Result<std::vector<runtime::Mount>> mounts(corev1::Pod pod, corev1::Container container,
                                             const Environment& environment) const;
  // While the lock is held, set_up() does not replace the pod's files. An update removes the
  // directory that a subPath was resolved to, so it must not overlap with a container's start.
  using Lock = KeyedMutex::Lock;
  Task<Lock> lock(const std::string& uid) { return pod_locks_.lock(uid); }
  // Checks that the sources of one container's mounts are still there, because the runtime would
  // create them empty, and applies prepare_nested_mounts(). Requires the lock.
  Task<Result<void>> prepare_mounts(PodPtr pod, runtime::ContainerConfig* container);
  // The container's block devices among these volumes.
  Result<std::vector<runtime::Device>> devices(corev1::Pod pod, corev1::Container container) const;
  // Returns true if the pod still has CSI volumes to unpublish.
  bool has_csi_volumes(const std::string& uid) const;
  // Returns how many of the pod's volumes the latest set_up() succeeded for.
  std::size_t count_set_up(const std::string& uid) const;
  struct ClaimUsage {
    std::string volume;  // its name in the pod
    std::string claim;
    DiskUsage disk;
  };
  using UsageByPod = std::map<std::string, std::vector<ClaimUsage>>;  // by UID
  // Measures the file systems of the pods' PVCs concurrently. Omits those that cannot be measured
  // within 5 s.
  Task<UsageByPod> usage(std::vector<PodPtr> pods);
  std::string pod_directory(const std::string& uid) const { return root_ + "/pods/" + uid; }

  // When set_up() must next renew a token or a certificate, or republish a CSI volume;
  // TimePoint::max() for never.
  TimePoint next_renewal(const std::string& uid) const;
  // Returns true if the wall clock has jumped since one of the pod's tokens was requested, as after
  // a suspend. The token may be invalid although next_renewal() is still ahead; set_up() renews it.
  bool clock_jumped(const std::string& uid) const;
  void forget(const std::string& uid);

 private:
  // What must hold for the path of a volume when a container starts.
  enum class Requirement : std::uint8_t { none, exists, is_mount_point };
  struct VolumePath {
    std::string path;
    Requirement requirement = Requirement::exists;
  };
  struct Token {
    std::string token;
    TimePoint renew_at;
    Duration clock_offset{};  // wall time minus monotonic time at the latest request
    int failures = 0;         // consecutive failed renewals
  };

  // The path of a PVC, CSI or NFS volume. Null for other volumes, and before the set-up.
  const VolumePath* find_volume_path(const std::string& uid, const std::string& volume) const;
  // Empty for a PVC or CSI volume that has not been set up since the kubelet started.
  std::string path_of(corev1::Pod pod, corev1::Volume volume) const;
  // Sets up the PersistentVolume that the volume's claim is bound to (persistent_volumes.cpp).
  Task<Result<void>> set_up_claim(PodPtr pod, corev1::Volume volume);
  // The same for a PersistentVolume of the type `local` or `hostPath`.
  Task<Result<void>> set_up_host_volume(PodPtr pod, std::string name,
                                        Ptr<corev1::PersistentVolume> volume);
  // Mounts a volume of the type `local`, formatting an empty disk first. Returns its directory.
  Task<Result<std::string>> set_up_local(PodPtr pod, Ptr<corev1::PersistentVolume> volume);
  Task<Result<DiskUsage>> measure(std::string uid, std::string path);
  Task<void> measure_into(std::string uid, std::string path, DiskUsage* out);
  // Runs `function` on a thread of its own. Calls that change a pod's directory have a `key` that
  // starts with the pod's UID, so that tear_down() waits for them.
  template <class F>
  auto isolated(std::string key, F function) {
    return calls_.run(std::move(key), kVolumeCallTimeout, std::move(function));
  }
  Result<void> reserve_claim(corev1::Pod pod, corev1::PersistentVolumeClaim claim);
  struct Content;  // the files of one volume, charged to the budget of the pod
  struct ObjectSource;
  static Error unsupported_source(api::View source);
  // The views that the following functions take are parts of `pod`.
  Task<Result<void>> set_up_nfs(PodPtr pod, std::string volume, NfsShare share);
  Task<Result<void>> set_up_one(PodPtr pod, corev1::Volume volume,
                                const EnvironmentSources* sources, Budget* budget);
  // What the volumes other than `volume` hold in the state directory.
  runtime::StateUsage state_usage(corev1::Pod pod, const std::string& volume) const;
  Task<Result<void>> set_up_from_api(PodPtr pod, corev1::Volume volume,
                                     const EnvironmentSources* sources, Budget* budget);
  Task<Result<void>> collect_and_write(PodPtr pod, corev1::Volume volume,
                                       const EnvironmentSources* sources, Content* out);
  Task<Result<void>> add_projection(PodPtr pod, corev1::Volume volume,
                                    corev1::VolumeProjection source,
                                    const EnvironmentSources* sources, Content* content);
  Task<Result<void>> add_object(PodPtr pod, ObjectSource source, Content* content);
  static Result<void> add_downward(corev1::Pod pod,
                                   api::ListView<corev1::DownwardAPIVolumeFile> items,
                                   const EnvironmentSources& sources, Content& content);
  Task<Result<void>> add_token(PodPtr pod, corev1::ServiceAccountTokenProjection source,
                               Content* content);
  Task<Result<void>> add_certificate(PodPtr pod, corev1::Volume volume,
                                     corev1::PodCertificateProjection source, Content* content);

  Env env_;
  client::Client& client_;
  KeyedMutex large_volume_turns_{env_.executor};  // by namespace
  PodCertificates certificates_{env_, client_};
  ObjectCache& objects_;
  std::string root_;
  std::string memory_root_;
  std::string storage_dir_;
  SecurityLevel security_level_ = SecurityLevel::privileged;
  CsiVolumes* csi_ = nullptr;
  std::map<std::string, std::string>
      exclusive_claims_;                              // UID of a ReadWriteOncePod claim -> pod UID
  std::map<std::string, std::size_t> set_up_counts_;  // by pod UID
  struct InMemory {
    std::string ns;
    std::map<std::string, std::uint64_t> bytes;  // by volume
  };
  std::map<std::string, InMemory> in_memory_;                   // by pod UID
  KeyedMutex pod_locks_{env_.executor};                         // by pod UID
  std::map<std::string, std::map<std::string, Token>> tokens_;  // by pod UID, then by request
  // pod uid -> image volume -> directory
  std::map<std::string, std::map<std::string, std::string>> image_paths_;
  // pod uid -> volume -> host path, for PVC, CSI and NFS volumes
  std::map<std::string, std::map<std::string, VolumePath>> volume_paths_;
  IsolatedCalls calls_{env_, kVolumeResultRetention};
};

// Writes `files` below `directory` as described above; nothing happens when they are there already.
// Pass `usage` if the directory is in the state directory. Blocks.
Result<void> write_atomically(const std::string& directory, const VolumeFiles& files,
                              std::int64_t fs_group, std::optional<runtime::StateUsage> usage = {});
// The space that `files` take on a tmpfs, which allocates whole pages.
std::uint64_t tmpfs_bytes(const VolumeFiles& files);

// Creates the mount points of a container that are nested in one of `volumes`, the directories
// written by write_atomically(). The runtime cannot, because these are mounted read-only. The mount
// points survive updates. May rewrite the subPaths into `volumes`. Blocking.
Result<void> prepare_nested_mounts(const std::set<std::string>& volumes,
                                   runtime::ContainerConfig& container);

}  // namespace skiff::kubelet
