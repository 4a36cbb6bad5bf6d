// Resolves a pod's PersistentVolumeClaim (PVC) to the volume's path on this node.
#include <sys/mount.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/base/fan_out.hpp"
#include "skiff/base/text.hpp"
#include "skiff/client/resource.hpp"
#include "skiff/linux/program.hpp"
#include "skiff/wellknown/local_path.hpp"
#include "skiff/wellknown/volume_path.hpp"
#include "volumes/csi_checkpoint.hpp"
#include "volumes/csi_volumes.hpp"
#include "volumes/layout.hpp"
#include "volumes/mount_points.hpp"
#include "volumes/released_volumes.hpp"
#include "volumes/volumes.hpp"

namespace skiff::kubelet {
namespace {

constexpr const char* kProvisionedBy = "pv.kubernetes.io/provisioned-by";
constexpr Duration kMeasureTimeout = 5s;  // half of Prometheus' default scrape timeout

// With `make`, a missing path becomes a directory that everyone can write to.
Result<void> ensure_path(const std::string& path, bool make) {
  std::error_code ec;
  const bool exists = std::filesystem::exists(path, ec);
  if (!exists && !make) return invalid("path \"" + path + "\" does not exist");
  if (!exists) {
    std::filesystem::create_directories(path, ec);
    if (ec) return errno_error(ec.value(), "mkdir " + path);
    if (::chmod(path.c_str(), 0777) != 0) return errno_error(errno, "chmod " + path);
  }
  return {};
}

// From now on, a missing directory means that data is lost.
Task<Result<void>> mark_as_used(client::Client* client, Ptr<corev1::PersistentVolume> volume) {
  const client::Resource<corev1::PersistentVolume> volumes(*client);
  const api::NamespacedName key = volume->key();
  while (is_unused_volume(*volume)) {
    auto updating = volumes.edit(volume, [](auto next) {
      next.metadata().annotations().erase(wellknown::local_path::kDirectory);
    });
    const auto written = co_await std::move(updating);
    if (written) break;
    if (written.error().code != Code::conflict) co_return written.error();
    SKIFF_CO_TRY(auto latest, co_await volumes.get(key));
    if (*latest == *volume) co_return written.error();
    volume = std::move(latest);
  }
  co_return Result<void>();
}

Result<void> run_command(const std::vector<std::string>& argv) {
  SKIFF_TRY(const sys::ProgramResult result, sys::run_program({.argv = argv, .timeout = 10min}));
  if (result.status == 0) return {};
  return invalid(join(argv, " ") + ": " + result.errors);
}

// Formats the disk only if blkid finds no signature on it, not even a partition table.
Result<void> format_if_empty(const std::string& device, const std::string& type) {
  if (type.find('/') != std::string::npos)
    return invalid("\"" + type + "\" is not a valid file system type");
  // blkid does not distinguish an empty disk from an unreadable one.
  if (std::ifstream(device).get() == EOF) return invalid("failed to read " + device);
  constexpr int kNothingFound = 2;
  SKIFF_TRY(const auto probe, sys::run_program({.argv = {"blkid", "-p", device}}));
  if (probe.status != kNothingFound || !probe.errors.empty()) return {};
  return run_command({"mkfs." + type, device});
}

// Returns the canonical path of the block device at `path`, or "" if it is something else.
Result<std::string> find_disk(const std::string& path) {
  std::error_code ec;
  if (!std::filesystem::is_block_file(path, ec)) return std::string();
  std::string device = std::filesystem::canonical(path, ec);
  if (ec) return errno_error(ec.value(), "failed to resolve " + path);
  return device;
}

Result<void> mount_disk(const std::string& device, corev1::PersistentVolumeSpec spec,
                        const std::string& at) {
  if (is_mounted(at)) return {};
  SKIFF_CHECK(ensure_path(at, true));
  std::string options = "defaults";
  for (const std::string& option : spec.mount_options()) options += "," + option;
  return run_command({"mount", "-o", options, device, at});
}

// Mounts a volume of the type `local` at `pod_path` and applies the pod's fsGroup. Returns the path
// for containers: the volume's directory, or `pod_path` for a disk.
Result<std::string> mount_local(corev1::Pod pod, corev1::PersistentVolumeSpec spec,
                                const std::string& disk, const std::string& pod_path) {
  std::string path = spec.local().path();
  std::error_code ec;
  if (!disk.empty()) {
    SKIFF_CHECK(mount_disk(disk, spec, pod_path));
    path = pod_path;
  } else if (!is_mounted(pod_path)) {
    // For backup tools, which look for volumes in the pod's directory. Containers do not depend on
    // this mount, because a restarted kubelet may be in another mount namespace.
    SKIFF_CHECK(ensure_path(pod_path, true));
    if (::mount(path.c_str(), pod_path.c_str(), nullptr, MS_BIND, nullptr) != 0) {
      log::warn("kubelet", "failed to mount a local volume in the pod's directory",
                {{"error", errno_error(errno, pod_path)}});
    }
  }
  // Skip running pods: databases, for example, depend on their file permissions.
  if (pod.status().phase() == "Running") return path;
  const std::int64_t group = fs_group_of(pod);
  if (group >= 0) SKIFF_CHECK(apply_fs_group(std::filesystem::canonical(path, ec), group, false));
  return path;
}

}  // namespace

// The scheduler checks ReadWriteOncePod too, but a pod can name its node.
Result<void> VolumeManager::reserve_claim(corev1::Pod pod, corev1::PersistentVolumeClaim claim) {
  if (!claim.spec().access_modes().contains(
          corev1::PersistentVolumeAccessMode::kReadWriteOncePod)) {
    return {};
  }
  if (exclusive_claims_.try_emplace(claim.uid(), pod.uid()).first->second == pod.uid()) return {};
  return Error{Code::conflict,
               "volume uses the ReadWriteOncePod access mode and is already in use by another pod"};
}

Task<Result<DiskUsage>> VolumeManager::measure(std::string uid, std::string path) {
  if (csi_ != nullptr) {
    const std::optional<DiskUsage> reported = co_await csi_->usage(uid, path);
    if (reported) co_return *reported;
  }
  auto read = [path]() -> Result<DiskUsage> { return read_disk_usage(path); };
  auto reading = calls_.run("measure " + path, kMeasureTimeout, std::move(read));
  co_return co_await std::move(reading);
}

Task<void> VolumeManager::measure_into(std::string uid, std::string path, DiskUsage* out) {
  auto measuring = with_timeout(*env_.clock, kMeasureTimeout, path, measure(uid, path));
  const Result<DiskUsage> disk = co_await std::move(measuring);
  if (disk) *out = *disk;
}

Task<VolumeManager::UsageByPod> VolumeManager::usage(std::vector<PodPtr> pods) {
  UsageByPod out;
  TaskGroup measuring(co_await asio::this_coro::executor);
  for (const PodPtr& pod : pods) {
    const auto volumes = pod->spec().volumes();
    std::vector<ClaimUsage>& claims = out[pod->uid()];
    claims.reserve(volumes.size());  // the tasks point into it
    for (const corev1::Volume volume : volumes) {
      const std::string claim = api::pvc_name(*pod, volume);
      const std::string path = claim.empty() ? "" : path_of(*pod, volume);
      if (path.empty()) continue;
      claims.push_back({volume.name(), claim, DiskUsage()});
      measuring.spawn("measure volume", measure_into(pod->uid(), path, &claims.back().disk));
    }
  }
  co_await wait_for_all(&measuring);
  for (auto& [uid, claims] : out) {
    std::erase_if(claims, [](const ClaimUsage& claim) { return claim.disk.capacity == 0; });
  }
  co_return out;
}

Task<Result<std::string>> VolumeManager::set_up_local(PodPtr pod,
                                                      Ptr<corev1::PersistentVolume> volume) {
  const auto spec = volume->spec();
  const std::string pod_path =
      volume_directory(root_, pod->uid(), VolumeType::local) + volume->name();
  auto find = [path = spec.local().path()] { return find_disk(path); };
  auto finding = isolated("find disk " + spec.local().path(), std::move(find));
  SKIFF_CO_TRY(const std::string disk, co_await std::move(finding));
  if (!disk.empty()) {
    // Pods that use one disk share this call, so it is formatted once.
    std::string type = spec.local().fs_type();
    if (type.empty()) type = "ext4";
    auto format = [disk, pod_path, type] {
      return is_mounted(pod_path) ? Result<void>() : format_if_empty(disk, type);
    };
    auto formatting = isolated("format " + disk, std::move(format));
    SKIFF_CO_CHECK(co_await std::move(formatting));
  }
  auto mount = [pod, volume, disk, pod_path] {
    return mount_local(*pod, volume->spec(), disk, pod_path);
  };
  auto mounting = isolated(pod->uid() + " local " + volume->name(), std::move(mount));
  co_return co_await std::move(mounting);
}

Task<Result<void>> VolumeManager::set_up_claim(PodPtr pod, corev1::Volume pod_volume) {
  const client::Resource<corev1::PersistentVolumeClaim> claims(client_);
  const api::NamespacedName claim_key{pod->ns(), api::pvc_name(*pod, pod_volume)};
  SKIFF_CO_TRY(const auto claim, co_await claims.get(claim_key));
  // A pod that runs keeps its claim, and needs its other volumes refreshed.
  const bool starting = pod->status().phase() != "Running";
  if (starting && pod_volume.has_ephemeral() && api::controller_of(*claim).uid() != pod->uid()) {
    co_return invalid("the pod does not own its ephemeral PVC " + claim_key.to_string());
  }
  if (starting && claim->deleting()) {
    co_return invalid("can't start pod because PVC " + claim_key.to_string() + " is being deleted");
  }
  const api::NamespacedName volume_key{"", claim->spec().volume_name()};
  if (volume_key.name.empty() || claim->status().phase() != "Bound") {
    co_return invalid("PVC " + claim_key.to_string() + " is not bound");
  }
  const client::Resource<corev1::PersistentVolume> volumes(client_);
  SKIFF_CO_TRY(const auto volume, co_await volumes.get(volume_key));
  const auto spec = volume->spec();
  if (spec.claim_ref().uid() != claim->uid()) {
    co_return invalid("volume " + volume->name() + " is bound to another PVC");
  }
  SKIFF_CO_CHECK(check_volume_policy(security_level_, *volume, storage_dir_));
  SKIFF_CO_CHECK(reserve_claim(*pod, *claim));
  const std::string name = pod_volume.name();
  if (spec.has_csi()) {
    if (csi_ == nullptr) co_return invalid("CSI is not available on this node");
    SKIFF_CO_TRY(std::string target, co_await csi_->publish_claim(pod, pod_volume, claim, volume));
    volume_paths_[pod->uid()][name].path = std::move(target);
    co_return Result<void>();
  }
  if (spec.has_nfs()) {
    auto mounting = set_up_nfs(pod, name, nfs_share(spec.nfs(), spec.mount_options()));
    co_return co_await std::move(mounting);
  }
  if (!spec.has_local() && !spec.has_host_path()) co_return unsupported_source(spec);
  co_return co_await set_up_host_volume(pod, name, volume);
}

Task<Result<void>> VolumeManager::set_up_host_volume(PodPtr pod, std::string name,
                                                     Ptr<corev1::PersistentVolume> volume) {
  const auto spec = volume->spec();
  const bool local = spec.has_local();
  const std::string path = wellknown::volume_path(spec);
  const corev1::HostPathType type = spec.host_path().type();
  const bool block = spec.volume_mode() == corev1::PersistentVolumeMode::kBlock;
  const bool provisioned =
      volume->annotations()[kProvisionedBy] == wellknown::local_path::kProvisioner;
  // Directories of the built-in provisioner are made when a pod first needs them.
  const bool unused = provisioned && is_unused_volume(*volume);
  if (unused && volume->annotations().contains(wellknown::local_path::kShared) &&
      path != storage_dir_ + "/" + volume->name()) {
    co_return unavailable("waiting for " + volume->labels()[wellknown::local_path::kNode] +
                          " to create the directory of volume " + volume->name());
  }
  const bool creates = type == corev1::HostPathType::kDirectoryOrCreate || (!local && type.empty());
  const bool make = !block && (unused || creates);
  auto work = [=, storage = storage_dir_]() -> Result<Requirement> {
    if (provisioned && path == storage + "/" + volume->name())
      SKIFF_CHECK(restore_volume(storage, *volume));
    SKIFF_CHECK(ensure_path(path, make));
    if (local && is_mounted(path)) return Requirement::is_mount_point;
    return creates ? Requirement::none : Requirement::exists;
  };
  auto preparing = isolated("prepare " + volume->uid(), std::move(work));
  SKIFF_CO_TRY(const Requirement requirement, co_await std::move(preparing));
  if (unused) {
    const Result<void> marked = co_await mark_as_used(&client_, volume);
    // The volume of a running pod can appear unused in the cache of an agent that is offline.
    const bool is_running = pod->status().phase() == "Running";
    if (!marked && !is_running) co_return marked;
  }
  std::string host_path = path;
  if (local && !block) {  // a hostPath directory keeps its owner, as in upstream
    SKIFF_CO_TRY(host_path, co_await set_up_local(pod, volume));
  }
  VolumePath& known = volume_paths_[pod->uid()][name];
  // A refresh must not accept the empty directory that an unmounted disk leaves.
  if (known.requirement != Requirement::is_mount_point) known.requirement = requirement;
  known.path = std::move(host_path);
  co_return Result<void>();
}

}  // namespace skiff::kubelet
