#include "volumes/csi_driver.hpp"

#include "skiff/lib/grpc/grpc.hpp"
#include "skiff/lib/grpc/status.hpp"

namespace skiff::kubelet {
namespace {

using grpc::Fields;
using grpc::Message;

constexpr Duration kCsiTimeout = 2min;  // as upstream

// VolumeCapability.AccessMode.Mode
enum AccessMode : std::uint8_t {
  kSingleNodeWriter = 1,
  kMultiNodeReaderOnly = 3,
  kMultiNodeMultiWriter = 5,
  kSingleNodeSingleWriter = 6,
  kSingleNodeMultiWriter = 7,
};

AccessMode access_mode(const std::string& mode, bool supports_multi_writer) {
  if (mode == "ReadWriteMany") return kMultiNodeMultiWriter;
  if (mode == "ReadOnlyMany") return kMultiNodeReaderOnly;
  if (!supports_multi_writer) return kSingleNodeWriter;
  return mode == "ReadWriteOncePod" ? kSingleNodeSingleWriter : kSingleNodeMultiWriter;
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

Task<Result<std::string>> CsiDriver::call(std::string method, std::string request) {
  return grpc::call(env_, socket_, std::move(method), std::move(request), kCsiTimeout);
}

std::string CsiDriver::encode(const CsiVolumeCapability& capability) const {
  Message out;
  if (capability.block) {
    out.item(1, "");
  } else {
    Message mount;
    mount.text(1, capability.fs_type);
    for (const std::string& option : capability.mount_options) mount.item(2, option);
    mount.text(3, capability.mount_group);
    out.item(2, mount.take());
  }
  const bool multi_writer = has_capability(CsiCapability::single_node_multi_writer);
  out.item(3, Message().number(1, access_mode(capability.access_mode, multi_writer)).take());
  return out.take();
}

Task<Result<CsiNodeInfo>> CsiDriver::initialize() {
  SKIFF_CO_TRY(const std::string response, co_await call("/csi.v1.Node/NodeGetCapabilities", ""));
  SKIFF_CO_TRY(const Fields capabilities, Fields::read(response));
  capabilities_.clear();
  for (const std::string_view one : capabilities.items(1)) {
    SKIFF_CO_TRY(const Fields capability, Fields::read(one));
    const std::string text = capability.text(1);
    SKIFF_CO_TRY(const Fields rpc, Fields::read(text));
    capabilities_.insert(static_cast<CsiCapability>(rpc.number(1)));
  }
  co_return co_await node_info();
}

Task<Result<DiskUsage>> CsiDriver::volume_stats(std::string handle, std::string staging,
                                                std::string target) {
  constexpr std::uint64_t kBytes = 1, kInodes = 2;  // VolumeUsage.Unit
  constexpr Duration kStatsTimeout = 3s;            // a scrape is waiting
  std::string request = Message().text(1, handle).text(2, target).text(3, staging).take();
  SKIFF_CO_TRY(const std::string response,
               co_await grpc::call(env_, socket_, "/csi.v1.Node/NodeGetVolumeStats",
                                   std::move(request), kStatsTimeout));
  SKIFF_CO_TRY(const Fields fields, Fields::read(response));
  DiskUsage out;
  for (const std::string_view item : fields.items(1)) {
    SKIFF_CO_TRY(const Fields usage, Fields::read(item));
    if (usage.number(4) == kBytes) {
      out.available = usage.number(1);
      out.capacity = usage.number(2);
      out.used = usage.number(3);
    } else if (usage.number(4) == kInodes) {
      out.inodes_free = usage.number(1);
      out.inodes = usage.number(2);
    }
  }
  co_return out;
}

Task<Result<CsiNodeInfo>> CsiDriver::node_info() {
  SKIFF_CO_TRY(const std::string response, co_await call("/csi.v1.Node/NodeGetInfo", ""));
  SKIFF_CO_TRY(const Fields info, Fields::read(response));
  CsiNodeInfo out;
  out.node_id = info.text(1);
  out.max_volumes = static_cast<std::int64_t>(info.number(2));
  const std::string topology = info.text(3);
  SKIFF_CO_TRY(const Fields segments, Fields::read(topology));
  SKIFF_CO_TRY(out.topology, segments.map(1));
  if (out.node_id.empty()) {
    co_return Error{Code::invalid, "driver " + name_ + " returned no node ID"};
  }
  co_return out;
}

Task<Result<void>> CsiDriver::stage(CsiVolume v, std::string staging, Strings secrets) {
  Message request;
  request.text(1, v.handle).map(2, v.publish_context).text(3, staging);
  request.item(4, encode(v.capability)).map(5, secrets).map(6, v.volume_context);
  const auto done = co_await call("/csi.v1.Node/NodeStageVolume", request.take());
  co_return done ? Result<void>() : done.error();
}

Task<Result<void>> CsiDriver::unstage(std::string handle, std::string staging) {
  std::string request = Message().text(1, handle).text(2, staging).take();
  const auto done = co_await call("/csi.v1.Node/NodeUnstageVolume", std::move(request));
  co_return done ? Result<void>() : done.error();
}

Task<Result<void>> CsiDriver::publish(CsiVolume v, std::string staging, std::string target,
                                      bool read_only, Strings secrets) {
  Message request;
  request.text(1, v.handle).map(2, v.publish_context).text(3, staging).text(4, target);
  request.item(5, encode(v.capability)).number(6, read_only ? 1 : 0);
  request.map(7, secrets).map(8, v.volume_context);
  const auto done = co_await call("/csi.v1.Node/NodePublishVolume", request.take());
  co_return done ? Result<void>() : done.error();
}

Task<Result<void>> CsiDriver::unpublish(std::string handle, std::string target) {
  std::string request = Message().text(1, handle).text(2, target).take();
  const auto done = co_await call("/csi.v1.Node/NodeUnpublishVolume", std::move(request));
  co_return done ? Result<void>() : done.error();
}

Task<Result<std::int64_t>> CsiDriver::expand(CsiVolume v, std::string staging, std::string target,
                                             std::int64_t bytes, Strings secrets) {
  Message request;
  request.text(1, v.handle).text(2, target);
  request.item(3, Message().number(1, static_cast<std::uint64_t>(bytes)).take());
  request.text(4, staging).item(5, encode(v.capability)).map(6, secrets);
  SKIFF_CO_TRY(const std::string response,
               co_await call("/csi.v1.Node/NodeExpandVolume", request.take()));
  SKIFF_CO_TRY(const Fields fields, Fields::read(response));
  co_return static_cast<std::int64_t>(fields.number(1));
}

}  // namespace skiff::kubelet
