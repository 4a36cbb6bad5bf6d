#include "devices/pod_resources_api.hpp"

#include <filesystem>

#include "skiff/lib/grpc/message.hpp"

namespace skiff::kubelet {
namespace {

struct ContainerDevices {
  std::string resource;
  std::vector<std::string> ids;
  void proto_fields(grpc::Fields& f) { f(1, resource)(2, ids); }
};

struct ClaimResource {
  std::string driver, pool, device;
  std::vector<grpc::StringValue> cdi;
  void proto_fields(grpc::Fields& f) { f(1, cdi)(2, driver)(3, pool)(4, device); }
};

struct DynamicResource {
  std::string name, ns;
  std::vector<ClaimResource> resources;
  void proto_fields(grpc::Fields& f) { f(2, name)(3, ns)(4, resources); }
};

struct ResourcesOfContainer {
  std::string name;
  std::vector<ContainerDevices> devices;
  std::vector<DynamicResource> claims;
  void proto_fields(grpc::Fields& f) { f(1, name)(2, devices)(5, claims); }
};

struct GetPodResourcesRequest {
  std::string name, ns;
  void proto_fields(grpc::Fields& f) { f(1, name)(2, ns); }
};

// One message for each device, as upstream.
std::vector<ContainerDevices> container_devices(const DeviceManager::DeviceIds& devices) {
  std::vector<ContainerDevices> out;
  for (const auto& [resource, ids] : devices) {
    for (const std::string& id : ids) out.push_back({resource, {id}});
  }
  return out;
}

ClaimResource claim_resource(const DraManager::AssignedDevice& device) {
  const std::size_t slash = device.name.rfind('/');
  ClaimResource out{device.driver, device.name.substr(0, slash), device.name.substr(slash + 1)};
  for (const std::string& name : device.cdi) out.cdi.push_back({name});
  return out;
}

}  // namespace

struct PodResourcesApi::PodResources {
  std::string name, ns;
  std::vector<ResourcesOfContainer> containers;
  void proto_fields(grpc::Fields& f) { f(1, name)(2, ns)(3, containers); }
};

PodResourcesApi::PodResourcesApi(Env env, const DeviceManager& devices, const DraManager& claims,
                                 ListPods pods)
    : devices_(devices),
      claims_(claims),
      pods_(std::move(pods)),
      server_(env, {{"/v1.PodResourcesLister/List", [this](const std::string&) { return list(); }},
                    {"/v1.PodResourcesLister/Get",
                     [this](std::string request) { return get(std::move(request)); }},
                    {"/v1.PodResourcesLister/GetAllocatableResources",
                     [this](const std::string&) { return allocatable(); }}}) {}

Result<void> PodResourcesApi::start(const std::string& root_dir) {
  std::error_code ec;
  std::filesystem::create_directories(root_dir + "/pod-resources", ec);
  return server_.listen(root_dir + "/pod-resources/kubelet.sock");
}

PodResourcesApi::PodResources PodResourcesApi::resources_of(corev1::Pod pod) const {
  PodResources out{pod.name(), pod.ns()};
  const auto add = [&](corev1::Container c) {
    out.containers.push_back({c.name(), container_devices(devices_.assigned(pod.uid(), c.name()))});
    for (const auto& [name, devices] : claims_.assigned(pod, c)) {
      DynamicResource claim{name, pod.ns()};
      for (const auto& device : devices) claim.resources.push_back(claim_resource(device));
      out.containers.back().claims.push_back(std::move(claim));
    }
  };
  const auto spec = pod.spec();
  for (const corev1::Container c : spec.init_containers()) {
    if (api::is_sidecar(c)) add(c);
  }
  for (const corev1::Container c : spec.containers()) add(c);
  return out;
}

Task<Result<std::string>> PodResourcesApi::list() {
  grpc::ListOf<PodResources> out;
  for (const PodPtr& pod : pods_()) {
    if (!api::is_pod_terminal(*pod)) out.value.push_back(resources_of(*pod));
  }
  co_return grpc::encode(out);
}

Task<Result<std::string>> PodResourcesApi::get(std::string request) {
  SKIFF_CO_TRY(const auto wanted, grpc::decode<GetPodResourcesRequest>(request));
  const auto& [name, ns] = wanted;
  for (const PodPtr& pod : pods_()) {
    if (pod->name() != name || pod->ns() != ns || api::is_pod_terminal(*pod)) continue;
    co_return grpc::encode(grpc::Wrapper<PodResources>{resources_of(*pod)});
  }
  co_return Error{Code::not_found, "pod " + name + " in namespace " + ns + " not found"};
}

Task<Result<std::string>> PodResourcesApi::allocatable() {
  const grpc::ListOf<ContainerDevices> out{container_devices(devices_.allocatable())};
  co_return grpc::encode(out);
}

}  // namespace skiff::kubelet
