// Applies the patches of a configuration to the documents that kind would give kubeadm. Pure.
#pragma once

#include "config.hpp"
#include "findings.hpp"
#include "skiff/api/version.hpp"

namespace skiff::kind {

// Each document has only the fields that a patch has set or that Config has too, and no apiVersion,
// kind or metadata. Extra arguments are mappings from names to values in all versions.
struct KubeadmDocuments {
  // These are those of the first control plane node, whose files all nodes use.
  api::Value cluster, kubelet, proxy;
  // For each node, in the given order: the first one's InitConfiguration, then JoinConfigurations.
  std::vector<api::Value> nodes;
};

// The first of `config.nodes` must be a control plane node. `release` is unset if no image names
// it.
KubeadmDocuments patch_kubeadm_documents(const Config& config, std::optional<api::Release> release,
                                         Findings& findings);

}  // namespace skiff::kind
