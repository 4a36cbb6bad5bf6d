#include "skiff/node/kubelet/checkpoints.hpp"

#include "pod/terminal_state.hpp"
#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/stored_formats.hpp"

namespace skiff::kubelet {

std::string checkpoint_text(std::string json) {
  return files::with_checksum(formats::kCheckpoint.with_version(std::move(json)));
}

std::vector<CheckpointFile> checkpoint_files(const std::string& root_dir) {
  std::vector<CheckpointFile> out = {{"dra_manager_state"},
                                     {"device-plugins/kubelet_internal_checkpoint"},
                                     {"device-plugins/resources"}};
  for (const std::string& uid : pods_with_terminal_state(root_dir)) {
    if (!uid.ends_with(".new")) out.push_back({"terminated/" + uid, false});
  }
  for (const std::string& uid : files::list_or_empty(root_dir + "/pods")) {
    out.push_back({"pods/" + uid + "/container-statuses.json", false});
    const std::string volumes = "pods/" + uid + "/volumes/kubernetes.io~csi/";
    for (const std::string& name : files::list_or_empty(root_dir + "/" + volumes))
      out.push_back({volumes + name + "/vol_data.json"});
  }
  return out;
}

}  // namespace skiff::kubelet
