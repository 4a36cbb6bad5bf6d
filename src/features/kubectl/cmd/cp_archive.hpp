// The tar archives of `kubectl cp`, read and written with libarchive. All calls block.
#pragma once

#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"

struct archive;

namespace skiff::kubectl {

// Produces an archive of the file or directory `root`, stored under `name`. Symbolic links below
// `root` are stored as links; special files are skipped with a warning on stderr.
class ArchivePacker {
 public:
  ArchivePacker(std::filesystem::path root, std::string name);
  ArchivePacker(const ArchivePacker&) = delete;
  ArchivePacker& operator=(const ArchivePacker&) = delete;

  // The next bytes of the archive; empty at its end. Fails when a file cannot be read.
  Result<std::string> next();

 private:
  Result<void> write_header();
  Result<void> write_data();

  std::vector<std::pair<std::filesystem::path, std::string>> pending_;  // with their entry names
  std::filesystem::path current_;
  std::ifstream file_;
  std::int64_t remaining_ = 0;  // bytes of file_
  std::string output_;          // outlives archive_, which writes its trailer when freed
  std::unique_ptr<archive, int (*)(archive*)> archive_;
};

// Reads the output of `tar cf - SOURCE` from `fd` until end of file, and extracts `source` as
// `target`. The archive is untrusted (CVE-2019-1002101, CVE-2019-11246): only directories and
// regular files are created, without setuid, setgid or sticky bits; other entries are skipped with
// a warning on stderr. An entry outside `source`, or one that would be written through an existing
// symbolic link, is an error. Does not close `fd`.
Result<void> extract_archive(int fd, const std::string& source,
                             const std::filesystem::path& target);

}  // namespace skiff::kubectl
