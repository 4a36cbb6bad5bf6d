// Translates containerd's settings for registries. Source: containerd's docs/cri/registry.md and
// docs/hosts.md.
#pragma once

#include "config.hpp"
#include "containers.hpp"
#include "translation.hpp"

namespace skiff::kind {

// Sets the registries of each node of `out`, which must have its mounts. Blocks, because it reads
// the hosts.toml files that those provide.
void translate_containerd(const Config& config, const PublishedPorts& published, Translation& out);

}  // namespace skiff::kind
