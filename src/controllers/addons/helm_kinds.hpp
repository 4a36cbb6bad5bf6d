// The Helm controller's CRDs.
#pragma once

#include <vector>

#include "objects.hpp"

namespace skiff::controllers {

// CustomResourceDefinitions of helm.cattle.io/v1: HelmChart, HelmChartConfig.
std::vector<Value> helm_definitions();

}  // namespace skiff::controllers
