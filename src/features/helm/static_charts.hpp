// Charts at https://%{KUBERNETES_API}%/static/, which k3s serves without authentication. Here the
// Job gets the file as its chartContent.
#pragma once

#include <string>

#include "skiff/features/helm/views/helm.hpp"

namespace skiff::helm {

bool is_static_chart(api::helmv1::HelmChart chart);
// Returns the archive in base64. `url` is spec.chart of a static chart. Blocks.
Result<std::string> read_static_chart(const std::string& url, const std::string& static_dir);

}  // namespace skiff::helm
