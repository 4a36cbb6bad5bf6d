// contents.json: which volumes and images a snapshot has, and which volumes it lacks.
#pragma once

#include "skiff/api/record.hpp"

namespace skiff::backup {

struct VolumeEntry {
  std::string name;     // of the PersistentVolume
  std::string claim;    // "NAMESPACE/NAME", or ""
  std::string problem;  // why it is left out, or may be inconsistent

  std::string label() const;  // "NAME (CLAIM)"
  void json_fields(api::JsonFields& f) {
    f.required("name", name);
    f.omit_empty("claim", claim);
    f.omit_empty("problem", problem);
  }
};

struct SnapshotContents {
  std::string node;
  std::vector<VolumeEntry> volumes;
  std::vector<VolumeEntry> omitted;  // those that no snapshot of this node can have
  std::vector<VolumeEntry> failed;   // those that it should have
  std::vector<std::string> images;
  std::string images_failure;
  std::int64_t longest_pause_ms = 0;

  void json_fields(api::JsonFields& f) {
    f.required("node", node);
    f("volumes", volumes);
    f("omitted", omitted);
    f.omit_empty("failed", failed);
    f("images", images);
    f.omit_empty("imagesFailure", images_failure);
    f("longestPauseMs", longest_pause_ms);
  }

  // "2 of 3 volumes and 1 imported image of node pi"
  std::string summary() const;
  // A line for each volume that is omitted or may be inconsistent.
  std::vector<std::string> notes() const;
  // A line for each part that could not be saved.
  std::vector<std::string> failures() const;
  std::vector<std::string> problems() const;  // both
  // Prints the summary, and the problems as warnings.
  void print() const;
};

}  // namespace skiff::backup
