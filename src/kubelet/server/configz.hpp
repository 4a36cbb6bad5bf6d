// What /configz of the node's API shows: the settings this node runs with, under the names that
// upstream's KubeletConfiguration (kubelet.config.k8s.io/v1beta1) has for them.
#pragma once

#include "skiff/api/value.hpp"
#include "skiff/kubelet/kubelet.hpp"

namespace skiff::kubelet {

// Pure: {"kubeletconfig": {...}}.
api::Value shown_configuration(const Options& options);

}  // namespace skiff::kubelet
