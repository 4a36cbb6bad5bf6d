// The node's volume manager: directories under ROOT/pods/UID/volumes, filled from the API as
// needed. Volumes that may hold Secrets or tokens are kept in memory, as upstream does: under
// MEMORY/pods/UID/volumes, a directory on a tmpfs (memory_dir.hpp). (Not a tmpfs of its own per
// volume: a mount would not be seen by a server that is restarted in another mount namespace.)
//
// configMap, secret, downwardAPI and projected volumes are written atomically (a new directory,
// then one rename of the ..data link), so that a container sees all of a change or nothing of it,
// and updated live.
//
// Any other volume can be on a file system that does not respond. An operation on it fails with
// timeout after kVolumeCallTimeout and continues in the background; a retry gets its result.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "common/api_types.hpp"
#include "common/node_policy.hpp"
#include "common/node_usage.hpp"
#include "common/object_cache.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/c_string.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/keyed_mutex.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/node/kubelet/kubelet.hpp"
#include "skiff/node/runtime/runtime.hpp"
#include "skiff/node/runtime/state_space.hpp"
#include "spec/environment.hpp"
#include "volumes/layout.hpp"
#include "volumes/lost_pods.hpp"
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
  // All references outlive this object.
  VolumeManager(Env env, client::Client& client, ObjectCache& objects, const Options& options,
                runtime::StateAccount& state_account)
      : env_(env),
        client_(client),
        objects_(objects),
        options_(options),
        state_account_(state_account) {}
  // Sets the CSI volume manager, which must outlive this object. Without it, CSI volumes are
  // unavailable.
  void set_csi(CsiVolumes* csi) { csi_ = csi; }

  // Records what an earlier kubelet has set up for a pod that still runs. Call it before any
  // set_up(), so that no other pod takes the pod's ReadWriteOncePod claims.
  void adopt(corev1::Pod pod);
  // Makes or refreshes the volumes that the pod's containers use; idempotent. A volume that fails
  // does not keep the others from being refreshed. Returns the first error, worded for a
  // FailedMount event.
  Task<Result<void>> set_up(PodPtr pod, EnvironmentSources sources);
  // Unmounts the pod's volumes and removes its directory. Succeeds if there is none.
  Task<Result<void>> tear_down(std::string uid);
  LostPods& lost_pods() noexcept { return lost_pods_; }
  // The UIDs of the pods that have a directory.
  Task<std::set<std::string>> pods_with_directories();

  // Mounts an image read-only as an image volume (KEP-4639), for containers
  // that start from now on.
  Task<Result<void>> mount_image(PodPtr pod, std::string volume, std::string image,
                                 std::vector<std::string> layers);
  // Reads a file of at most 1 MiB from one of the pod's volumes, as read_pod_file() does.
  Task<Result<std::string>> read_file(PodPtr pod, std::string volume, std::string path);

  // The container's mounts of these volumes. Fails with invalid for a malformed subPath, and
  // with unavailable until they are set up.
  Result<std::vector<runtime::Mount>> mounts(corev1::Pod pod, corev1::Container container,
                                             const Environment& environment) const;
  // While the lock is held, set_up() does not replace the pod's files. An update removes the
  // directory that a subPath was resolved to, so it must not overlap with a container's start.
  using Lock = KeyedMutex::Lock;
  Task<Lock> lock(const std::string& uid) { return pod_locks_.lock(uid); }
  // Checks that the sources of one container's mounts are still there, because the runtime would
  // create them empty, and applies prepare_nested_mounts(). Adds the groups that PersistentVolumes
  // grant. Requires the lock.
  Task<Result<void>> prepare_mounts(PodPtr pod, runtime::ContainerConfig* container);
  // The container's block devices among these volumes.
  Result<std::vector<runtime::Device>> devices(corev1::Pod pod, corev1::Container container) const;
  // Returns true if the pod still has CSI volumes to unpublish.
  bool has_csi_volumes(const std::string& uid) const;
  // Returns how many of the pod's volumes are set up.
  std::size_t count_set_up(const std::string& uid) const;
  struct ClaimUsage {
    std::string volume;  // its name in the pod
    std::string claim;   // "" for an inline volume
    DiskUsage disk;
  };
  using UsageByPod = std::map<std::string, std::vector<ClaimUsage>>;  // by UID
  // Measures the volumes that are file systems, concurrently. Omits those that cannot be measured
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
  // A volume that is set up, with all that limits its use by containers.
  struct ReadyVolume {
    std::string path;
    Requirement requirement = Requirement::none;
    bool read_only = false;
    bool block = false;                 // `path` is a device for volumeDevices
    bool creates_sub_paths = true;      // false if not even the kubelet may write to `path`
    bool polls_size = false;            // a `local` volume that may grow unnoticed
    std::string volume_uid;             // of its PersistentVolume
    std::optional<std::int64_t> group;  // for all containers of the pod
  };
  using VolumePtr = Ptr<corev1::PersistentVolume>;
  struct Token {
    std::string token;
    TimePoint renew_at;
    Duration clock_offset{};  // wall time minus monotonic time at the latest request
    int failures = 0;         // consecutive failed renewals
  };

  // Fails with unavailable before the set-up.
  Result<ReadyVolume> find_ready(const std::string& uid, const std::string& volume) const;
  // For the types that the pod's spec describes fully: hostPath, emptyDir and those from the API.
  ReadyVolume from_spec(corev1::Pod pod, corev1::Volume volume) const;
  // Sets up the PersistentVolume that the volume's claim is bound to (persistent_volumes.cpp).
  Task<Result<ReadyVolume>> set_up_claim(PodPtr pod, corev1::Volume volume, const VolumeUse* use);
  // Checks what the scheduler would have checked, and records the pod as a user of the claim.
  Task<Result<void>> admit_claim(PodPtr pod, corev1::Volume source,
                                 Ptr<corev1::PersistentVolumeClaim> claim, VolumePtr volume);
  // Sets up a PersistentVolume of the type `local` or `hostPath`.
  Task<Result<ReadyVolume>> set_up_host_volume(PodPtr pod, VolumePtr volume, bool read_only);
  // Mounts a volume of the type `local`, formatting an empty disk first. Returns its directory.
  Task<Result<std::string>> set_up_local(PodPtr pod, VolumePtr volume, CString path,
                                         bool read_only);
  // Grows the file system of a `local` volume whose capacity was raised, and updates the claim.
  Task<Result<void>> expand_local(PodPtr pod, Ptr<corev1::PersistentVolumeClaim> claim,
                                  VolumePtr volume, ReadyVolume* ready);
  // Whether any pod has the PersistentVolume with this UID.
  bool is_set_up(const std::string& volume_uid) const;
  Task<Result<DiskUsage>> measure(std::string uid, std::string path);
  Task<void> measure_into(std::string uid, std::string path, DiskUsage* out);
  // Runs `function` on a thread of its own. Calls that change a pod's directory have a `key` that
  // starts with the pod's UID, so that tear_down() waits for them.
  template <class F>
  auto isolated(std::string key, F function) {
    return calls_.run(std::move(key), kVolumeCallTimeout, std::move(function));
  }
  struct Content;  // the files of one volume, charged to the budget of the pod
  struct ObjectSource;
  static Error unsupported_source(api::View source);
  // The views that the following functions take are parts of `pod`.
  Task<Result<std::string>> set_up_nfs(PodPtr pod, std::string volume, NfsShare share);
  Task<Result<ReadyVolume>> set_up_one(PodPtr pod, corev1::Volume volume, const VolumeUse* use,
                                       const EnvironmentSources* sources, Budget* budget);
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
  const Options& options_;
  LostPods lost_pods_{env_, client_, options_};
  const std::string root_ = options_.root_dir;
  const std::string memory_root_ = options_.memory_dir.empty() ? root_ : options_.memory_dir;
  CsiVolumes* csi_ = nullptr;
  std::map<std::string, std::set<api::NamespacedName>> claims_in_use_;  // by pod UID
  std::set<std::string> adopted_;                                       // the UIDs from adopt()
  // What a pod has in its volumes from the API.
  struct Written {
    std::map<std::string, std::uint64_t> in_memory;  // bytes, by volume
    std::uint64_t state_bytes = 0;                   // of those and of the mount points in them
    std::uint64_t mount_points = 0;                  // including their parents
    bool had_large_volume = false;
    runtime::StateAccount::Charge charge;  // of `state_bytes`
  };
  runtime::StateAccount& state_account_;
  std::map<std::string, Written> written_;                           // by pod UID
  KeyedMutex pod_locks_{env_.executor};                              // by pod UID
  std::map<std::string, std::map<std::string, Token>> tokens_;       // by pod UID, then by request
  std::map<std::string, std::map<std::string, ReadyVolume>> ready_;  // by pod UID, then by name
  IsolatedCalls calls_{env_, kVolumeResultRetention};
};

