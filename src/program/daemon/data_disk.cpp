#include "skiff/program/daemon/data_disk.hpp"

#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::daemon {
namespace {

constexpr const char* kDiskRecords = "/etc/skiff.disks";

struct DataDisk {
  std::string mount_point;
  std::string file_system;  // its type and, on a block device, its ID; "" for any

  bool operator==(const DataDisk&) const = default;
  void json_fields(api::JsonFields& f) {
    f.required("mountPoint", mount_point);
    f.required("fileSystem", file_system);
  }
};

struct DiskRecord {
  std::string data_dir, real_data_dir;  // as it was given, and without symbolic links
  DataDisk disk;
  std::string path = {};  // of this record

  bool operator==(const DiskRecord&) const = default;
  void json_fields(api::JsonFields& f) {
    f.required("dataDir", data_dir);
    f.required("realDataDir", real_data_dir);
    disk.json_fields(f);
  }
};

std::string resolved_path(const std::string& path) {
  std::error_code ec;
  const std::string real = std::filesystem::weakly_canonical(path, ec);
  return ec ? path : real;
}

bool is_within(const std::string& path, const std::string& directory) {
  return directory == "/" || path == directory || path.starts_with(directory + "/");
}

// The mount that holds `real_path`, or would hold it.
Result<sys::MountEntry> mount_holding(const std::string& real_path) {
  SKIFF_TRY(const std::string text, files::read("/proc/self/mountinfo", 64U << 20U));
  sys::MountEntry found;
  found.mount_point = "/";  // a chroot does not list it
  for (sys::MountEntry& mount : sys::parse_mountinfo(text)) {
    if (is_within(real_path, mount.mount_point) && is_within(mount.mount_point, found.mount_point))
      found = std::move(mount);
  }
  return found;
}

DataDisk disk_of(const sys::MountEntry& mount) {
  struct statvfs status {};
  // Other file systems may get a new ID at each mount.
  if (!mount.source.starts_with("/dev/") || ::statvfs(mount.mount_point.c_str(), &status) != 0)
    return {mount.mount_point, mount.type};
  return {mount.mount_point, fmt::format("{} {:x}", mount.type, status.f_fsid)};
}

// Whether the root file system can be there without `mount`, and the data is meant to last.
Result<bool> needs_disk_record(const std::string& real_data_dir, const sys::MountEntry& mount) {
  SKIFF_TRY(const sys::MountEntry root, mount_holding("/etc"));
  if (mount.mount_point == root.mount_point) return false;
  // A node of a local cluster has two directories of one file system.
  if (root.root != "/" && root.source == mount.source) return false;
  std::error_code ec;
  const std::string temporary = resolved_path(std::filesystem::temp_directory_path(ec));
  return ec || !is_within(real_data_dir, temporary) || !is_within(temporary, mount.mount_point);
}

std::vector<DiskRecord> read_disk_records() {
  std::vector<DiskRecord> out;
  for (const std::string& name : files::list_or_empty(kDiskRecords)) {
    const std::string path = fmt::format("{}/{}", kDiskRecords, name);
    Result<DiskRecord> record = api::read_record<DiskRecord>(path);
    if (!record || !name.ends_with(".json")) continue;
    record->path = path;
    out.push_back(std::move(*record));
  }
  return out;
}

std::vector<DiskRecord> disk_records_of(const std::string& data_dir) {
  const std::string real = resolved_path(data_dir);
  std::vector<DiskRecord> out = read_disk_records();
  std::erase_if(out, [&](const DiskRecord& record) {
    return record.data_dir != data_dir && record.real_data_dir != real;
  });
  return out;
}

// The data carries the name of its disk, so a copy tells whether it was made from that disk.
std::string disk_label_path(const std::string& data_dir) { return data_dir + "/disk.json"; }

bool has_disk_label(const std::string& data_dir, const DataDisk& disk) {
  const Result<DataDisk> label = api::read_record<DataDisk>(disk_label_path(data_dir));
  return label && *label == disk;
}

// Without its disk, the image store would start anew, and miss the images once it is mounted.
// Any disk will do for it, because images can be pulled again.
std::array<std::string, 2> directories_with_disks(const std::string& data_dir) {
  return {data_dir, data_dir + "/images"};
}

enum class ExpectedDisk { same, any };

// `data_dir` is one of directories_with_disks(`top`).
Result<void> update_disk_record(const std::string& data_dir, const std::string& top,
                                ExpectedDisk expected) {
  const std::string real = resolved_path(data_dir);
  SKIFF_TRY(const sys::MountEntry mount, mount_holding(real));
  SKIFF_TRY(const sys::MountEntry top_mount, mount_holding(resolved_path(top)));
  SKIFF_TRY(bool needed, needs_disk_record(real, mount));
  if (data_dir != top && mount.mount_point == top_mount.mount_point) needed = false;
  const bool is_same = expected == ExpectedDisk::same && data_dir == top;
  const DataDisk disk = is_same ? disk_of(mount) : DataDisk{mount.mount_point, ""};
  const DiskRecord wanted{data_dir, real, disk,
                          fmt::format("{}/{:.16}.json", kDiskRecords, pki::sha256_hex(data_dir))};
  // First, so that no record contradicts the label after a power failure.
  for (const DiskRecord& record : disk_records_of(data_dir)) {
    if (needed && record.disk == wanted.disk) continue;
    if (::unlink(record.path.c_str()) == 0) SKIFF_CHECK(files::sync_parent_directory(record.path));
  }
  if (!needed) {
    if (cmdutil::path_exists(disk_label_path(data_dir)))
      ::unlink(disk_label_path(data_dir).c_str());
    return {};
  }
  const std::vector<DiskRecord> records = read_disk_records();
  for (const DiskRecord& record : records) {
    // The disk is there, so that directory was deleted.
    if (record.disk == wanted.disk && !cmdutil::path_exists(record.real_data_dir))
      ::unlink(record.path.c_str());
  }
  if (std::ranges::count(records, wanted) == 0)
    SKIFF_CHECK(files::write_private(wanted.path, api::record_json(wanted) + "\n"));
  if (has_disk_label(data_dir, wanted.disk)) return {};
  return files::write_private(disk_label_path(data_dir), api::record_json(wanted.disk) + "\n");
}

Result<void> check_disk_of(const std::string& data_dir) {
  for (const DiskRecord& record : disk_records_of(data_dir)) {
    // This also triggers an automount.
    if (has_disk_label(data_dir, record.disk)) continue;
    SKIFF_TRY(const sys::MountEntry mount, mount_holding(resolved_path(data_dir)));
    if (disk_of(mount) == record.disk) continue;
    const bool is_mounted = mount.mount_point == record.disk.mount_point;
    if (is_mounted && record.disk.file_system.empty()) continue;
    // A new disk on which a backup was restored.
    const auto holds = [&](const char* name) { return cmdutil::path_exists(data_dir + name); };
    if (is_mounted && (holds("/pki") || holds("/state.db"))) continue;
    return unavailable(fmt::format(
        "failed to open {}: its disk is not mounted at {}{}; mount it, or remove {} to start "
        "without its data",
        data_dir, record.disk.mount_point, is_mounted ? ", but another file system is" : "",
        record.path));
  }
  return {};
}

void update_disk_records(const std::string& data_dir, ExpectedDisk expected) {
  if (::access("/etc", W_OK) != 0) return;
  for (const std::string& directory : directories_with_disks(data_dir)) {
    const Result<void> done = update_disk_record(directory, data_dir, expected);
    if (done) continue;
    log::warn("process", "failed to record the disk of the data directory",
              {{"error", done.error()}});
  }
}

}  // namespace

Result<void> check_data_disk(const std::string& data_dir) {
  for (const std::string& directory : directories_with_disks(data_dir))
    SKIFF_CHECK(check_disk_of(directory));
  return {};
}

void record_data_disk(const std::string& data_dir) {
  update_disk_records(data_dir, ExpectedDisk::same);
}

void record_data_mount_point(const std::string& data_dir) {
  update_disk_records(data_dir, ExpectedDisk::any);
}

void forget_data_disk(const std::string& data_dir) {
  for (const std::string& directory : directories_with_disks(data_dir)) {
    for (const DiskRecord& record : disk_records_of(directory)) ::unlink(record.path.c_str());
  }
  ::rmdir(kDiskRecords);
}

}  // namespace skiff::daemon
