#include "devices/device_plugins.hpp"

#include <algorithm>
#include <filesystem>

#include "common/pod.hpp"
#include "devices/checkpoint.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/extended_resources.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/grpc/message.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;

// The messages of k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1.
struct RegisterRequest {
  std::string version, endpoint, resource;
  void proto_fields(grpc::Fields& f) { f(1, version)(2, endpoint)(3, resource); }
};

struct DevicePluginOptions {
  bool pre_start = false, has_preference = false;
  void proto_fields(grpc::Fields& f) { f(1, pre_start)(2, has_preference); }
};

struct PreferredAllocationRequest {
  std::vector<std::string> available, must_include;
  std::size_t size = 0;
  void proto_fields(grpc::Fields& f) { f.message(1)(1, available)(2, must_include)(3, size); }
};

struct PluginMount : runtime::Mount {
  void proto_fields(grpc::Fields& f) { f(1, container_path)(2, host_path)(3, read_only); }
};

struct PluginDevice : runtime::Device {
  void proto_fields(grpc::Fields& f) { f(1, container_path)(2, host_path)(3, permissions); }
};

struct ContainerAllocateResponse {
  grpc::Strings env, annotations;
  std::vector<PluginMount> mounts;
  std::vector<PluginDevice> devices;
  std::vector<grpc::StringValue> cdi;
  void proto_fields(grpc::Fields& f) { f(1, env)(2, mounts)(3, devices)(4, annotations)(5, cdi); }
};

using ListAndWatchResponse = grpc::Wrapper<grpc::Strings>;  // health by device ID
using ContainerRequest = grpc::ListOf<std::string>;         // device IDs
using AllocateResponse = grpc::ListOf<std::string>;         // encoded ContainerAllocateResponses

constexpr const char* kVersion = "v1beta1";
constexpr Duration kDevicePluginTimeout = 30s;
constexpr Duration kDevicePluginStopGrace = 5min;  // until its devices leave the Node's capacity

struct PluginResourceRecord {
  std::string name;
  void json_fields(api::JsonFields& f) { f("name", name); }
};

// Returns the container's extended resources that DRA does not provide: "example.com/gpu" -> 2.
std::map<std::string, std::int64_t> extended_resources(corev1::Pod pod,
                                                       corev1::Container container) {
  std::map<std::string, std::int64_t> out;
  for (const auto [key, value] : container.resources().limits()) {
    const std::string name(key);
    if (!api::is_extended_resource(name)) continue;
    const auto quantity = api::Quantity::parse(value.as_string());
    if (quantity && quantity->value() > 0) out[name] = quantity->value();
  }
  for (const auto mapping : pod.status().extended_resource_claim_status().request_mappings()) {
    if (mapping.container_name() == container.name()) out.erase(mapping.resource_name());
  }
  return out;
}

// Adds the edits of a plugin's ContainerAllocateResponse to `out`.
Result<void> add_response(const std::string& response, const std::vector<CdiSpec>& cdi,
                          DeviceEdits& out) {
  SKIFF_TRY(const auto edits, grpc::decode<ContainerAllocateResponse>(response));
  out.default_env.insert(edits.env.begin(), edits.env.end());
  // Two resources often share a control device or a library. The first one wins.
  for (const runtime::Mount& mount : edits.mounts) {
    if (std::ranges::count(out.mounts, mount.container_path, &runtime::Mount::container_path) == 0)
      out.mounts.push_back(mount);
  }
  for (const runtime::Device& device : edits.devices) {
    if (std::ranges::count(out.devices, device.container_path, &runtime::Device::container_path) ==
        0)
      out.devices.push_back(device);
  }
  out.annotations.insert(edits.annotations.begin(), edits.annotations.end());
  for (const auto& name : edits.cdi) SKIFF_CHECK(add_cdi_device(cdi, name.value, out));
  return {};
}

}  // namespace

DeviceManager::DeviceManager(Env env, const Options& options)
    : env_(env),
      directory_(options.root_dir + "/device-plugins"),
      server_(env, {{"/v1beta1.Registration/Register",
                     [this](std::string request) { return on_register(std::move(request)); }}}),
      tasks_(env.executor) {}

