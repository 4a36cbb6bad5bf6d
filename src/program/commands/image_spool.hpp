// A temporary image archive. The node that imports it is another process, and reads it by name.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::commands {

// Call one of the functions, once. Each blocks, creates the file in `directory` ("": $TMPDIR or
// /var/tmp) and returns its path.
class ImageSpool {
 public:
  ImageSpool() = default;
  ImageSpool(const ImageSpool&) = delete;
  ImageSpool& operator=(const ImageSpool&) = delete;
  ~ImageSpool();  // removes the file

  // Reads `fd` to its end.
  Result<std::string> copy(int fd, const std::string& directory);
  // Runs `docker save` or `podman save`, preferring the engine that has the newer image.
  Result<std::string> save_from_engine(const std::string& image, const std::string& directory);

 private:
  Result<void> create(std::string directory);
  std::string path_;
  UniqueFd file_;
};

}  // namespace skiff::commands
