// The entry points of the feature's commands.
#pragma once

#include <string>
#include <vector>

namespace skiff::backup {

// `skiff snapshot save|restore|ls`.
int snapshot_main(std::vector<std::string> args);
// `skiff fork`.
int fork_main(std::vector<std::string> args);

}  // namespace skiff::backup
