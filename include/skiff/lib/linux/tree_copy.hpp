// Reads and writes directory trees with all their metadata. The trees are untrusted: nothing here
// follows a symbolic link below the root. All functions block.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::sys {

struct TreeEntry {
  std::string path;  // relative to the root, such as "a/b"
  mode_t mode = 0;   // with the type
  uid_t uid = 0;
  gid_t gid = 0;
  timespec modified{};
  off_t size = 0;                // of a regular file
  dev_t device = 0;              // of a device
  std::string link_target;       // of a symbolic link
  std::string hard_link_target;  // of a hard link: the path of an earlier regular file
  std::map<std::string, std::string> xattrs;
};

enum class Transfer : std::uint8_t {
  skip,   // with everything below it
  copy,   // as a reflink if the file system has them
  share,  // as a hard link if possible; only for files that are never changed in place
};
// Decides on an entry, whose `hard_link_target` and `xattrs` are not known yet.
using TreeFilter = std::function<Result<Transfer>(const TreeEntry& entry)>;

// Creates entries in an existing directory. It never replaces one, and writes only into
// directories that it has created itself and holds open, so no path or link can lead outside.
class TreeWriter {
 public:
  static Result<TreeWriter> open(const std::string& root);

  // Entries must come in depth-first order. `fill` writes the content of a regular file.
  Result<void> add(const TreeEntry& entry, const std::function<Result<void>(int fd)>& fill);
  // Creates `path` as a hard link to `name` in `directory`. Returns false if that is impossible.
  Result<bool> add_shared(const std::string& path, int directory, const std::string& name);
  // Like add(), but moves in the regular file `name` of `directory`, which `change` may alter.
  Result<void> add_moved(const TreeEntry& entry, int directory, const std::string& name,
                         const std::function<Result<void>(int fd)>& change);
  // Sets the metadata of the directories that are still open.
  Result<void> finish();

 private:
  struct OpenDirectory {
    TreeEntry entry;
    UniqueFd fd;
  };
  // Leaves directories until the last is the parent of `path`, and returns the name in it.
  Result<std::string> enter_parent(const std::string& path);
  Result<void> leave_directory();
  Result<void> add_hard_link(const TreeEntry& entry, const std::string& name);

  std::vector<OpenDirectory> open_;  // the root first
};

// Opens the directory that holds the relative `path` below `root`. Empty if there is none.
UniqueFd open_parent_below(int root, std::string_view path);

// The metadata of an open directory.
Result<TreeEntry> describe_directory(int fd, std::string path);

// Calls `visit` depth-first and in the order of their names for the entries that `filter` does not
// skip. `fd` is open for a regular file that is no hard link, and for a directory. Sockets are
// skipped, as are entries that are removed meanwhile. A mount point is an error.
using TreeVisitor = std::function<Result<void>(const TreeEntry& entry, int fd)>;
Result<void> walk_tree(const std::string& root, const TreeFilter& filter, const TreeVisitor& visit);

// Copies the content of `from` into the directory `to`, which it creates if necessary.
Result<void> copy_tree(const std::string& from, const std::string& to, const TreeFilter& filter);

// Copies a regular file into an empty one, as a reflink if possible, and keeps its holes. Uses only
// the size of `entry`, and its path for errors.
Result<void> copy_content(int from, int to, const TreeEntry& entry);

}  // namespace skiff::sys
