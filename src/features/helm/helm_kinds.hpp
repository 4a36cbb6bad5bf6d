#pragma once

#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::helm {

// CustomResourceDefinitions of helm.cattle.io/v1: HelmChart, HelmChartConfig.
std::vector<api::Value> helm_definitions();

}  // namespace skiff::helm
