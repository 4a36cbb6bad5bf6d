// The save that $SKIFF_FROM_SAVE names, from which create_cluster() starts.
#pragma once

#include <optional>
#include <string>

#include "skiff/api/version.hpp"

namespace skiff::localcluster {

// The Kubernetes release that the new cluster of this name would take from that save. Unset if the
// save has chosen none, or is a file. Also unset after an error, which create_cluster() reports.
// Blocks.
std::optional<api::Release> release_of_default_save(const std::string& cluster);

}  // namespace skiff::localcluster
