// State shared by all pod workers of a node.
#pragma once

#include <map>
#include <set>
#include <string>

#include "common/object_cache.hpp"
#include "devices/device_plugins.hpp"
#include "devices/resource_claims.hpp"
#include "images/image_puller.hpp"
#include "pod/allocation_manager.hpp"
#include "pod/status_writer.hpp"
#include "skiff/api/client/reconcile.hpp"
#include "skiff/api/client/typed_informer.hpp"
#include "skiff/lib/base/shares.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/node/kubelet/kubelet.hpp"
#include "volumes/volumes.hpp"

namespace skiff::kubelet {

// The Node's current pressure conditions: MemoryPressure, DiskPressure, PIDPressure.
using PressureSet = std::set<std::string>;

class PodWorker;
using PodWorkers = std::vector<std::shared_ptr<PodWorker>>;

struct Context {
  Env env;
  client::Client& client;
  runtime::Runtime& runtime;
  network::PodNetwork* network;
  const Options& options;
  ObjectCache& objects;
  VolumeManager& volumes;
  ImagePuller& puller;
  StatusWriter& statuses;
  client::EventRecorder& events;
  http::Client& probes;  // does not verify certificates, keeps no connections
  client::TypedInformer<corev1::Service> services;
  const std::map<std::string, std::string>& allocatable;
  AllocationManager& allocations;
  const PressureSet& pressures;
  DeviceManager& devices;
  DraManager& claims;
  std::function<PodWorkers()> workers = [] { return PodWorkers(); };
  bool rejects_for_shutdown = false;
  // The memory for containers with large environments while they are being started, by namespace.
  std::unique_ptr<Shares> start_memory =
      std::make_unique<Shares>(0, Shares::WhenLargest::refuse, "container_start_bytes");

  // Without the Services, which volumes do not need.
  EnvironmentSources sources(const std::string& pod_ip, const std::string& second_pod_ip) const {
    EnvironmentSources out;
    out.pod_ip = pod_ip;
    out.second_pod_ip = second_pod_ip;
    out.host_ip = options.node_ip;
    out.second_host_ip = options.second_node_ip;
    out.node_allocatable = allocatable;
    out.read_file = [&files = volumes](PodPtr pod, std::string volume, std::string path) {
      return files.read_file(std::move(pod), std::move(volume), std::move(path));
    };
    return out;
  }
};

}  // namespace skiff::kubelet