// Creates or overwrites a file. Fails instead of waiting if a container holds a lease on it. A
// `group` other than -1 gets read access. Blocks.
Result<void> write_in_place(const std::string& path, const VolumeFile& file, std::int64_t group);
// Writes `files` below `directory` as described above; nothing happens when they are there already.
// Pass `usage` if the directory is in the state directory; it then has the mode of a tmpfs. Blocks.
Result<void> write_atomically(const std::string& directory, const VolumeFiles& files,
                              std::int64_t fs_group, WallTime now,
                              std::optional<runtime::StateUsage> usage = {});
// The space that a volume with `files` takes on a tmpfs, which allocates whole pages.
std::uint64_t tmpfs_bytes(const VolumeFiles& files);
// What a directory or an empty file counts as there, for its inode: one page.
std::uint64_t tmpfs_entry_bytes();

// Creates the mount points of a container that are nested in one of `volumes`, the directories
// written by write_atomically(). The runtime cannot, because these are mounted read-only. The mount
// points survive updates. May rewrite the subPaths into `volumes`. Calls `reserve`, if set, before
// each new directory or file, and stops if that fails. Blocking.
using ReserveEntry = std::function<Result<void>(const std::string& volume)>;
Result<void> prepare_nested_mounts(const std::set<std::string>& volumes,
                                   runtime::ContainerConfig& container,
                                   const ReserveEntry& reserve = {});

// Reads a file that a pod can replace or lock. Opening a device node has side effects, and a FIFO
// or a lease (fcntl(2)) would block the thread, so these are errors. Symlinks in `path` are
// resolved as if `directory` were the root. Returns the last `max_bytes` of a regular file, or all
// of a shorter one. Blocks.
Result<std::string> read_pod_file(const std::string& directory, const std::string& path,
                                  std::size_t max_bytes);

}  // namespace skiff::kubelet
