#include "volumes/csi_driver.hpp"

#include "skiff/lib/grpc/grpc.hpp"
#include "skiff/lib/grpc/status.hpp"
#include "volumes/csi_api.hpp"

namespace skiff::kubelet {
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
    co_return Error{Code::invalid, "driver " + name_ + " returned no node ID"};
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
