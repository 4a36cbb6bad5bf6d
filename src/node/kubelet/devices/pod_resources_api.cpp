#include "devices/pod_resources_api.hpp"

#include <filesystem>

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/grpc/message.hpp"

namespace skiff::kubelet {
namespace {

// Appends one ContainerDevices message for each device, as upstream does.
void add_devices(grpc::Message& out, std::uint32_t field, const DeviceManager::DeviceIds& devices) {
  for (const auto& [resource, ids] : devices) {
    for (const std::string& id : ids) {
      out.item(field, grpc::Message().text(1, resource).item(2, id).take());
    }
  }
}

std::string encode_claim_resource(const DraManager::AssignedDevice& device) {
  grpc::Message out;
  for (const std::string& name : device.cdi) out.item(1, grpc::Message().text(1, name).take());
  const std::size_t slash = device.name.rfind('/');
  out.text(2, device.driver).text(3, device.name.substr(0, slash));
  return out.text(4, device.name.substr(slash + 1)).take();
}

}  // namespace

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

std::string PodResourcesApi::encode(corev1::Pod pod) const {
  grpc::Message out;
  out.text(1, pod.name()).text(2, pod.ns());
  const auto add = [&](corev1::Container c) {
    grpc::Message container;
    container.text(1, c.name());
    add_devices(container, 2, devices_.assigned(pod.uid(), c.name()));
    for (const auto& [name, devices] : claims_.assigned(pod, c)) {
      grpc::Message claim;
      claim.text(2, name).text(3, pod.ns());
      for (const auto& device : devices) claim.item(4, encode_claim_resource(device));
      container.item(5, claim.take());
    }
    out.item(3, container.take());
  };
  const auto spec = pod.spec();
  for (const corev1::Container c : spec.init_containers()) {
    if (api::is_sidecar(c)) add(c);
  }
  for (const corev1::Container c : spec.containers()) add(c);
  return out.take();
}

Task<Result<std::string>> PodResourcesApi::list() {
  grpc::Message out;
  for (const PodPtr& pod : pods_()) {
    if (!api::is_pod_terminal(*pod)) out.item(1, encode(*pod));
  }
  co_return out.take();
}

Task<Result<std::string>> PodResourcesApi::get(std::string request) {
  SKIFF_CO_TRY(const grpc::Fields fields, grpc::Fields::read(request));
  const std::string name = fields.text(1);
  const std::string ns = fields.text(2);
  for (const PodPtr& pod : pods_()) {
    if (pod->name() != name || pod->ns() != ns || api::is_pod_terminal(*pod)) continue;
    co_return grpc::Message().item(1, encode(*pod)).take();
  }
  co_return Error{Code::not_found, "pod " + name + " in namespace " + ns + " not found"};
}

Task<Result<std::string>> PodResourcesApi::allocatable() {
  grpc::Message out;
  add_devices(out, 1, devices_.allocatable());
  co_return out.take();
}

}  // namespace skiff::kubelet
