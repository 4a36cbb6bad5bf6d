// The files in which the kubelet records what it must know after a restart.
#pragma once

#include <string>
#include <vector>

namespace skiff::kubelet {

struct CheckpointFile {
  std::string name;  // below the kubelet's root directory
  // Otherwise a power cut may leave it empty or partly zeroed.
  bool is_synced = true;
};

// Adds the version and the checksum to the compact text of a JSON object.
std::string checkpoint_text(std::string json);

// Those that may exist. Each is JSON from checkpoint_text(), or was written by an earlier release.
// The kubelet does without one that is missing. Blocks.
std::vector<CheckpointFile> checkpoint_files(const std::string& root_dir);

}  // namespace skiff::kubelet
