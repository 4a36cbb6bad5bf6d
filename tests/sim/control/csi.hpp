// A CSI driver for disks that can be attached to one node at a time.
#pragma once

#include <map>
#include <set>
#include <string>

#include "host.hpp"
#include "skiff/api/client/client.hpp"
#include "skiff/lib/grpc/grpc.hpp"

namespace skiff::sim {

// The storage backend's state of a disk.
struct Disk {
  std::string node;  // to which it is attached, or ""
  bool staged = false;
  std::set<std::string> targets;  // where it is published
};
using Disks = std::map<std::string, Disk>;  // by volume handle, which is the PV's name

// The node service, which the kubelet finds and calls over gRPC as it would a real one.
class CsiNodePlugin {
 public:
  CsiNodePlugin(Env env, std::string node, Disks& disks, Monitor& monitor, ServiceFaults& faults);
  void listen(const std::string& socket) { server_.listen(socket).value(); }

 private:
  std::map<std::string, grpc::Server::Method> methods();
  Task<Result<std::string>> handle(std::string method, std::string request);
  Result<void> change_disk(const std::string& method, const std::string& request);

  std::string node_;
  Disks& disks_;
  Monitor& monitor_;
  ServiceFaults& faults_;
  grpc::Server server_;
};

// The external attacher: carries out VolumeAttachments, slowly. Runs until cancelled.
Task<void> run_attacher(Env env, client::Client* client, Disks* disks, Monitor* monitor);

}  // namespace skiff::sim
