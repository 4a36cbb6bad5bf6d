#pragma once

#include <string>

namespace skiff::app {

// `skiff check security`: what of the CIS Kubernetes Benchmark holds on the server of `data_dir`.
int check_security(const std::string& data_dir);

}  // namespace skiff::app
