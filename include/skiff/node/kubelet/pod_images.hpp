// The images that a node's pods keep for their next start.
#pragma once

#include <set>
#include <string>

namespace skiff::kubelet {

// The IDs or digests ("NAME@DIGEST") of the images that the containers and image volumes of
// unfinished pods have had last. The runtime forgets them at a reboot. `root_dir` is that of a
// kubelet, which need not run. Blocks.
std::set<std::string> images_of_pods(const std::string& root_dir);

}  // namespace skiff::kubelet