void DeviceManager::write_checkpoint() const {
  std::vector<DeviceAllocation> complete = allocations_;
  std::erase_if(complete, [](const DeviceAllocation& a) { return !a.complete; });
  write_checkpoint_entries(directory_ + "/kubelet_internal_checkpoint", "grants", complete);
}

Result<void> DeviceManager::start() {
  std::error_code ec;
  first_start_ = fs::create_directories(directory_, ec);
  allocations_ = read_checkpoint_entries<DeviceAllocation>(
      directory_ + "/kubelet_internal_checkpoint", "grants");
  for (DeviceAllocation& allocation : allocations_) allocation.complete = true;
  // They have no devices until their plugins register again.
  for (const auto& known :
       read_checkpoint_entries<PluginResourceRecord>(directory_ + "/resources", "resources")) {
    resources_.try_emplace(known.name);
  }
  for (fs::directory_iterator it(directory_, ec), end; !ec && it != end; it.increment(ec)) {
    std::error_code ignored;
    if (it->is_socket(ignored)) fs::remove(it->path(), ignored);
  }
  return listen();
}

Result<void> DeviceManager::listen() {
  std::error_code ec;
  fs::create_directories(directory_, ec);
  return server_.listen(directory_ + "/kubelet.sock");
}

Task<void> DeviceManager::stop() {
  co_await server_.stop();
  co_await tasks_.cancel_and_join();
}

std::map<std::string, DeviceManager::Count> DeviceManager::counts() const {
  std::map<std::string, Count> out;
  for (const auto& [name, resource] : resources_) {
    Count& count = out[name];
    for (const auto& [id, healthy] : resource.devices) {
      ++count.capacity;
      count.healthy += healthy ? 1 : 0;
    }
  }
  return out;
}

DeviceManager::DeviceIds DeviceManager::assigned(const std::string& uid,
                                                 const std::string& container) const {
  DeviceIds out;
  for (const DeviceAllocation& allocation : allocations_) {
    if (allocation.uid == uid && allocation.container == container)
      out[allocation.resource] = allocation.ids;
  }
  return out;
}

DeviceManager::DeviceIds DeviceManager::allocatable() const {
  DeviceIds out;
  for (const auto& [name, resource] : resources_) {
    for (const auto& [id, healthy] : resource.devices) {
      if (healthy) out[name].push_back(id);
    }
  }
  return out;
}

Task<Result<std::string>> DeviceManager::on_register(std::string request) {
  SKIFF_CO_TRY(const auto plugin, grpc::decode<RegisterRequest>(request));
  if (plugin.endpoint.find('/') != std::string::npos)
    co_return invalid("the endpoint must be a file name");
  const Plugin found{
      "DevicePlugin", plugin.resource, directory_ + "/" + plugin.endpoint, {plugin.version}};
  SKIFF_CO_CHECK(co_await add(found));
  co_return std::string();
}

Task<Result<void>> DeviceManager::add(Plugin plugin) {
  const std::string &name = plugin.name, &socket = plugin.endpoint;
  if (std::ranges::count(plugin.versions, kVersion) == 0) {
    co_return invalid(fmt::format("the plugin has the API versions [{}], but {} is required",
                                  join(plugin.versions, " "), kVersion));
  }
  if (!api::is_extended_resource(name))
    co_return invalid("the ResourceName \"" + name + "\" is invalid");
  const auto reply = co_await grpc::call(
      env_, socket, "/v1beta1.DevicePlugin/GetDevicePluginOptions", "", kDevicePluginTimeout);
  const auto options = grpc::decode_response<DevicePluginOptions>(reply);
  if (!options) co_return annotate(options.error(), "failed to get device plugin options");
  PluginResource& resource = resources_[name];
  resource.socket = socket;
  resource.pre_start = options->pre_start;
  resource.has_preference = options->has_preference;
  resource.registration = ++registrations_;
  log::info("kubelet", "device plugin registered", {{"resource", name}});
  tasks_.spawn("devices " + name, list_and_watch(name, resource.registration));
  co_return Result<void>();
}

