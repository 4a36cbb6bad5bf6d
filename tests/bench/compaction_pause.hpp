// Measures how long compaction delays a concurrent writer, and why.
#pragma once

#include <string>

namespace skiff::bench {

void compaction_pause(const std::string& directory, int revisions);

}  // namespace skiff::bench
