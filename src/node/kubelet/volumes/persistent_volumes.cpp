// Resolves a pod's PersistentVolumeClaim (PVC) to the volume's path on this node.
#include <linux/magic.h>
#include <sys/mount.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "common/node_policy.hpp"
#include "common/node_selector.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/api/volume_match.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/program.hpp"
#include "volumes/csi_checkpoint.hpp"
#include "volumes/csi_volumes.hpp"
#include "volumes/layout.hpp"
#include "volumes/local_volumes.hpp"
#include "volumes/lost_volumes.hpp"
#include "volumes/released_volumes.hpp"
#include "volumes/shared_paths.hpp"
#include "volumes/volume_claims.hpp"
#include "volumes/volumes.hpp"

namespace skiff::kubelet {
namespace {

constexpr Duration kMeasureTimeout = 5s;  // half of Prometheus' default scrape timeout

// A missing path becomes a directory with `mode`, and is an error without one.
Result<void> ensure_path(const std::string& path, std::optional<int> mode) {
  std::error_code ec;
  if (std::filesystem::exists(path, ec)) return {};
  if (!mode) return invalid("path \"" + path + "\" does not exist");
  return make_directory(path, *mode, -1);
}

// From now on, a missing directory means that data is lost.
Task<Result<void>> mark_as_used(client::Client* client, Ptr<corev1::PersistentVolume> volume) {
  const client::Resource<corev1::PersistentVolume> volumes(*client);
  const api::NamespacedName key = volume->key();
  while (is_unused_volume(*volume)) {
    const auto written = co_await volumes.edit(volume, [](auto next) {
      next.metadata().annotations().erase(wellknown::local_path::kDirectory);
    });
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
Result<void> format_if_empty(const std::string& device, const std::string& type, bool read_only) {
  if (type.find('/') != std::string::npos)
    return invalid("\"" + type + "\" is not a valid file system type");
  // blkid does not distinguish an empty disk from an unreadable one.
  if (std::ifstream(device).get() == EOF) return invalid("failed to read " + device);
  constexpr int kNothingFound = 2;
  SKIFF_TRY(const auto probe, sys::run_program({.argv = {"blkid", "-p", device}}));
  if (probe.status != kNothingFound || !probe.errors.empty()) return {};
  if (read_only) return invalid("failed to mount the unformatted disk " + device + " read-only");
  return run_command({"mkfs." + type, device});
}

// Returns the canonical path of the block device at `path`, or "" if it is a directory.
Result<std::string> find_disk(const std::string& path) {
  std::error_code ec;
  if (std::filesystem::is_directory(path, ec)) return std::string();
  if (!std::filesystem::is_block_file(path, ec))
    return invalid(path + " is neither a directory nor a block device");
  std::string device = std::filesystem::canonical(path, ec);
  if (ec) return errno_error(ec.value(), "failed to resolve " + path);
  return device;
}

// Does nothing if `path` is a directory, whose file system is the administrator's.
Result<void> grow_file_system(const std::string& path, const std::string& mount_point) {
  SKIFF_TRY(const std::string disk, find_disk(path));
  if (disk.empty()) return {};
  struct statfs info {};
  if (::statfs(mount_point.c_str(), &info) != 0) return errno_error(errno, mount_point);
  const auto type = static_cast<std::uint32_t>(info.f_type);
  if (type == EXT4_SUPER_MAGIC) return run_command({"resize2fs", disk});
  if (type == XFS_SUPER_MAGIC) return run_command({"xfs_growfs", "-d", mount_point});
  if (type == BTRFS_SUPER_MAGIC)
    return run_command({"btrfs", "filesystem", "resize", "max", mount_point});
  return invalid("failed to expand " + disk + ": only ext3, ext4, XFS and Btrfs are supported");
}

Result<void> mount_with_options(const std::string& source, std::string options,
                                corev1::PersistentVolumeSpec spec, const std::string& at) {
  if (is_mounted(at)) return {};
  SKIFF_CHECK(ensure_path(at, 0777));
  for (const auto& option : spec.mount_options()) options += "," + option;
  return run_command({"mount", "-o", options, source, at});
}

// Mounts the `local` volume at `path` on `pod_path`. Returns the path for containers:
// `pod_path` for a disk or with mount options, and otherwise `path`.
Result<std::string> mount_local(corev1::PersistentVolumeSpec spec, std::string path,
                                const std::string& disk, const std::string& pod_path,
                                bool read_only) {
  if (!disk.empty()) {
    // The kernel refuses "ro" while another pod has the disk mounted for writing.
    if (!read_only || !mount_with_options(disk, "ro", spec, pod_path)) {
      SKIFF_CHECK(mount_with_options(disk, "defaults", spec, pod_path));
    }
    path = pod_path;
  } else if (!spec.mount_options().empty()) {
    SKIFF_CHECK(mount_with_options(path, "bind", spec, pod_path));
    path = pod_path;
  } else if (!is_mounted(pod_path)) {
    // For backup tools, which look for volumes in the pod's directory. Containers do not depend on
    // this mount, because a restarted kubelet may be in another mount namespace.
    SKIFF_CHECK(ensure_path(pod_path, 0777));
    if (::mount(path.c_str(), pod_path.c_str(), nullptr, MS_BIND, nullptr) != 0) {
      log::warn("kubelet", "failed to mount a local volume in the pod's directory",
                {{"error", errno_error(errno, pod_path)}});
    }
  }
  return path;
}

// Whether the pod only reads the volume, whose claim it may name several times. As upstream, the
// access mode ReadOnlyMany does not restrict a pod.
bool only_reads(corev1::Pod pod, const std::string& claim, corev1::PersistentVolumeSpec spec) {
  const auto writes = [&](corev1::Volume source) {
    return api::pvc_name(pod, source) == claim && !source.persistent_volume_claim().read_only();
  };
  const auto is_ro = [](const std::string& option) { return option == "ro"; };
  return spec.csi().read_only() || spec.nfs().read_only() ||
         std::ranges::any_of(spec.mount_options(), is_ro) ||
         std::ranges::none_of(pod.spec().volumes(), writes);
}

}  // namespace

Task<Result<void>> VolumeManager::admit_claim(PodPtr pod, corev1::Volume source,
                                              Ptr<corev1::PersistentVolumeClaim> claim,
                                              VolumePtr volume) {
  const api::NamespacedName key = claim->key();
  if (!is_file_name(volume->uid())) co_return invalid("the volume's UID is not a file name");
  // A pod keeps its volume across restarts and reboots, even if labels or owners have changed. The
  // record names the volume, because the claim can be replaced by one that is bound to another.
  const std::string record = pod_directory(pod->uid()) + "/admitted-volumes/" + volume->uid();
  SKIFF_CO_TRY(const bool admitted,
               co_await isolated(pod->uid() + " find " + record, [record]() -> Result<bool> {
                 return ::access(record.c_str(), F_OK) == 0;
               }));
  if (!admitted) {
    if (source.has_ephemeral() && api::controller_of(*claim).uid() != pod->uid()) {
      co_return invalid("the pod does not own its ephemeral PVC " + key.to_string());
    }
    const Result<void> matched = co_await check_node_selector(
        &client_, options_.node_name, volume->spec().node_affinity().required());
    if (!matched) co_return annotate(matched.error(), "NodeAffinity check failed");
    SKIFF_CO_CHECK(co_await isolated(pod->uid() + " save " + record,
                                     [record] { return make_directory(record, 0700, -1); }));
  }
  constexpr auto kOnePod = corev1::PersistentVolumeAccessMode::kReadWriteOncePod;
  const bool exclusive = claim->spec().access_modes().contains(kOnePod) ||
                         volume->spec().access_modes().contains(kOnePod);
  std::set<api::NamespacedName>& own = claims_in_use_[pod->uid()];
  const auto uses_claim = [&](const auto& entry) { return entry.second.contains(key); };
  if (exclusive && !own.contains(key) && std::ranges::any_of(claims_in_use_, uses_claim)) {
    co_return Error{
        Code::conflict,
        "volume uses the ReadWriteOncePod access mode and is already in use by another pod"};
  }
  own.insert(key);
  co_return Result<void>();
}

Task<Result<DiskUsage>> VolumeManager::measure(std::string uid, std::string path) {
  if (csi_ != nullptr) {
    if (const auto reported = co_await csi_->usage(uid, path)) co_return *reported;
  }
  co_return co_await calls_.run("measure " + path, kMeasureTimeout,
                                [path]() -> Result<DiskUsage> { return read_disk_usage(path); });
}

Task<void> VolumeManager::measure_into(std::string uid, std::string path, DiskUsage* out) {
  const Result<DiskUsage> disk =
      co_await with_timeout(*env_.clock, kMeasureTimeout, path, measure(uid, path));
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
      const Result<ReadyVolume> ready = find_ready(pod->uid(), volume.name());
      const bool own_file_system = !claim.empty() || volume.has_csi() || volume.has_nfs() ||
                                   !volume.empty_dir().medium().empty();
      if (!own_file_system || !ready) continue;
      claims.push_back({volume.name(), claim, DiskUsage()});
      measuring.spawn("measure volume", measure_into(pod->uid(), ready->path, &claims.back().disk));
    }
  }
  co_await measuring.join();
  for (auto& [uid, claims] : out) {
    std::erase_if(claims, [](const ClaimUsage& claim) { return claim.disk.capacity == 0; });
  }
  co_return out;
}

Task<Result<std::string>> VolumeManager::set_up_local(PodPtr pod, VolumePtr volume, CString path,
                                                      bool read_only) {
  const auto spec = volume->spec();
  const std::string pod_path =
      volume_directory(root_, pod->uid(), VolumeType::local) + volume->name();
  SKIFF_CO_TRY(const std::string disk, co_await isolated("find disk " + path.str(),
                                                         [path] { return find_disk(path.str()); }));
  if (!disk.empty()) {
    // Pods that use one disk share this call, so it is formatted once.
    std::string type = spec.local().fs_type();
    if (type.empty()) type = "ext4";
    auto format = [disk, pod_path, type, read_only] {
      return is_mounted(pod_path) ? Result<void>() : format_if_empty(disk, type, read_only);
    };
    SKIFF_CO_CHECK(co_await isolated("format " + disk, std::move(format)));
  }
  // Files that are in use stay as they are: databases, for example, depend on their permissions.
  const bool in_use = pod->status().phase() == "Running" || is_set_up(volume->uid());
  const std::int64_t group = read_only || in_use ? -1 : fs_group_of(*pod);
  const bool always = always_applies_fs_group(*pod) && !is_provisioned(*volume);
  auto work = [=]() -> Result<std::string> {
    SKIFF_TRY(std::string mounted,
              mount_local(volume->spec(), path.str(), disk, pod_path, read_only));
    if (group >= 0) SKIFF_CHECK(apply_fs_group(mounted, group, always));
    return mounted;
  };
  co_return co_await isolated(pod->uid() + " local " + volume->name(), std::move(work));
}

Task<Result<void>> VolumeManager::expand_local(PodPtr pod, Ptr<corev1::PersistentVolumeClaim> claim,
                                               VolumePtr volume, ReadyVolume* ready) {
  const auto spec = volume->spec();
  // Only a class allows expansion, and the built-in provisioner does its own.
  if (spec.storage_class_name().empty() || is_provisioned(*volume) || csi_ == nullptr)
    co_return Result<void>();
  if (!options_.upstream_cluster)
    objects_.use(pod->uid(), client::resources::kPersistentVolumeClaims.at(claim->key()));
  const api::Quantity size = api::storage_size(spec.capacity());
  ready->polls_size =
      options_.upstream_cluster || size < api::storage_size(claim->spec().resources().requests());
  if (plan_node_expansion(*claim, size, size) == NodeExpansion::none) co_return Result<void>();
  if (spec.volume_mode() != corev1::PersistentVolumeMode::kBlock) {
    SKIFF_CO_TRY(const CString path, host_volume_path(options_, *volume));
    auto grow = [path, mounted = ready->path] { return grow_file_system(path.str(), mounted); };
    const std::string key = fmt::format("expand {} to {}", volume->uid(), size.value());
    SKIFF_CO_CHECK(co_await isolated(key, std::move(grow)));
  }
  co_return co_await csi_->report_expansion(claim, "", "", spec.capacity()["storage"]);
}

bool VolumeManager::is_set_up(const std::string& volume_uid) const {
  for (const auto& [pod, volumes] : ready_) {
    for (const auto& [name, volume] : volumes) {
      if (volume.volume_uid == volume_uid) return true;
    }
  }
  return false;
}

Task<Result<VolumeManager::ReadyVolume>> VolumeManager::set_up_claim(PodPtr pod,
                                                                     corev1::Volume pod_volume,
                                                                     const VolumeUse* use) {
  const client::Resource<corev1::PersistentVolumeClaim> claims(client_);
  const api::NamespacedName claim_key{pod->ns(), api::pvc_name(*pod, pod_volume)};
  SKIFF_CO_TRY(const auto claim, co_await claims.get(claim_key));
  // A pod that runs keeps its claim, and needs its other volumes refreshed.
  if (pod->status().phase() != "Running" && claim->deleting() &&
      !claim->has_finalizer("kubernetes.io/pvc-protection")) {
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
  SKIFF_CO_CHECK(check_volume_policy(options_.pod_security, *volume, options_.storage_dir));
  const auto& name = pod_volume.name();
  const bool block = spec.volume_mode() == corev1::PersistentVolumeMode::kBlock;
  if ((block ? use->mounts : use->devices).contains(name)) {
    co_return invalid(fmt::format("volume {} has volumeMode {}, but is specified in {}", name,
                                  block ? "Block" : "Filesystem",
                                  block ? "volumeMounts" : "volumeDevices"));
  }
  const Result<ReadyVolume> known = find_ready(pod->uid(), name);
  const bool refreshes = known && known->volume_uid == volume->uid();
  if (!refreshes) SKIFF_CO_CHECK(co_await admit_claim(pod, pod_volume, claim, volume));
  const bool read_only = only_reads(*pod, claim_key.name, spec);
  ReadyVolume ready;
  ready.requirement = Requirement::exists;
  if (spec.has_csi()) {
    if (csi_ == nullptr) co_return invalid("CSI is not available on this node");
    SKIFF_CO_TRY(ready.path, co_await csi_->publish_claim(pod, claim, volume, read_only));
  } else if (spec.has_nfs()) {
    NfsShare share = nfs_share(spec.nfs(), spec.mount_options());
    if (pod_volume.persistent_volume_claim().read_only()) share.options.emplace_back("ro");
    SKIFF_CO_TRY(ready.path, co_await set_up_nfs(pod, name, std::move(share)));
  } else if (spec.has_local() || spec.has_host_path()) {
    SKIFF_CO_TRY(ready, co_await set_up_host_volume(pod, volume, read_only));
    if (spec.has_local() && !read_only)
      SKIFF_CO_CHECK(co_await expand_local(pod, claim, volume, &ready));
  } else {
    co_return unsupported_source(spec);
  }
  // A refresh must not accept the empty directory that an unmounted disk leaves.
  if (refreshes && known->requirement == Requirement::is_mount_point) {
    ready.requirement = Requirement::is_mount_point;
  }
  ready.read_only = read_only || pod_volume.persistent_volume_claim().read_only();
  ready.block = block;
  ready.volume_uid = volume->uid();
  if (const auto gid =
          parse_integer<std::int64_t>(volume->annotations()["pv.beta.kubernetes.io/gid"]);
      gid && *gid >= 0)
    ready.group = *gid;
  co_return ready;
}

Task<Result<VolumeManager::ReadyVolume>> VolumeManager::set_up_host_volume(PodPtr pod,
                                                                           VolumePtr volume,
                                                                           bool read_only) {
  const auto spec = volume->spec();
  const bool local = spec.has_local();
  if (!local && !spec.mount_options().empty())
    co_return invalid("mount options are not supported for this volume type");
  SKIFF_CO_TRY(const CString path, host_volume_path(options_, *volume));
  const corev1::HostPathType type = spec.host_path().type();
  const bool block = spec.volume_mode() == corev1::PersistentVolumeMode::kBlock;
  const bool provisioned = is_provisioned(*volume);
  const auto& owner = volume->labels()[wellknown::local_path::kNode];
  const bool own = provisioned && owner == options_.node_name;
  // Directories of the built-in provisioner are made when a pod first needs them.
  const bool unused = provisioned && is_unused_volume(*volume);
  if (unused && !own) {
    co_return unavailable(
        fmt::format("waiting for {} to create the directory of volume {}", owner, volume->name()));
  }
  if (unused) SKIFF_CO_CHECK(co_await take_lost_data(&client_, &calls_, &options_, volume));
  const bool creates = type == corev1::HostPathType::kDirectoryOrCreate || (!local && type.empty());
  std::optional<int> mode;
  if (!block && (unused || creates)) mode = provisioned ? 0777 : 0755;
  auto work = [=, storage = storage_dir_of(options_, *volume),
               shared = options_.shared_paths]() -> Result<Requirement> {
    SKIFF_CHECK(check_not_withheld(shared, path.str()));
    if (unused) SKIFF_CHECK(ensure_path(storage, 0700));
    if (own) restrict_storage_dir(storage);  // its disk may have been mounted after the start
    if (own) SKIFF_CHECK(restore_volume(storage, *volume));
    if (!local && !provisioned) SKIFF_CHECK(ensure_host_path(volume->spec().host_path()));
    SKIFF_CHECK(ensure_path(path.str(), mode));
    if (unused) SKIFF_CHECK(record_volume_claim(storage, *volume));
    if (local && is_mounted(path.str())) return Requirement::is_mount_point;
    return creates ? Requirement::none : Requirement::exists;
  };
  SKIFF_CO_TRY(const Requirement requirement,
               co_await isolated("prepare " + volume->uid(), std::move(work)));
  if (unused) {
    const Result<void> marked = co_await mark_as_used(&client_, volume);
    // The volume of a running pod can appear unused in the cache of an agent that is offline.
    const bool is_running = pod->status().phase() == "Running";
    if (!marked && !is_running) co_return marked.error();
  }
  ReadyVolume ready{.path = path.str(), .requirement = requirement};
  if (local && !block) {  // a hostPath directory keeps its owner, as in upstream
    SKIFF_CO_TRY(ready.path, co_await set_up_local(pod, volume, path, read_only));
    ready.creates_sub_paths = !read_only;
  }
  co_return ready;
}

}  // namespace skiff::kubelet
