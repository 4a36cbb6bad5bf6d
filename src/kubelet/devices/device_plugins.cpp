#include "devices/device_plugins.hpp"

#include <algorithm>
#include <filesystem>
#include <set>

#include "skiff/api/quantity.hpp"
#include "skiff/base/files.hpp"
#include "skiff/base/log.hpp"
#include "skiff/base/text.hpp"
#include "skiff/grpc/message.hpp"
#include "skiff/pki/certificate.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;
using grpc::Fields;
using grpc::Message;

constexpr const char* kVersion = "v1beta1";
constexpr Duration kDevicePluginTimeout = 30s;

// Returns the container's extended resources: "example.com/gpu" -> 2.
std::map<std::string, std::int64_t> extended_resources(const Value& container) {
  std::map<std::string, std::int64_t> out;
  for (const auto& [key, value] : container["resources"]["limits"].members()) {
    const std::string name(key);
    if (name.find('/') == std::string::npos || name.starts_with("kubernetes.io/")) continue;
    const auto quantity = api::Quantity::parse(value.as_string());
    if (quantity && quantity->value() > 0) out[name] = quantity->value();
  }
  return out;
}

Result<DeviceEdits> edits_of(const std::string& response, const std::vector<Value>& cdi) {
  SKIFF_TRY(const Fields fields, Fields::read(response));
  DeviceEdits out;
  SKIFF_TRY(const grpc::Strings env, fields.map(1));
  out.env.assign(env.begin(), env.end());
  for (const std::string_view one : fields.items(2)) {
    SKIFF_TRY(const Fields m, Fields::read(one));
    runtime::Mount mount;
    mount.container_path = m.text(1);
    mount.host_path = m.text(2);
    mount.read_only = m.number(3) != 0;
    out.mounts.push_back(std::move(mount));
  }
  for (const std::string_view one : fields.items(3)) {
    SKIFF_TRY(const Fields d, Fields::read(one));
    out.devices.push_back({d.text(2), d.text(1), d.text(3)});
  }
  SKIFF_TRY(out.annotations, fields.map(4));
  for (const std::string_view one : fields.items(5)) {
    SKIFF_TRY(const Fields device, Fields::read(one));
    SKIFF_CHECK(add_cdi_device(cdi, device.text(1), out));
  }
  return out;
}

}  // namespace

DeviceManager::DeviceManager(Env env, const Options& options)
    : env_(env),
      options_(options),
      directory_(options.root_dir + "/device-plugins"),
      server_(env, {{"/v1beta1.Registration/Register",
                     [this](std::string request) { return on_register(std::move(request)); }}}),
      tasks_(env.executor) {}

Result<void> DeviceManager::start() {
  std::error_code ec;
  fs::create_directories(directory_, ec);
  read_checkpoint();
  return server_.listen(directory_ + "/kubelet.sock");
}

