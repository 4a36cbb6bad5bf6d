// Finds out what a file system can do for images and containers, by trying it in a temporary
// directory and in child processes. Call it as the nodes' root. Blocks for a few milliseconds.
#pragma once

#include <optional>
#include <string>
#include <vector>

namespace skiff::sys {

struct FileSystemSupport {
  std::string directory;
  std::string type;  // as in the mount table
  // Each is a cause, such as "it has no symbolic links: Operation not permitted".
  std::optional<std::string> unusable;    // no container can run
  std::optional<std::string> incomplete;  // some images fail, or lose something
  std::optional<std::string> no_overlay;  // images are copied instead of mounted

  std::string describe(const std::string& cause) const;  // with the directory and the type
};

// A directory that does not exist stands for its nearest ancestor that does.
FileSystemSupport probe_file_system(const std::string& directory);

// Probes the directory of the containers, and that of the image layers if it is on another mount.
std::vector<FileSystemSupport> probe_file_systems(const std::string& containers,
                                                  const std::string& layers);

}  // namespace skiff::sys
