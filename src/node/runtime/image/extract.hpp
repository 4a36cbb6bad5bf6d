// Extracts an untrusted file tree without escaping the target directory. Blocks.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <ctime>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::runtime {

struct FileMeta {
  mode_t mode = 0755;
  std::uint32_t uid = 0, gid = 0;
  timespec modified{};
  std::vector<std::pair<std::string, std::string>> xattrs;
};

// "a/b" for "./a//b/", "/a/b", "a/x/../b" and, as in containerd, "../a/b"; "" for the root
// itself. Code::invalid for a name that is too long or holds a NUL byte.
Result<std::string> clean_path(std::string_view path, std::size_t max_bytes = 4096);

// The character devices that an image may contain: null, zero, full, random, urandom and tty, which
// every container may open anyway. Programs that use chroot(2) need copies of them.
std::span<const dev_t> harmless_devices();

class Extractor {
 public:
  // Opens an existing directory.
  static Result<Extractor> open(const std::string& directory);

  int root() const noexcept { return root_.get(); }

  // Paths must come from clean_path() and must not be the root. Missing parents are created, and
  // symlinks in them are resolved within the directory. An existing entry is replaced, except that
  // directories merge.
  Result<void> add_directory(const std::string& path, const FileMeta& meta);
  // `write` receives the new file's descriptor.
  Result<void> add_file(const std::string& path, const FileMeta& meta,
                        const std::function<Result<void>(int)>& write);
  Result<void> add_symlink(const std::string& path, const std::string& target,
                           const FileMeta& meta);
  // `target` is a clean path, and `meta` applies to it too. If it was not extracted before, `path`
  // becomes a placeholder for a link to a lower layer; see kLowerLinkFlag.
  Result<void> add_hard_link(const std::string& path, const std::string& target,
                             const FileMeta& meta);
  // Links to `source`, a trusted path outside the directory.
  Result<void> link_outside(const std::string& path, const std::string& source);
  Result<void> add_fifo(const std::string& path, const FileMeta& meta);
  // Skips the device unless it is harmless and this process may create it.
  Result<void> add_device(const std::string& path, dev_t device, const FileMeta& meta);
  // Hides what lower layers have at `path`.
  Result<void> add_whiteout(const std::string& path);
  // Hides everything lower layers have in the directory.
  Result<void> make_opaque(const std::string& directory);
  // Sets the times of directories, which adding their entries would have changed.
  Result<void> finish();

 private:
  struct Entry {
    int directory;  // borrowed until the next open_parent()
    std::string name;
  };
  struct Directory {
    std::string path;  // without symlinks
    mode_t mode;
    timespec modified;
  };
  explicit Extractor(UniqueFd root) noexcept : root_(std::move(root)) {}
  Result<std::string> resolve(const std::string& path) const;
  // `path` comes from resolve().
  Result<UniqueFd> open_directory(const std::string& path, bool create) const;
  Result<UniqueFd> make_subdirectory(int parent, const std::string& name) const;
  // Opens the parent directory of `path`.
  Result<Entry> open_parent(const std::string& path);
  // The same, and removes what is at `path`.
  Result<Entry> replace(const std::string& path);
  Result<void> add_lower_link(const std::string& path, const std::string& target);

  UniqueFd root_;
  // The last result of open_parent(). The path is reset when it may lead elsewhere.
  std::optional<std::string> parent_path_;
  std::string resolved_parent_;
  UniqueFd parent_;
  std::vector<Directory> directories_;
};

}  // namespace skiff::runtime
