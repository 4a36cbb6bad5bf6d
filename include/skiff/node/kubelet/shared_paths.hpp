// For a node that runs inside another machine, and has only some of that machine's paths.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/record.hpp"

namespace skiff::kubelet {

// The field of a KubeletConfiguration that has the SharedPaths.
inline constexpr const char* kSharedPathsField = "skiff.io/sharedPaths";

// A path of the node that stands for one of the outer machine, which the node does not have.
struct WithheldPath {
  std::string path;
  // Ends the error. "{path}" is the volume's path, and "{rest}" its part below `path`, from "/" on.
  std::string remedy;

  void json_fields(api::JsonFields& f) {
    f("path", path);
    f("remedy", remedy);
  }
};

// All paths are absolute, as the node sees them. An ordinary node has none.
struct SharedPaths {
  // Mount points of the outer machine's files. A pod's readOnly mount also covers those below it.
  std::vector<std::string> writable, read_only;
  // Volumes at or below these fail, unless they are within one of the mount points.
  std::vector<WithheldPath> withheld;

  void json_fields(api::JsonFields& f) {
    f("writable", writable);
    f("readOnly", read_only);
    f("withheld", withheld);
  }
};

}  // namespace skiff::kubelet
