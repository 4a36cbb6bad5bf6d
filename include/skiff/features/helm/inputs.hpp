// What decides whether Helm runs again for a HelmChart. For code that hands a release, with the
// finished Job of another controller, over to the built-in one.
#pragma once

#include <functional>
#include <string>

#include "skiff/api/value.hpp"

namespace skiff::helm {

// On a Job and its dependencies: the name of their HelmChart.
inline constexpr const char* kHelmChartLabel = "helmcharts.helm.cattle.io/chart";
// On a Job: the hash of the chart and the values that it installs.
inline constexpr const char* kInputHashAnnotation = "skiff.io/helm-inputs";

// Returns the Secret of this name in the HelmChart's namespace, or null.
using FindSecret = std::function<api::Value(const std::string& name)>;

// The value of kInputHashAnnotation for a HelmChart and its HelmChartConfig, which may be null.
// Blocks to read a chart that is in `static_dir`.
std::string read_input_hash(api::Value chart, const api::Value& config,
                            const FindSecret& find_secret, const std::string& static_dir);

}  // namespace skiff::helm
