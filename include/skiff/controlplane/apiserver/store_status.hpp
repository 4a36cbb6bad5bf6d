// The response of GET /skiff/v1/store.
#pragma once

#include "skiff/api/record.hpp"

namespace skiff::apiserver {

struct StoreStatus {
  std::int64_t revision = 0, compacted = 0, window = 0;  // as in store::Store
  std::string leader;                                    // here, elsewhere or nobody
  std::string failing;                                   // why the log cannot be written
  std::string service_cidr, node_ports, version;

  void json_fields(api::JsonFields& f) {
    f("revision", revision);
    f("compacted", compacted);
    f("window", window);
    f("leader", leader);
    f.omit_empty("failing", failing);
    f("serviceCIDR", service_cidr);
    f("nodePorts", node_ports);
    f("version", version);
  }
};

}  // namespace skiff::apiserver
