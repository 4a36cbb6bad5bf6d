// The Helm controller's CRDs.
#pragma once

#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::helm {

using api::Value;

// CustomResourceDefinitions of helm.cattle.io/v1: HelmChart, HelmChartConfig.
std::vector<Value> helm_definitions();

}  // namespace skiff::helm
