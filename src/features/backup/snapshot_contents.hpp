// contents.json: which volumes and images a snapshot has, and which volumes it lacks.
#pragma once

#include "skiff/api/record.hpp"

namespace skiff::backup {

struct VolumeEntry {
  std::string name;     // of the PersistentVolume
  std::string claim;    // "NAMESPACE/NAME", or ""
  std::string problem;  // why it is left out, or may be inconsistent

  void json_fields(api::JsonFields& f) {
    f.required("name", name);
    f.omit_empty("claim", claim);
    f.omit_empty("problem", problem);
  }
};

struct SnapshotContents {
  std::string node;
  std::vector<VolumeEntry> volumes, omitted;
  std::vector<std::string> images;
  std::int64_t longest_pause_ms = 0;

  void json_fields(api::JsonFields& f) {
    f.required("node", node);
    f("volumes", volumes);
    f("omitted", omitted);
    f("images", images);
    f("longestPauseMs", longest_pause_ms);
  }

  // "2 of 3 volumes and 1 imported image of node pi"
  std::string summary() const;
  // A line for each volume that is left out or may be inconsistent.
  std::vector<std::string> problems() const;
  // Prints both, the problems as warnings.
  void print() const;
};

}  // namespace skiff::backup
