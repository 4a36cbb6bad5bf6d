// Lets the disk write while files are copied, so that little is left for Staging::install().
#pragma once

#include <functional>
#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::localcluster {

// Runs `work` while another process flushes the file system of `directory` again and again. So
// `work` does not wait for the disk, and may fork. The caller must be single-threaded. Blocks.
Result<void> while_flushing(const std::string& directory,
                            const std::function<Result<void>()>& work);

}  // namespace skiff::localcluster
