// The pod-resources API at ROOT/pod-resources/kubelet.sock, which tells monitoring agents and CNI
// plugins which container has which devices (k8s.io/kubelet/pkg/apis/podresources/v1).
#pragma once

#include "common/api_types.hpp"
#include "devices/device_plugins.hpp"
#include "devices/resource_claims.hpp"

namespace skiff::kubelet {

class PodResourcesApi {
 public:
  using ListPods = std::function<std::vector<PodPtr>()>;
  // `devices` and `claims` must outlive this object.
  PodResourcesApi(Env env, const DeviceManager& devices, const DraManager& claims, ListPods pods);

  Result<void> start(const std::string& root_dir);
  Task<void> stop() { return server_.stop(); }

 private:
  Task<Result<std::string>> list();
  Task<Result<std::string>> get(std::string request);
  Task<Result<std::string>> allocatable();
  struct PodResources;
  PodResources resources_of(corev1::Pod pod) const;

  const DeviceManager& devices_;
  const DraManager& claims_;
  ListPods pods_;
  grpc::Server server_;
};

}  // namespace skiff::kubelet