// The plugin sends its full device list on every change.
Task<void> DeviceManager::list_and_watch(std::string name, std::uint64_t registration) {
  PluginResource& resource = resources_.at(name);
  const std::string socket = resource.socket;
  auto stream = co_await grpc::open_stream(env_, socket, "/v1beta1.DevicePlugin/ListAndWatch", "");
  while (stream) {
    const auto message = co_await (*stream)->next();
    if (resource.registration != registration || !message || !*message) break;
    const auto devices = grpc::decode<ListAndWatchResponse>(**message);
    if (!devices) break;
    std::map<std::string, bool> listed;
    for (const auto& [id, health] : devices->value) listed[id] = health == "Healthy";
    if (listed != resource.devices) set_devices(name, std::move(listed));
  }
  if (resource.registration != registration) co_return;
  log::warn("kubelet", "device plugin disconnected; its devices are no longer allocatable",
            {{"resource", name}});
  for (auto& [id, healthy] : resource.devices) healthy = false;
  if (changed_) changed_();
  co_await env_.clock->sleep_for(kDevicePluginStopGrace);
  if (resource.registration == registration) set_devices(name, {});
}

void DeviceManager::set_devices(const std::string& resource, std::map<std::string, bool> devices) {
  resources_.at(resource).devices = std::move(devices);
  write_resources();
  if (changed_) changed_();
}

void DeviceManager::write_resources() const {
  std::vector<PluginResourceRecord> provided;
  for (const auto& [name, known] : resources_) {
    if (!known.devices.empty()) provided.push_back({name});
  }
  write_checkpoint_entries(directory_ + "/resources", "resources", provided);
}

// First those of the pod's init containers, which the scheduler counts only once, and then those
// that the plugin prefers.
Task<Result<std::vector<std::string>>> DeviceManager::choose_devices(std::string uid,
                                                                     std::string resource,
                                                                     std::size_t count) {
  std::set<std::string> in_use, reusable;
  for (const DeviceAllocation& a : allocations_) {
    if (a.resource != resource) continue;
    (a.reusable && a.uid == uid ? reusable : in_use).insert(a.ids.begin(), a.ids.end());
  }
  const PluginResource& plugin = resources_.at(resource);
  PreferredAllocationRequest request{.size = count};
  for (const auto& [id, healthy] : plugin.devices) {
    if (!healthy || in_use.contains(id)) continue;
    request.available.push_back(id);
    if (reusable.contains(id)) request.must_include.push_back(id);
  }
  std::vector<std::string> ids = request.available;
  if (ids.size() < count)
    co_return unavailable("requested number of devices unavailable for " + resource);
  if (plugin.has_preference && request.must_include.size() < count) {
    const auto reply =
        co_await grpc::call(env_, plugin.socket, "/v1beta1.DevicePlugin/GetPreferredAllocation",
                            grpc::encode(request), kDevicePluginTimeout);
    const auto response = grpc::decode_response<grpc::Wrapper<ContainerRequest>>(reply);
    if (!response) co_return annotate(response.error(), "GetPreferredAllocation failed");
    const std::set<std::string> preferred(response->value.value.begin(),
                                          response->value.value.end());
    std::ranges::stable_partition(ids,
                                  [&](const std::string& id) { return preferred.contains(id); });
  }
  std::ranges::stable_partition(ids, [&](const std::string& id) { return reusable.contains(id); });
  ids.resize(count);
  co_return ids;
}

DeviceManager::DeviceAllocation* DeviceManager::find(const std::string& uid,
                                                     const std::string& container,
                                                     const std::string& resource) {
  for (DeviceAllocation& a : allocations_) {
    if (a.uid == uid && a.container == container && a.resource == resource) return &a;
  }
  return nullptr;
}

