// The host firewall check of `skiff check` and `skiff install`. Blocking.
#pragma once

#include <string>

#include "skiff/lib/linux/check.hpp"
#include "skiff/lib/linux/firewall.hpp"

namespace skiff::agent {

// Records a node's settings for check_firewall(). Logs errors.
void save_pod_traffic(const std::string& data_dir, const firewall::PodTraffic& traffic);

// Uses the default settings if no node has run in `data_dir`.
sys::Finding check_firewall(const std::string& data_dir);

}  // namespace skiff::agent
