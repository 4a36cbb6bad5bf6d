// CIS Kubernetes Benchmark checks.
#pragma once

#include <string>
#include "skiff/lib/base/result.hpp"

namespace skiff::diagnostics {

// `skiff check security`: runs the CIS Kubernetes Benchmark checks on the server of `data_dir`.
Result<int> check_security(const std::string& data_dir, bool json);

}  // namespace skiff::diagnostics
