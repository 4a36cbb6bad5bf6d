// Reads images from Docker and Podman, through their command-line programs. All functions block,
// and are thread-safe.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::commands {

struct ContainerEngine {
  std::string name;                           // "docker" or "podman"
  std::vector<std::string> launcher = {};     // a command that runs its arguments
  std::vector<std::string> environment = {};  // as in sys::Program
};

// What `ENGINE image inspect` reports. It is an empty object if the engine says that it lacks the
// image, and null if the engine is missing or fails. Fails with timeout.
Result<api::Value> inspect_image(const ContainerEngine& engine, const std::string& image);

// Of a result of inspect_image(); the epoch if it does not say.
WallTime creation_time(const api::Value& details);

// Overwrites the existing file at `path` with the image's archive. The file must belong to the user
// that the engine runs as.
Result<void> save_image(const ContainerEngine& engine, const std::string& image,
                        const std::string& path);

}  // namespace skiff::commands
