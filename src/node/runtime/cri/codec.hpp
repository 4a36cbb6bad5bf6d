// sandbox.json and container.json, which checkpoint the kubelet's configurations for recovery after
// a restart. Another version of skiff may have written them.
#pragma once

#include "skiff/api/record.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::runtime {

struct SandboxFile {
  std::string id;
  WallTime created_at;
  SandboxConfig config;
};

struct ContainerFile {
  ContainerStatus status;  // only the ID, creation time, configuration, user and groups
  std::vector<std::string> canonical_sources;  // as in LaunchContext
  bool overlay = true;
  std::uint64_t state_bytes = 0;
};

void json_fields(api::JsonFields& f, Resources& r);
void json_fields(api::JsonFields& f, SandboxConfig& c);
void json_fields(api::JsonFields& f, ContainerConfig& c);
void json_fields(api::JsonFields& f, SandboxFile& file);
void json_fields(api::JsonFields& f, ContainerFile& file);

}  // namespace skiff::runtime
