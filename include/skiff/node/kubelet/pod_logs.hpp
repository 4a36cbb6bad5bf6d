// Removes the container logs that a kubelet wrote, which are outside its root directory. The
// functions block, and ignore files that they cannot remove.
#pragma once

#include <functional>
#include <string>

namespace skiff::kubelet {

// Removes the logs of each pod of the kubelet at `root_dir` whose UID `selected` accepts.
void remove_pod_logs(const std::string& root_dir,
                     const std::function<bool(const std::string& uid)>& selected);
// Removes that kubelet's rotated logs from the file system of the path `on_disk_of`.
void remove_rotated_logs(const std::string& root_dir, const std::string& on_disk_of);

}  // namespace skiff::kubelet
