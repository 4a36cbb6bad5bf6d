#include "volumes/storage_disks.hpp"

#include <sys/stat.h>

#include <filesystem>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::kubelet {
namespace {

// The top directory of the file system that holds `path`, or would hold it.
std::string top_of_file_system(const std::string& path) {
  std::error_code ec;
  std::filesystem::path top = std::filesystem::weakly_canonical(path, ec);
  struct stat own {
  }, above{};
  while (top.has_relative_path() && ::stat(top.c_str(), &own) != 0) top = top.parent_path();
  while (top.has_relative_path() && ::stat(top.parent_path().c_str(), &above) == 0 &&
         above.st_dev == own.st_dev)
    top = top.parent_path();
  return top;
}

}  // namespace

Result<void> require_storage_disk(const std::string& root, const std::string& storage) {
  const std::string directory = root + "/storage-disks";
  const std::string record = fmt::format("{}/{:.16}", directory, pki::sha256_hex(storage));
  const std::string recorded = files::read_or_empty(record);
  const std::string top = top_of_file_system(storage);
  if (top == recorded) return {};
  if (!recorded.empty() && !top.starts_with(recorded + "/")) {
    return Error{Code::not_found,
                 fmt::format("the disk of {} is not mounted at {}; mount it, or remove {} to "
                             "create volumes without it",
                             storage, recorded, record)};
  }
  if (top == "/" || top == top_of_file_system(root)) return {};
  Result<void> written = files::make_private_directory(directory);
  if (written) written = files::write_private(record, top);
  if (!written)
    log::warn("kubelet", "failed to record the disk of volumes", {{"error", written.error()}});
  return {};
}

}  // namespace skiff::kubelet
