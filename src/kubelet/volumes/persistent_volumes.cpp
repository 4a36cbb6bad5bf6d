// Resolves a pod's PersistentVolumeClaim (PVC) to the volume's path on this node.
#include <sys/mount.h>
#include <sys/stat.h>

#include <filesystem>

#include <fstream>
#include "skiff/api/local_path.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/base/fan_out.hpp"
#include "skiff/base/text.hpp"
#include "skiff/linux/program.hpp"
#include "volumes/csi_checkpoint.hpp"
#include "volumes/csi_volumes.hpp"
#include "volumes/layout.hpp"
#include "volumes/mount_points.hpp"
#include "volumes/released_volumes.hpp"
#include "volumes/volumes.hpp"

namespace skiff::kubelet {
namespace {

using client::resources::kPersistentVolumeClaims;
using client::resources::kPersistentVolumes;

constexpr const char* kProvisionedBy = "pv.kubernetes.io/provisioned-by";
constexpr Duration kMeasureLimit = 5s;  // half of Prometheus' default scrape timeout

// Returns the name of the PersistentVolume's source field.
std::string_view type_of_source(const Value& spec) {
  for (const auto& [name, value] : spec.members()) {
    const bool other = name == "capacity" || name == "claimRef" || name == "nodeAffinity";
    if (value.is_object() && !other) return name;
  }
  return "";
}

// Directories of the built-in provisioner are made when a pod first wants them.
Result<void> prepare(const std::string& path, bool make) {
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
Task<Result<void>> mark_as_used(client::Client* client, ObjectPtr volume) {
  const client::Ref ref = kPersistentVolumes.at(volume->key());
  while (is_unused_volume(*volume)) {
    Value next = volume->root();
    next.member("metadata").member("annotations").erase(api::local_path::kDirectory);
    const auto written = co_await client->update(ref, std::move(next));
    if (written) break;
    if (written.error().code != Code::conflict) co_return written.error();
    SKIFF_CO_TRY(ObjectPtr latest, co_await client->get(ref));
    if (latest->root() == volume->root()) co_return written.error();
    volume = std::move(latest);
  }
  co_return Result<void>();
}

Result<void> run(const std::vector<std::string>& words) {
  SKIFF_TRY(const sys::ProgramResult end, sys::run_program({.words = words, .limit = 10min}));
  if (end.status == 0) return {};
  return invalid(join(words, " ") + ": " + end.errors);
}

// A disk gets a file system only when nothing is known to be on it, not even a partition table.
Result<void> format_if_empty(const std::string& device, const std::string& type) {
  if (type.find('/') != std::string::npos)
    return invalid("\"" + type + "\" is not a valid file system type");
  // blkid does not distinguish an empty disk from an unreadable one.
  if (std::ifstream(device).get() == EOF) return invalid("failed to read " + device);
  constexpr int kNothingFound = 2;
  SKIFF_TRY(const auto probe, sys::run_program({.words = {"blkid", "-p", device}}));
  if (probe.status != kNothingFound || !probe.errors.empty()) return {};
  return run({"mkfs." + type, device});
}

// Returns the canonical path of the block device at `path`, or "" if it is something else.
Result<std::string> find_disk(const std::string& path) {
  std::error_code ec;
  if (!std::filesystem::is_block_file(path, ec)) return std::string();
  std::string device = std::filesystem::canonical(path, ec);
  if (ec) return errno_error(ec.value(), "failed to resolve " + path);
  return device;
}

Result<void> mount_disk(const std::string& device, const Value& spec, const std::string& at) {
  if (is_mounted(at)) return {};
  SKIFF_CHECK(prepare(at, true));
  std::string options = "defaults";
  for (const Value& option : spec["mountOptions"].items()) options += "," + option.as_string();
  return run({"mount", "-o", options, device, at});
}

// Where the files of a volume of the type `local` are: in its directory, or at `spare` for a disk.
Result<std::string> mount_local(const Value& pod, const Value& spec, const std::string& disk,
                                const std::string& spare) {
  std::string path = spec["local"]["path"].as_string();
  std::error_code ec;
  if (!disk.empty()) {
    SKIFF_CHECK(mount_disk(disk, spec, spare));
    path = spare;
  } else if (!is_mounted(spare)) {
    // For backup tools, which look for volumes in the pod's directory. Containers do not depend on
    // this mount, because a restarted kubelet may be in another mount namespace.
    SKIFF_CHECK(prepare(spare, true));
    if (::mount(path.c_str(), spare.c_str(), nullptr, MS_BIND, nullptr) != 0) {
      log::warn("kubelet", "failed to mount a local volume in the pod's directory",
                {{"error", errno_error(errno, spare)}});
    }
  }
  // Skip running pods: databases, for example, depend on their file permissions.
  if (pod["status"]["phase"].as_string() == "Running") return path;
  const std::int64_t group = fs_group_of(pod);
  if (group >= 0) SKIFF_CHECK(apply_fs_group(std::filesystem::canonical(path, ec), group, false));
  return path;
}

}  // namespace

std::string VolumeManager::claim_name(const api::Object& pod, const Value& volume) {
  if (volume["ephemeral"].is_object()) return pod.name() + "-" + volume["name"].as_string();
  return volume["persistentVolumeClaim"]["claimName"].as_string();
}

// The scheduler checks ReadWriteOncePod too, but a pod can name its node.
Result<void> VolumeManager::reserve_claim(const api::Object& pod, const api::Object& claim) {
  const auto modes = api::corev1::PersistentVolumeClaim(claim.root()).spec().access_modes();
  if (std::ranges::count(modes.json().items(), Value("ReadWriteOncePod")) == 0) return {};
  if (exclusive_.try_emplace(claim.uid(), pod.uid()).first->second == pod.uid()) return {};
  return Error{Code::conflict,
               "volume uses the ReadWriteOncePod access mode and is already in use by another pod"};
}

Task<Result<DiskUsage>> VolumeManager::measure(std::string uid, std::string path) {
  if (drivers_ != nullptr) {
    const std::optional<DiskUsage> reported = co_await drivers_->usage(uid, path);
    if (reported) co_return *reported;
  }
  auto read = [path]() -> Result<DiskUsage> { return read_disk_usage(path); };
  auto reading = calls_.run("measure " + path, kMeasureLimit, std::move(read));
  co_return co_await std::move(reading);
}

Task<void> VolumeManager::measure_into(std::string uid, std::string path, DiskUsage* out) {
  auto measuring = with_timeout(*env_.clock, kMeasureLimit, path, measure(uid, path));
  const Result<DiskUsage> disk = co_await std::move(measuring);
  if (disk) *out = *disk;
}

Task<VolumeManager::UsageByPod> VolumeManager::usage(std::vector<ObjectPtr> pods) {
  UsageByPod out;
  TaskGroup measuring(co_await asio::this_coro::executor);
  for (const ObjectPtr& pod : pods) {
    const auto volumes = api::corev1::Pod(pod->root()).spec().volumes();
    std::vector<ClaimUsage>& claims = out[pod->uid()];
    claims.reserve(volumes.size());  // the tasks point into it
    for (const api::corev1::Volume volume : volumes) {
      const std::string claim = claim_name(*pod, volume.json());
      const std::string path = claim.empty() ? "" : path_of(pod->root(), volume.json());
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

Task<Result<std::string>> VolumeManager::open_local(ObjectPtr pod, ObjectPtr volume) {
  const auto spec = api::corev1::PersistentVolume(volume->root()).spec();
  const std::string spare = volume_directory(root_, pod->uid(), "local") + volume->name();
  auto find = [path = spec.local().path()] { return find_disk(path); };
  auto finding = isolated("find disk " + spec.local().path(), std::move(find));
  SKIFF_CO_TRY(const std::string disk, co_await std::move(finding));
  if (!disk.empty()) {
    // Pods that use one disk share this call, so it is formatted once.
    std::string type = spec.local().fs_type();
    if (type.empty()) type = "ext4";
    auto format = [disk, spare, type] {
      return is_mounted(spare) ? Result<void>() : format_if_empty(disk, type);
    };
    auto formatting = isolated("format " + disk, std::move(format));
    SKIFF_CO_CHECK(co_await std::move(formatting));
  }
  auto mount = [pod, volume, disk, spare] {
    return mount_local(pod->root(), (*volume)["spec"], disk, spare);
  };
  auto mounting = isolated(pod->uid() + " local " + volume->name(), std::move(mount));
  co_return co_await std::move(mounting);
}

Task<Result<void>> VolumeManager::set_up_claim(ObjectPtr pod, std::string volume_name,
                                               std::string claim) {
  SKIFF_CO_TRY(const ObjectPtr bound,
               co_await client_.get(kPersistentVolumeClaims.at(pod->ns(), claim)));
  // A pod that runs keeps its claim, and needs its other volumes refreshed.
  if (bound->deleting() && (*pod)["status"]["phase"].as_string() != "Running") {
    co_return invalid("can't start pod because PVC " + pod->ns() + "/" + claim +
                      " is being deleted");
  }
  const std::string& name = (*bound)["spec"]["volumeName"].as_string();
  if (name.empty() || (*bound)["status"]["phase"].as_string() != "Bound") {
    co_return invalid("PVC " + pod->ns() + "/" + claim + " is not bound");
  }
  SKIFF_CO_TRY(const ObjectPtr volume, co_await client_.get(kPersistentVolumes.at("", name)));
  const Value& spec = (*volume)["spec"];
  if (spec["claimRef"]["uid"].as_string() != bound->uid()) {
    co_return invalid("volume " + name + " is bound to another PVC");
  }
  SKIFF_CO_CHECK(reserve_claim(*pod, *bound));
  if (spec["csi"].is_object()) {
    if (drivers_ == nullptr) co_return invalid("CSI is not available on this node");
    SKIFF_CO_TRY(std::string where,
                 co_await drivers_->publish_claim(pod, volume_name, bound, volume));
    claims_[pod->uid()][volume_name].path = std::move(where);
    co_return Result<void>();
  }
  if (spec["nfs"].is_object()) {
    co_return co_await set_up_nfs(pod, volume_name, spec["nfs"], spec["mountOptions"]);
  }
  const bool local = spec["local"].is_object();
  if (!local && !spec["hostPath"].is_object()) co_return not_ours(type_of_source(spec));
  const std::string path = spec[local ? "local" : "hostPath"]["path"].as_string();
  const std::string& kind = spec["hostPath"]["type"].as_string();
  const bool block = spec["volumeMode"].as_string() == "Block";
  const bool provisioned =
      volume->annotations()[kProvisionedBy].as_string() == api::local_path::kProvisioner;
  const bool unused = provisioned && is_unused_volume(*volume);
  const bool creates = kind == "DirectoryOrCreate" || (!local && kind.empty());
  const bool make = !block && (unused || creates);
  auto work = [=, storage = storage_]() -> Result<Requirement> {
    if (provisioned && path == storage + "/" + volume->name())
      SKIFF_CHECK(restore_volume(storage, *volume));
    SKIFF_CHECK(prepare(path, make));
    if (local && is_mounted(path)) return Requirement::is_mount_point;
    return creates ? Requirement::none : Requirement::exists;
  };
  auto preparing = isolated("prepare " + volume->uid(), std::move(work));
  SKIFF_CO_TRY(const Requirement requirement, co_await std::move(preparing));
  if (unused) {
    const Result<void> marked = co_await mark_as_used(&client_, volume);
    // The volume of a running pod can appear unused in the cache of an agent that is offline.
    const bool runs = api::corev1::Pod(pod->root()).status().phase() == "Running";
    if (!marked && !runs) co_return marked;
  }
  std::string where = path;
  if (local && !block) {  // a directory of the host's keeps its owner, as upstream has it
    SKIFF_CO_TRY(where, co_await open_local(pod, volume));
  }
  ClaimPath& known = claims_[pod->uid()][volume_name];
  // A refresh must not accept the empty directory that an unmounted disk leaves.
  if (known.requirement != Requirement::is_mount_point) known.requirement = requirement;
  known.path = std::move(where);
  co_return Result<void>();
}

}  // namespace skiff::kubelet
