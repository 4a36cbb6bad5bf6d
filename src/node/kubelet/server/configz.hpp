// The kubelet's /configz endpoint: the effective settings as a KubeletConfiguration
// (kubelet.config.k8s.io/v1beta1).
#pragma once

#include "skiff/api/value.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {

// Pure: {"kubeletconfig": {...}}.
api::Value configz(const Options& options);

}  // namespace skiff::kubelet
