// The client for a CSI driver's node service: the calls of csi.v1.Node that a kubelet makes.
//
// Source: container-storage-interface/spec v1.11, csi.proto and "RPC".
#pragma once

#include <set>
#include <string>

#include "common/node_usage.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/grpc/message.hpp"

namespace skiff::kubelet {

using grpc::Strings;

// NodeServiceCapability.RPC.Type
enum class CsiCapability : std::uint8_t {
  stage = 1,
  stats = 2,
  expand = 3,
  single_node_multi_writer = 5,
  mount_group = 6,
};

// How a volume is to be used: VolumeCapability.
struct CsiVolumeCapability {
  bool block = false;
  std::string fs_type;
  std::vector<std::string> mount_options;
  std::string mount_group;  // only for drivers with CsiCapability::mount_group
  std::string access_mode;  // "ReadWriteOnce"
};

struct CsiVolume {
  std::string handle;
  CsiVolumeCapability capability;
  Strings publish_context;  // from the VolumeAttachment
  Strings volume_context;
};

struct CsiNodeInfo {
  std::string node_id;
  std::int64_t max_volumes = 0;  // 0: no limit reported
  Strings topology;
};

// Returns true if the driver has rejected a call, so that the operation is not in progress.
bool is_final_csi_error(const Error& error);

class CsiDriver {
 public:
  CsiDriver(Env env, std::string name, std::string socket)
      : env_(env), name_(std::move(name)), socket_(std::move(socket)) {}

  bool has_capability(CsiCapability capability) const { return capabilities_.contains(capability); }

  // Queries the driver's capabilities and node information. Call first.
  Task<Result<CsiNodeInfo>> initialize();
  Task<Result<CsiNodeInfo>> node_info();
  // Requires CsiCapability::stats.
  Task<Result<DiskUsage>> volume_stats(std::string handle, std::string staging, std::string target);

  Task<Result<void>> stage(CsiVolume volume, std::string staging, Strings secrets);
  Task<Result<void>> unstage(std::string handle, std::string staging);
  // `staging` "": the driver does not stage.
  Task<Result<void>> publish(CsiVolume volume, std::string staging, std::string target,
                             bool read_only, Strings secrets);
  Task<Result<void>> unpublish(std::string handle, std::string target);
  Task<Result<void>> expand(CsiVolume volume, std::string staging, std::string target,
                            std::int64_t bytes, Strings secrets);

 private:
  Task<Result<std::string>> call(const char* method, std::string request);
  // For the calls whose response is empty.
  Task<Result<void>> run(const char* method, std::string request);

  Env env_;
  std::string name_;
  std::string socket_;
  std::set<CsiCapability> capabilities_;
};

}  // namespace skiff::kubelet