Task<void> DeviceManager::stop() {
  co_await server_.stop();
  tasks_.cancel();
  co_await tasks_.join();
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
  for (const DeviceAllocation& grant : grants_) {
    if (grant.uid == uid && grant.container == container) out[grant.resource] = grant.ids;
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
  SKIFF_CO_TRY(const Fields fields, Fields::read(request));
  const std::string name = fields.text(3);
  const std::string endpoint = fields.text(2);
  if (fields.text(1) != kVersion) {
    co_return Error{Code::invalid, "requested API version \"" + fields.text(1) +
                                       "\" is not supported by kubelet. Supported version is " +
                                       kVersion};
  }
  if (name.find('/') == std::string::npos || endpoint.empty() ||
      endpoint.find('/') != std::string::npos) {
    co_return Error{Code::invalid, "the ResourceName \"" + name + "\" is invalid"};
  }
  const std::string given = fields.text(4);
  SKIFF_CO_TRY(const Fields options, Fields::read(given));
  Resource& resource = resources_[name];
  resource.socket = directory_ + "/" + endpoint;
  resource.pre_start = options.number(1) != 0;
  resource.registration = ++registrations_;
  log::info("kubelet", "device plugin registered", {{"resource", name}});
  tasks_.spawn("devices " + name, follow(name, resource.registration));
  co_return std::string();
}

// The plugin sends its full device list on every change.
Task<void> DeviceManager::follow(std::string name, std::uint64_t registration) {
  const std::string socket = resources_.at(name).socket;
  auto opening = grpc::open_stream(env_, socket, "/v1beta1.DevicePlugin/ListAndWatch", "");
  auto stream = co_await std::move(opening);
  while (stream) {
    const auto message = co_await (*stream)->next();
    Resource& resource = resources_.at(name);
    if (resource.registration != registration) co_return;
    if (!message || !*message) break;
    const auto fields = Fields::read(**message);
    if (!fields) break;
    std::map<std::string, bool> now;
    for (const std::string_view one : fields->items(1)) {
      const auto device = Fields::read(one);
      if (device) now[device->text(1)] = device->text(2) == "Healthy";
    }
    if (now == resource.devices) continue;
    resource.devices = std::move(now);
    if (changed_) changed_();
  }
  log::warn("kubelet", "device plugin disconnected; its devices are no longer allocatable",
            {{"resource", name}});
  for (auto& [id, healthy] : resources_.at(name).devices) healthy = false;
  if (changed_) changed_();
}

std::vector<std::string> DeviceManager::free_devices(const std::string& resource,
                                                     const std::string& uid) const {
  std::set<std::string> taken;
  for (const DeviceAllocation& g : grants_) {
    const bool mine = g.reusable && g.uid == uid;
    if (g.resource == resource && !mine) taken.insert(g.ids.begin(), g.ids.end());
  }
  std::vector<std::string> out;
  const auto it = resources_.find(resource);
  if (it == resources_.end()) return out;
  for (const auto& [id, healthy] : it->second.devices) {
    if (healthy && !taken.contains(id)) out.push_back(id);
  }
  return out;
}

DeviceManager::DeviceAllocation* DeviceManager::find(const std::string& uid,
                                                     const std::string& container,
                                                     const std::string& resource) {
  for (DeviceAllocation& g : grants_) {
    if (g.uid == uid && g.container == container && g.resource == resource) return &g;
  }
  return nullptr;
}

std::optional<Rejection> DeviceManager::check_admission(const Value& pod) const {
  std::map<std::string, std::int64_t> wanted;
  for (const Value& c : pod["spec"]["containers"].items()) {
    for (const auto& [name, count] : extended_resources(c)) wanted[name] += count;
  }
  const std::string& uid = pod["metadata"]["uid"].as_string();
  for (const auto& [name, count] : wanted) {
    // Extended resources added to the Node by hand have no devices to allocate.
    const bool known = resources_.contains(name);
    const auto free = static_cast<std::int64_t>(free_devices(name, uid).size());
    if (!known || free >= count) continue;
    return Rejection{"UnexpectedAdmissionError",
                     "Allocate failed due to requested number of devices unavailable for " + name +
                         ". Requested: " + std::to_string(count) +
                         ", Available: " + std::to_string(free) + ", which is unexpected"};
  }
  return std::nullopt;
}

Task<Result<void>> DeviceManager::grant(const Value* pod, std::string container,
                                        std::string resource, std::int64_t count) {
  const std::string uid = (*pod)["metadata"]["uid"].as_string();
  if (find(uid, container, resource) != nullptr) co_return Result<void>();
  std::vector<std::string> ids = free_devices(resource, uid);
  if (static_cast<std::int64_t>(ids.size()) < count) {
    co_return Error{Code::unavailable, "requested number of devices unavailable for " + resource};
  }
  ids.resize(static_cast<std::size_t>(count));
  const Value* init = find_named((*pod)["spec"]["initContainers"], container);
  const bool reusable = init != nullptr && !is_sidecar(*init);
  // Reserve the devices while the plugin is being called.
  grants_.push_back({uid, container, resource, ids, "", false, reusable});
  Message wanted;
  for (const std::string& id : ids) wanted.item(1, id);
  const std::string socket = resources_.at(resource).socket;
  auto calling = grpc::call(env_, socket, "/v1beta1.DevicePlugin/Allocate",
                            Message().item(1, wanted.take()).take(), kDevicePluginTimeout);
  const auto reply = co_await std::move(calling);
  DeviceAllocation* grant = find(uid, container, resource);
  if (grant == nullptr) co_return Error{Code::canceled, "the pod was deleted"};
  const auto fields = reply ? Fields::read(*reply) : reply.error();
  if (!fields || fields->items(1).size() != 1) {
    grants_.erase(grants_.begin() + (grant - grants_.data()));
    co_return fields ? Error{Code::invalid, "the device plugin of " + resource +
                                                " returned no container allocation response"}
                     : annotate(fields.error(), "Allocate failed");
  }
  grant->reply = fields->items(1).front();
  grant->settled = true;
  write_checkpoint();
  co_return Result<void>();
}

Task<Result<DeviceEdits>> DeviceManager::allocate(ObjectPtr pod, std::string container) {
  DeviceEdits out;
  const Value* spec = find_container(pod->root(), container);
  for (const auto& [resource, count] : extended_resources(*spec)) {
    // After a restart, earlier allocations are valid even before the plugin registers again.
    const bool given = find(pod->uid(), container, resource) != nullptr;
    if (!given && !resources_.contains(resource)) continue;
    SKIFF_CO_CHECK(co_await grant(&pod->root(), container, resource, count));
    const DeviceAllocation* grant = find(pod->uid(), container, resource);
    const std::string reply = grant->reply;
    if (resources_.contains(resource) && resources_.at(resource).pre_start) {
      Message ids;
      for (const std::string& id : grant->ids) ids.item(1, id);
      const std::string socket = resources_.at(resource).socket;
      auto calling = grpc::call(env_, socket, "/v1beta1.DevicePlugin/PreStartContainer", ids.take(),
                                kDevicePluginTimeout);
      const auto ready = co_await std::move(calling);
      if (!ready) co_return annotate(ready.error(), "PreStartContainer failed");
    }
    auto read = [] { return read_cdi_directories(); };
    const std::vector<Value> cdi = co_await env_.blocking->run(std::move(read));
    SKIFF_CO_TRY(const DeviceEdits edits, edits_of(reply, cdi));
    out.env.insert(out.env.end(), edits.env.begin(), edits.env.end());
    out.mounts.insert(out.mounts.end(), edits.mounts.begin(), edits.mounts.end());
    out.devices.insert(out.devices.end(), edits.devices.begin(), edits.devices.end());
    out.groups.insert(out.groups.end(), edits.groups.begin(), edits.groups.end());
    out.annotations.insert(edits.annotations.begin(), edits.annotations.end());
  }
  co_return out;
}

void DeviceManager::release(const std::string& uid) {
  if (std::erase_if(grants_, [&](const DeviceAllocation& g) { return g.uid == uid; }) > 0)
    write_checkpoint();
}

Value DeviceManager::health(const std::string& uid, const std::string& container) const {
  Value out = Value::array();
  for (const DeviceAllocation& g : grants_) {
    if (g.uid != uid || g.container != container) continue;
    const auto resource = resources_.find(g.resource);
    Value devices = Value::array();
    for (const std::string& id : g.ids) {
      bool works = true;  // also before its plugin has registered again after a restart
      if (resource != resources_.end()) {
        const auto device = resource->second.devices.find(id);
        works = device == resource->second.devices.end() || device->second;
      }
      devices.push_back(
          Value::object({{"resourceID", id}, {"health", works ? "Healthy" : "Unhealthy"}}));
    }
    Value of_resource = Value::object({{"name", g.resource}});
    of_resource.set("resources", std::move(devices));
    out.push_back(std::move(of_resource));
  }
  return out;
}

void DeviceManager::read_checkpoint() {
  const auto text = files::read(directory_ + "/kubelet_internal_checkpoint");
  const auto document = text ? api::parse_json(*text) : text.error();
  if (!document) return;
  for (const Value& g : (*document)["grants"].items()) {
    DeviceAllocation grant;
    grant.uid = g["podUID"].as_string();
    grant.container = g["containerName"].as_string();
    grant.resource = g["resourceName"].as_string();
    for (const Value& id : g["deviceIDs"].items()) grant.ids.push_back(id.as_string());
    const auto reply = base64_decode(g["allocResp"].as_string());
    if (!reply) continue;
    grant.reply = *reply;
    grant.settled = true;
    grant.reusable = g["reusable"].as_bool();
    grants_.push_back(std::move(grant));
  }
}

void DeviceManager::write_checkpoint() const {
  Value all = Value::array();
  for (const DeviceAllocation& grant : grants_) {
    if (!grant.settled) continue;
    Value ids = Value::array();
    for (const std::string& id : grant.ids) ids.push_back(id);
    Value g = Value::object({{"podUID", grant.uid},
                             {"containerName", grant.container},
                             {"resourceName", grant.resource},
                             {"allocResp", base64_encode(grant.reply)},
                             {"reusable", grant.reusable}});
    g.set("deviceIDs", std::move(ids));
    all.push_back(std::move(g));
  }
  Value out = Value::object();
  out.set("grants", std::move(all));
  const Result<void> written =
      files::write_private(directory_ + "/kubelet_internal_checkpoint", api::to_json(out));
  if (!written) {
    log::warn("kubelet", "failed to write device allocation checkpoint",
              {{"error", written.error()}});
  }
}

}  // namespace skiff::kubelet
