#include "volumes/csi_checkpoint.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/node/kubelet/checkpoints.hpp"
#include "volumes/layout.hpp"

namespace skiff::kubelet {

static void json_fields(api::JsonFields& f, CsiCheckpoint& r) {
  constexpr std::string_view kModes[] = {"Filesystem", "Block"};
  constexpr std::string_view kLifecycles[] = {"Persistent", "Ephemeral"};
  f("driverName", r.driver);
  f("volumeHandle", r.handle);
  f("specVolID", r.name);
  f("attachmentID", r.attachment);
  f("targetPath", r.target);
  f("stagingPath", r.staging);
  f("volumeMode", api::Named{r.block, kModes});
  f("volumeLifecycleMode", api::Named{r.ephemeral, kLifecycles});
}

namespace {

namespace fs = std::filesystem;

constexpr const char* kFile = "/vol_data.json";

std::string csi_directory_of_pod(const std::string& root, const std::string& uid) {
  return root + "/pods/" + uid + "/volumes/kubernetes.io~csi";
}

std::string directory_of(const std::string& root, const CsiCheckpoint& r) {
  return csi_directory_of_pod(root, r.uid) + "/" + r.name;
}

std::optional<CsiCheckpoint> read_checkpoint(const fs::path& directory, const std::string& uid) {
  auto read = api::read_record<CsiCheckpoint>(directory.string() + kFile);
  if (!read) return std::nullopt;
  CsiCheckpoint& r = *read;
  r.uid = uid;
  r.name = directory.filename();
  if (r.driver.empty() || r.handle.empty() || (r.target.empty() && r.staging.empty()))
    return std::nullopt;
  return r;
}

// Sets the group of `name` and everything below it, and grants it read and write access, and search
// access for directories. Another pod may be swapping entries for symlinks, so each is opened once
// and changed through its descriptor. `path` is for error messages. A change that is refused, as by
// an NFS server that squashes root, does not keep the pod from starting; `refused` gets its errno.
Result<void> chown_tree(int parent, const std::string& name, const std::string& path, gid_t group,
                        int depth, int& refused) {
  constexpr int kMaxDepth = 512;  // each level holds a descriptor
  if (depth > kMaxDepth) return errno_error(ENAMETOOLONG, "chown " + path);
  const UniqueFd fd(
      ::openat(parent, name.c_str(), O_PATH | O_CLOEXEC | (depth > 0 ? O_NOFOLLOW : 0)));
  if (!fd && errno == ENOENT) return {};
  struct stat status {};
  if (!fd || ::fstat(fd.get(), &status) != 0) return errno_error(errno, "stat " + path);
  const std::string opened = fmt::format("/proc/self/fd/{}", fd.get());
  const bool directory = S_ISDIR(status.st_mode);
  std::vector<std::string> names;
  if (const int r = directory ? sys::real_system().list_directory(opened.c_str(), names) : 0;
      r < 0) {
    return errno_error(-r, "read " + path);
  }
  // The entries come first, because the top directory marks completion.
  for (const std::string& child : names) {
    SKIFF_CHECK(chown_tree(fd.get(), child, path + "/" + child, group, depth + 1, refused));
  }
  if (::fchownat(fd.get(), "", static_cast<uid_t>(-1), group, AT_EMPTY_PATH) != 0) refused = errno;
  if (S_ISLNK(status.st_mode)) return {};
  const mode_t mode = (status.st_mode & 07777U) | (directory ? S_ISGID | 0770U : 0660U);
  if (::chmod(opened.c_str(), mode) != 0) refused = errno;
  return {};
}

}  // namespace

Result<void> write_csi_checkpoint(const std::string& root, const CsiCheckpoint& r) {
  const std::string directory = directory_of(root, r);
  SKIFF_CHECK(make_directories(directory));
  if (!r.target.empty()) SKIFF_CHECK(make_directories(fs::path(r.target).parent_path()));
  if (!r.staging.empty()) {
    // Unlike make_directories(), mkdir does not look into a volume that is staged already, and may
    // be hung.
    SKIFF_CHECK(make_directories(fs::path(r.staging).parent_path()));
    if (::mkdir(r.staging.c_str(), 0777) != 0 && errno != EEXIST) {
      return errno_error(errno, "mkdir " + r.staging);
    }
  }
  return files::write_private(directory + kFile, checkpoint_text(api::record_json(r)));
}

std::vector<CsiCheckpoint> read_csi_checkpoints(const std::string& root, const std::string& uid) {
  std::vector<CsiCheckpoint> out;
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(csi_directory_of_pod(root, uid), ec)) {
    if (auto checkpoint = read_checkpoint(entry.path(), uid)) out.push_back(std::move(*checkpoint));
  }
  return out;
}

std::vector<CsiCheckpoint> read_all_csi_checkpoints(const std::string& root) {
  std::vector<CsiCheckpoint> out;
  for (const std::string& uid : files::list_or_empty(root + "/pods")) {
    for (CsiCheckpoint& r : read_csi_checkpoints(root, uid)) out.push_back(std::move(r));
  }
  return out;
}

bool csi_volume_used_by_others(const std::string& root, const CsiCheckpoint& checkpoint) {
  const std::vector<CsiCheckpoint> all = read_all_csi_checkpoints(root);
  return std::ranges::any_of(all, [&](const CsiCheckpoint& r) {
    return r.key() == checkpoint.key() && r.uid != checkpoint.uid;
  });
}

Result<void> remove_csi_checkpoint(const std::string& root, const CsiCheckpoint& checkpoint,
                                   bool unstaged) {
  const std::string directory = directory_of(root, checkpoint);
  // Drivers may leave the mount point itself, which is empty then.
  ::rmdir(checkpoint.target.c_str());
  if (checkpoint.block) ::unlink(checkpoint.target.c_str());
  if (unstaged && !checkpoint.staging.empty()) {
    ::rmdir(checkpoint.staging.c_str());
    ::rmdir(fs::path(checkpoint.staging).parent_path().c_str());
  }
  if (checkpoint.block) ::rmdir(fs::path(checkpoint.target).parent_path().c_str());
  SKIFF_CHECK(check_nothing_mounted(directory));
  // A checkpoint without a target belongs to no pod, so nothing else removes its parent.
  return sys::remove_tree(checkpoint.target.empty() ? root + "/pods/" + checkpoint.uid : directory);
}

Result<void> apply_fs_group(const std::string& path, std::int64_t group, bool always) {
  struct stat top {};
  if (::stat(path.c_str(), &top) != 0) return errno_error(errno, "stat " + path);
  const bool matches = static_cast<std::int64_t>(top.st_gid) == group &&
                       (top.st_mode & (S_ISGID | 0770U)) == (S_ISGID | 0770U);
  if (matches && !always) return {};
  int refused = 0;
  SKIFF_CHECK(chown_tree(AT_FDCWD, path, path, static_cast<gid_t>(group), 0, refused));
  if (refused != 0)
    log::warn("kubelet", "failed to apply fsGroup to some files",
              {{"error", errno_error(refused, path)}});
  return {};
}

}  // namespace skiff::kubelet