Task<Result<void>> DeviceManager::allocate_resource(PodPtr pod, std::string container,
                                                    std::string resource, std::int64_t count) {
  const std::string uid = pod->uid();
  if (find(uid, container, resource) != nullptr) co_return Result<void>();
  Mutex::Lock lock = co_await choosing_.lock();
  SKIFF_CO_TRY(const std::vector<std::string> ids,
               co_await choose_devices(uid, resource, static_cast<std::size_t>(count)));
  const corev1::Container init = find_named(pod->spec().init_containers(), container);
  const bool reusable = init.is_set() && !api::is_sidecar(init);
  // Reserve the devices while the plugin is being called.
  allocations_.push_back({uid, container, resource, ids, "", false, reusable});
  lock.reset();
  const grpc::Wrapper<ContainerRequest> request{{ids}};
  const std::string socket = resources_.at(resource).socket;
  const auto reply = co_await grpc::call(env_, socket, "/v1beta1.DevicePlugin/Allocate",
                                         grpc::encode(request), kDevicePluginTimeout);
  DeviceAllocation* allocation = find(uid, container, resource);
  if (allocation == nullptr) co_return Error{Code::canceled, "the pod was deleted"};
  const auto responses = grpc::decode_response<AllocateResponse>(reply);
  if (!responses || responses->value.size() != 1) {
    allocations_.erase(allocations_.begin() + (allocation - allocations_.data()));
    co_return responses
        ? invalid("the device plugin of " + resource + " returned no container allocation response")
        : annotate(responses.error(), "Allocate failed");
  }
  allocation->reply = responses->value.front();
  allocation->complete = true;
  write_checkpoint();
  co_return Result<void>();
}

Task<Result<DeviceEdits>> DeviceManager::allocate(PodPtr pod, std::string container) {
  DeviceEdits out;
  for (const auto& [resource, count] : extended_resources(*pod, find_container(*pod, container))) {
    // After a restart, earlier allocations are valid even before the plugin registers again.
    const bool allocated = find(pod->uid(), container, resource) != nullptr;
    if (!allocated && !resources_.contains(resource)) continue;
    SKIFF_CO_CHECK(co_await allocate_resource(pod, container, resource, count));
    const DeviceAllocation* allocation = find(pod->uid(), container, resource);
    const std::string reply = allocation->reply;
    if (resources_.contains(resource) && resources_.at(resource).pre_start) {
      const ContainerRequest ids{allocation->ids};
      const std::string socket = resources_.at(resource).socket;
      const auto ready =
          co_await grpc::call(env_, socket, "/v1beta1.DevicePlugin/PreStartContainer",
                              grpc::encode(ids), kDevicePluginTimeout);
      if (!ready) co_return annotate(ready.error(), "PreStartContainer failed");
    }
    const std::vector<CdiSpec> cdi =
        co_await env_.blocking->run([] { return read_cdi_directories(); });
    SKIFF_CO_CHECK(add_response(reply, cdi, out));
  }
  co_return out;
}

void DeviceManager::release(const std::string& uid) {
  if (std::erase_if(allocations_, [&](const DeviceAllocation& a) { return a.uid == uid; }) > 0)
    write_checkpoint();
}

std::set<std::string> DeviceManager::pods() const {
  std::set<std::string> out;
  for (const DeviceAllocation& allocation : allocations_) out.insert(allocation.uid);
  return out;
}

Value DeviceManager::health(const std::string& uid, const std::string& container) const {
  Value out = Value::array();
  for (const DeviceAllocation& a : allocations_) {
    if (a.uid != uid || a.container != container) continue;
    const auto resource = resources_.find(a.resource);
    const auto status =
        api::edit<corev1::ResourceStatus>(out.push_back(Value())).set_name(a.resource);
    for (const std::string& id : a.ids) {
      bool healthy = true;  // also before its plugin has registered again after a restart
      if (resource != resources_.end()) {
        const auto device = resource->second.devices.find(id);
        healthy = device == resource->second.devices.end() || device->second;
      }
      status.resources().add().set_resource_id(id).set_health(healthy ? "Healthy" : "Unhealthy");
    }
  }
  return out;
}

}  // namespace skiff::kubelet
