// The messages of csi.v1.Node that a kubelet uses (container-storage-interface/spec v1.11,
// csi.proto).
#pragma once

#include "volumes/csi_driver.hpp"

namespace skiff::kubelet::csiv1 {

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

}  // namespace skiff::kubelet::csiv1
