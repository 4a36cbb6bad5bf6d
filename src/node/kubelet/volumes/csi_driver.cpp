#include "volumes/csi_driver.hpp"

#include "skiff/lib/grpc/grpc.hpp"
#include "skiff/lib/grpc/status.hpp"

namespace skiff::kubelet {

// The messages of csi.v1.Node that a kubelet uses (container-storage-interface/spec v1.11,
// csi.proto).
namespace csiv1 {

using grpc::Fields;

enum AccessMode : std::uint8_t {
  kSingleNodeWriter = 1,
  kMultiNodeReaderOnly = 3,
  kMultiNodeMultiWriter = 5,
  kSingleNodeSingleWriter = 6,
  kSingleNodeMultiWriter = 7,
};

struct VolumeCapability : CsiVolumeCapability {
  AccessMode mode = kSingleNodeWriter;
  void proto_fields(Fields& f) {
    if (block) {
      f.message(1);
    } else {
      f.message(2)(1, fs_type)(2, mount_options)(3, mount_group);
    }
    f.message(3)(1, mode);
  }
};

struct NodeCapability {
  CsiCapability type{};
  void proto_fields(Fields& f) { f.message(1)(1, type); }
};

struct NodeInfo : CsiNodeInfo {
  void proto_fields(Fields& f) { f(1, node_id)(2, max_volumes).message(3)(1, topology); }
};

// Unstages, unpublishes or measures the volume at `path`. Only the last has `staging`.
struct PathRequest {
  std::string handle, path, staging;
  void proto_fields(Fields& f) { f(1, handle)(2, path)(3, staging); }
};

struct VolumeUsage {
  enum Unit : std::uint8_t { unknown, bytes, inodes };
  std::uint64_t available = 0, total = 0, used = 0;
  Unit unit = unknown;
  void proto_fields(Fields& f) { f(1, available)(2, total)(3, used)(4, unit); }
};

struct StageRequest : CsiVolume {
  VolumeCapability access;
  Strings secrets;
  std::string staging;
  void proto_fields(Fields& f) {
    f(1, handle)(2, publish_context)(3, staging)(4, access)(5, secrets)(6, volume_context);
  }
};

struct PublishRequest : CsiVolume {
  VolumeCapability access;
  Strings secrets;
  std::string staging, target;
  bool read_only = false;
  void proto_fields(Fields& f) {
    f(1, handle)(2, publish_context)(3, staging)(4, target)(5, access)(6, read_only);
    f(7, secrets)(8, volume_context);
  }
};

struct ExpandRequest : CsiVolume {
  VolumeCapability access;
  Strings secrets;
  std::string staging, target;
  grpc::Int64Value required_bytes;
  void proto_fields(Fields& f) {
    f(1, handle)(2, target)(3, required_bytes)(4, staging)(5, access)(6, secrets);
  }
};

}  // namespace csiv1

namespace {

constexpr Duration kCsiTimeout = 2min;  // as upstream

csiv1::VolumeCapability volume_capability(const CsiDriver& driver, const CsiVolume& volume) {
  using enum csiv1::AccessMode;
  const CsiVolumeCapability& c = volume.capability;
  if (c.access_mode == "ReadWriteMany") return {c, kMultiNodeMultiWriter};
  if (c.access_mode == "ReadOnlyMany") return {c, kMultiNodeReaderOnly};
  if (!driver.has_capability(CsiCapability::single_node_multi_writer))
    return {c, kSingleNodeWriter};
  return {c,
          c.access_mode == "ReadWriteOncePod" ? kSingleNodeSingleWriter : kSingleNodeMultiWriter};
}

}  // namespace

bool is_final_csi_error(const Error& error) {
  using namespace grpc::status;
  constexpr ErrorReason kFinal[] = {kUnknown,       kInvalidArgument,  kNotFound,
                                    kAlreadyExists, kPermissionDenied, kFailedPrecondition,
                                    kOutOfRange,    kUnimplemented,    kInternal,
                                    kDataLoss,      kUnauthenticated};
  return std::ranges::count(kFinal, error.reason) > 0;
}

Task<Result<std::string>> CsiDriver::call(const char* method, std::string request) {
  return grpc::call(env_, socket_, fmt::format("/csi.v1.Node/{}", method), std::move(request),
                    kCsiTimeout);
}

Task<Result<void>> CsiDriver::run(const char* method, std::string request) {
  const auto done = co_await call(method, std::move(request));
  co_return done ? Result<void>() : done.error();
}

Task<Result<CsiNodeInfo>> CsiDriver::initialize() {
  SKIFF_CO_TRY(const auto all, grpc::decode_response<grpc::ListOf<csiv1::NodeCapability>>(
                                   co_await call("NodeGetCapabilities", "")));
  for (const auto& capability : all.value) capabilities_.insert(capability.type);
  co_return co_await node_info();
}

Task<Result<DiskUsage>> CsiDriver::volume_stats(std::string handle, std::string staging,
                                                std::string target) {
  constexpr Duration kStatsTimeout = 3s;  // a scrape is waiting
  std::string request = grpc::encode(csiv1::PathRequest{handle, target, staging});
  SKIFF_CO_TRY(const std::string response,
               co_await grpc::call(env_, socket_, "/csi.v1.Node/NodeGetVolumeStats",
                                   std::move(request), kStatsTimeout));
  SKIFF_CO_TRY(const auto all, grpc::decode<grpc::ListOf<csiv1::VolumeUsage>>(response));
  DiskUsage out;
  for (const csiv1::VolumeUsage& usage : all.value) {
    if (usage.unit == csiv1::VolumeUsage::bytes) {
      out.available = usage.available;
      out.capacity = usage.total;
      out.used = usage.used;
    } else if (usage.unit == csiv1::VolumeUsage::inodes) {
      out.inodes_free = usage.available;
      out.inodes = usage.total;
    }
  }
  co_return out;
}

Task<Result<CsiNodeInfo>> CsiDriver::node_info() {
  SKIFF_CO_TRY(CsiNodeInfo out,
               grpc::decode_response<csiv1::NodeInfo>(co_await call("NodeGetInfo", "")));
  if (out.node_id.empty()) {
    co_return invalid("driver " + name_ + " returned no node ID");
  }
  co_return out;
}

Task<Result<void>> CsiDriver::stage(CsiVolume v, std::string staging, Strings secrets) {
  const csiv1::StageRequest request{v, volume_capability(*this, v), secrets, staging};
  return run("NodeStageVolume", grpc::encode(request));
}

Task<Result<void>> CsiDriver::unstage(std::string handle, std::string staging) {
  return run("NodeUnstageVolume", grpc::encode(csiv1::PathRequest{handle, staging}));
}

Task<Result<void>> CsiDriver::publish(CsiVolume v, std::string staging, std::string target,
                                      bool read_only, Strings secrets) {
  const csiv1::PublishRequest request{
      v, volume_capability(*this, v), secrets, staging, target, read_only};
  return run("NodePublishVolume", grpc::encode(request));
}

Task<Result<void>> CsiDriver::unpublish(std::string handle, std::string target) {
  return run("NodeUnpublishVolume", grpc::encode(csiv1::PathRequest{handle, target}));
}

Task<Result<void>> CsiDriver::expand(CsiVolume v, std::string staging, std::string target,
                                     std::int64_t bytes, Strings secrets) {
  const csiv1::ExpandRequest request{v,      volume_capability(*this, v), secrets, staging, target,
                                     {bytes}};
  return run("NodeExpandVolume", grpc::encode(request));
}

}  // namespace skiff::kubelet
