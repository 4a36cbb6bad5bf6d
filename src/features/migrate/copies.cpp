#include "copies.hpp"

#include <fcntl.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <sys/statvfs.h>

#include <filesystem>
#include <set>

#include "add_ons.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/linux/tree_copy.hpp"

namespace skiff::migrate {
namespace {

namespace fs = std::filesystem;

struct CopiedTree {
  std::string from;  // absolute, without symbolic links
  std::string name;  // in the data directory
  sys::TreeFilter filter;
};

// Leaves out the directories that k3s does not have.
Result<std::vector<CopiedTree>> copied_trees(const K3sDirectory& k3s, const Plan& plan) {
  std::vector<CopiedTree> out;
  const auto add = [&](const std::string& from, const char* name, auto wanted) -> Result<void> {
    if (!k3s.has(from)) return {};
    std::error_code ec;
    const std::string real = fs::canonical(k3s.path() + "/" + from, ec).string();
    if (ec) return errno_error(ec.value(), "failed to resolve " + k3s.path() + "/" + from);
    out.push_back({real, name, [wanted](const sys::TreeEntry& entry) -> Result<sys::Transfer> {
                     return wanted(entry.path) ? sys::Transfer::copy : sys::Transfer::skip;
                   }});
    return {};
  };
  std::set<std::string> volumes;
  for (const auto& [volume, entry] : plan.volumes) volumes.insert(entry);
  SKIFF_CHECK(add("storage", "storage", [volumes](const std::string& path) {
    return volumes.contains(path.substr(0, path.find('/')));
  }));
  // Hidden files are k3s' own.
  SKIFF_CHECK(add("agent/images", "preload",
                  [](const std::string& path) { return !path.starts_with('.'); }));
  SKIFF_CHECK(add("agent/pod-manifests", "static-pods", [](const std::string&) { return true; }));
  if (!plan.has_cluster()) return out;
  SKIFF_CHECK(add("server/manifests", "manifests",
                  [](const std::string& path) { return !is_packaged_file(path); }));
  SKIFF_CHECK(add("server/static", "static", [](const std::string& path) {
    return !is_packaged_file(fs::path(path).filename().string());
  }));
  return out;
}

// Whether a copy of `file` in `directory` would be a reflink, which takes no space. The trial copy
// has no name.
bool can_reflink(int file, const std::string& directory) {
  const UniqueFd copy(::open(directory.c_str(), O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600));
  return copy && ::ioctl(copy.get(), FICLONE, file) == 0;
}

Result<std::uint64_t> size_of_copy(const CopiedTree& tree, const std::string& directory) {
  std::uint64_t bytes = 0;
  std::optional<bool> reflinked;
  const auto count = [&](const sys::TreeEntry& entry, int fd) -> Result<void> {
    struct stat status {};
    if (fd < 0 || ::fstat(fd, &status) != 0) return {};
    if (entry.size > 0 && !reflinked) reflinked = can_reflink(fd, directory);
    if (entry.size == 0 || !*reflinked) bytes += static_cast<std::uint64_t>(status.st_blocks) * 512;
    return {};
  };
  SKIFF_CHECK(annotate(sys::walk_tree(tree.from, tree.filter, count), tree.from));
  return bytes;
}

// Each object is written to the write-ahead log, and then to the database.
std::uint64_t size_of_database(const Plan& plan) {
  std::uint64_t bytes = 0;
  for (const Object& object : plan.objects) bytes += 2 * api::to_json(object.document).size();
  return bytes;
}

}  // namespace

std::string format_mebibytes(std::uint64_t bytes) {
  return fmt::format("{} MiB", (bytes + (1U << 20U) - 1) >> 20U);
}

Result<std::uint64_t> check_space(const K3sDirectory& k3s, const Plan& plan,
                                  const std::string& data_dir) {
  fs::path directory = data_dir;
  struct statvfs disk {};
  while (::statvfs(directory.c_str(), &disk) != 0) {
    const int error = errno;
    if (error != ENOENT || !directory.has_relative_path()) {
      return errno_error(error, "failed to find the free space of " + data_dir);
    }
    directory = directory.parent_path();
  }
  std::uint64_t needed = size_of_database(plan);
  SKIFF_TRY(const std::vector<CopiedTree> trees, copied_trees(k3s, plan));
  for (const CopiedTree& tree : trees) {
    SKIFF_TRY(const std::uint64_t bytes, size_of_copy(tree, directory));
    needed += bytes;
  }
  const std::uint64_t available = disk.f_bavail * disk.f_frsize;
  if (disk.f_blocks == 0 || needed <= available) return needed;  // some report no totals
  return Error{Code::unavailable, "the import needs " + format_mebibytes(needed) + " in " +
                                      data_dir + ", which has " + format_mebibytes(available) +
                                      " free; make room, or set --data-dir on another disk"};
}

Result<void> copy_files(const K3sDirectory& k3s, const Plan& plan, const std::string& stage) {
  SKIFF_TRY(const std::vector<CopiedTree> trees, copied_trees(k3s, plan));
  for (const CopiedTree& tree : trees) {
    SKIFF_CHECK(sys::copy_tree(tree.from, stage + "/" + tree.name, tree.filter));
  }
  const std::string storage = stage + "/storage/";
  for (const auto& [volume, entry] : plan.volumes) {
    SKIFF_CHECK(files::rename_durably(storage + entry, storage + volume));
  }
  return {};
}

}  // namespace skiff::migrate
