// A node's record of the pods that have data on its disk. A cluster that has not reached the
// revision of one, or lacked the pod at that revision, has gone back in time. All functions block.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::kubelet {

// ROOT/pods/UID/seen.json.
struct SeenPod {
  std::string name;           // NAMESPACE/NAME
  std::int64_t revision = 0;  // at which the pod was bound to this node
};

// Does nothing if the pod has a record, or no directory in `root`, the kubelet's.
Result<void> record_seen_pod(const std::string& root, const std::string& uid, const SeenPod& pod);
// By UID. Omits the pods whose record is missing or unreadable.
std::map<std::string, SeenPod> read_seen_pods(const std::string& root);

}  // namespace skiff::kubelet
