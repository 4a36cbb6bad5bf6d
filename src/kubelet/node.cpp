#include "node.hpp"

#include <sys/statvfs.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "eviction/pressure.hpp"
#include "pod/status_writer.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/base/files.hpp"
#include "skiff/base/text.hpp"
#include "skiff/linux/cgroup.hpp"

namespace skiff::kubelet {
namespace {

using api::Quantity;
using api::Value;
using client::resources::kLeases;
using client::resources::kNodes;

constexpr Duration kLeaseInterval = 10s;
constexpr int kLeaseSeconds = 40;
constexpr Duration kStatusInterval = 5min;
constexpr std::size_t kMaxImages = 50;  // as many as upstream reports

std::string first_line(const char* path) {
  const Result<std::string> text = files::read(path);
  return text ? text->substr(0, text->find('\n')) : "";
}

std::string os_release_name() {
  constexpr std::string_view kKey = "PRETTY_NAME=";
  const Result<std::string> text = files::read("/etc/os-release");
  if (!text) return "Linux";
  for (const std::string_view line : split_nonempty<std::string_view>(*text, "\n")) {
    if (!line.starts_with(kKey)) continue;
    std::string name(line.substr(kKey.size()));
    std::erase(name, '"');
    return name;
  }
  return "Linux";
}

std::string go_architecture(const std::string& machine) {
  if (machine == "x86_64") return "amd64";
  if (machine == "aarch64") return "arm64";
  if (machine.rfind("arm", 0) == 0) return "arm";
  return machine;
}

std::string ki(std::int64_t bytes) { return std::to_string(bytes / 1024) + "Ki"; }

// Computes allocatable: `all` minus reservations and the eviction threshold.
std::string without(const std::string& all, const Options& options, const std::string& resource) {
  auto left = *Quantity::parse(all);
  const auto reserved = options.reserved.find(resource);
  if (reserved != options.reserved.end()) left = left - *Quantity::parse(reserved->second);
  const auto thresholds = parse_thresholds(options.eviction_hard);
  for (const Threshold& t : thresholds ? *thresholds : std::vector<Threshold>()) {
    if (resource != "memory" || t.signal != "memory.available" || t.fraction > 0) continue;
    left = left - *Quantity::parse(std::to_string(t.quantity));
  }
  if (left.negative()) return "0";
  return resource == "memory" ? ki(left.value()) : left.to_string();
}

// "KEY=VALUE:EFFECT", "KEY:EFFECT"
Value taint(const std::string& text) {
  const std::size_t colon = std::min(text.rfind(':'), text.size());
  const std::size_t equals = std::min(text.find('='), colon);
  Value out = Value::object({{"key", text.substr(0, equals)}});
  if (equals + 1 < colon) out.set("value", text.substr(equals + 1, colon - equals - 1));
  out.set("effect", text.substr(std::min(colon + 1, text.size())));
  return out;
}

// Happens after a suspend or network partition. Pods are evicted unless the status is updated.
bool is_thought_silent(const api::Object& node) {
  return api::find_condition(node["status"], "Ready")["status"].as_string() == "Unknown";
}

}  // namespace

MachineInfo read_machine(const std::string& data_dir) {
  MachineInfo m;
  m.cpus = ::sysconf(_SC_NPROCESSORS_ONLN);
  m.memory_bytes = static_cast<std::int64_t>(::sysconf(_SC_PHYS_PAGES)) * ::sysconf(_SC_PAGESIZE);
  struct statvfs fs {};
  if (::statvfs(data_dir.c_str(), &fs) == 0) {
    m.disk_bytes = static_cast<std::int64_t>(fs.f_blocks) * static_cast<std::int64_t>(fs.f_frsize);
  }
  m.machine_id = first_line("/etc/machine-id");
  m.boot_id = first_line("/proc/sys/kernel/random/boot_id");
  m.system_uuid = first_line("/sys/class/dmi/id/product_uuid");
  if (m.system_uuid.empty()) m.system_uuid = m.machine_id;
  utsname names{};
  ::uname(&names);
  m.kernel_version = names.release;
  m.architecture = go_architecture(names.machine);
  m.os_image = os_release_name();
  return m;
}

NodeReporter::NodeReporter(Env env, client::Client& client, runtime::Runtime& runtime,
                           runtime::ImageStore& images, const Options& options)
    : env_(env),
      client_(client),
      runtime_(runtime),
      images_(images),
      options_(options),
      machine_(read_machine(options.root_dir)) {
  capacity_ = {{"cpu", std::to_string(machine_.cpus)},
               {"memory", ki(machine_.memory_bytes)},
               {"ephemeral-storage", ki(machine_.disk_bytes)},
               {"pods", std::to_string(options.max_pods)}};
  // Reserve 10% of the disk, as upstream.
  const std::string disk = std::to_string(machine_.disk_bytes / 10 * 9);
  allocatable_ = {{"cpu", without(capacity_["cpu"], options, "cpu")},
                  {"ephemeral-storage", without(disk, options, "ephemeral-storage")},
                  {"pods", capacity_["pods"]}};
  std::int64_t ordinary = machine_.memory_bytes;
  for (const auto& [page, bytes] : sys::huge_pages(sys::real_system())) {
    const std::string name = "hugepages-" + api::Quantity::parse(ki(page))->to_string();
    capacity_[name] = allocatable_[name] = api::Quantity::parse(ki(bytes))->to_string();
    ordinary -= bytes;
  }
  allocatable_["memory"] = without(ki(ordinary), options, "memory");
}

void NodeReporter::set_network_ready(bool ready, std::string message) {
  network_ready_ = ready;
  network_message_ = std::move(message);
}

Value NodeReporter::conditions(const Value& before) const {
  const std::string now = format_time(env_.clock->wall());
  const runtime::RuntimeInfo info = runtime_.info();
  const bool ready = info.ready && network_ready_;
  const std::string why_not = !info.ready ? info.message : network_message_;
  Value list = Value::array();
  const auto add = [&](const char* type, bool value, const char* reason, std::string message) {
    const char* status = value ? "True" : "False";
    Value c = Value::object({{"type", type}, {"status", status}});
    c.set("lastHeartbeatTime", now);
    c.set("lastTransitionTime",
          api::transition_time(api::find_condition(before, type), status, now));
    c.set("reason", reason);
    c.set("message", std::move(message));
    list.push_back(std::move(c));
  };
  const auto pressure = [&](const char* type, const char* bad, const char* bad_message,
                            const char* good, const char* good_message) {
    const bool holds = pressures_ != nullptr && pressures_->contains(type);
    add(type, holds, holds ? bad : good, holds ? bad_message : good_message);
  };
  pressure("MemoryPressure", "KubeletHasInsufficientMemory",
           "kubelet has insufficient memory available", "KubeletHasSufficientMemory",
           "kubelet has sufficient memory available");
  pressure("DiskPressure", "KubeletHasDiskPressure", "kubelet has disk pressure",
           "KubeletHasNoDiskPressure", "kubelet has no disk pressure");
  pressure("PIDPressure", "KubeletHasInsufficientPID", "kubelet has insufficient PID available",
           "KubeletHasSufficientPID", "kubelet has sufficient PID available");
  add("Ready", ready, ready ? "KubeletReady" : "KubeletNotReady",
      ready ? "kubelet is posting ready status" : why_not);
  return list;
}

void NodeReporter::add_extras(const Value& before, Value& status) {
  const Extras extras = read_extras_ ? read_extras_() : Extras();
  // Devices from an earlier run are unavailable until their plugin registers again.
  for (const auto& [key, amount] : before["capacity"].members()) {
    const std::string name(key);
    const bool extended = name.find('/') != std::string::npos;
    if (reported_ || !extended || extras.devices.contains(name)) continue;
    status.member("capacity").set(name, "0");
    status.member("allocatable").set(name, "0");
  }
  for (const auto& [name, count] : extras.devices) {
    status.member("capacity").set(name, std::to_string(count.capacity));
    status.member("allocatable").set(name, std::to_string(count.healthy));
  }
  if (extras.volumes_in_use.empty() && before["volumesInUse"].empty()) return;
  Value volumes = Value::array();
  for (const std::string& name : extras.volumes_in_use) volumes.push_back(name);
  status.set("volumesInUse", std::move(volumes));
}

Task<Value> NodeReporter::make_status(const Value& before) {
  Value status = Value::object();
  Value capacity = Value::object();
  for (const auto& [name, amount] : capacity_) capacity.set(name, amount);
  Value allocatable = Value::object();
  for (const auto& [name, amount] : allocatable_) allocatable.set(name, amount);
  status.set("capacity", std::move(capacity));
  status.set("allocatable", std::move(allocatable));
  add_extras(before, status);
  status.set("conditions", conditions(before));
  Value addresses = Value::array();
  for (const std::string& ip : {options_.node_ip, options_.second_node_ip}) {
    if (!ip.empty()) addresses.push_back(Value::object({{"type", "InternalIP"}, {"address", ip}}));
  }
  addresses.push_back(Value::object({{"type", "Hostname"}, {"address", options_.node_name}}));
  status.set("addresses", std::move(addresses));
  status.member("daemonEndpoints")
      .set("kubeletEndpoint", Value::object({{"Port", static_cast<int>(options_.port)}}));
  const runtime::RuntimeInfo info = runtime_.info();
  Value node_info = Value::object({{"machineID", Value(machine_.machine_id)},
                                   {"systemUUID", Value(machine_.system_uuid)},
                                   {"bootID", Value(machine_.boot_id)},
                                   {"kernelVersion", Value(machine_.kernel_version)},
                                   {"osImage", Value(machine_.os_image)}});
  node_info.set("containerRuntimeVersion", info.name + "://" + info.version);
  node_info.set("kubeletVersion", options_.version);
  node_info.set("kubeProxyVersion", "");
  node_info.set("operatingSystem", "linux");
  node_info.set("architecture", machine_.architecture);
  status.set("nodeInfo", std::move(node_info));
  status.set("features", Value::object({{"supplementalGroupsPolicy", true}}));
  Value abilities = Value::object({{"recursiveReadOnlyMounts", true}, {"userNamespaces", true}});
  Value handlers = Value::array();
  for (const char* name : {"", "skiff"}) {
    handlers.push_back(Value::object({{"name", name}, {"features", abilities}}));
  }
  for (const std::string& name : info.handlers) {
    handlers.push_back(Value::object({{"name", name}}));
  }
  status.set("runtimeHandlers", std::move(handlers));
  Value images = Value::array();
  if (const auto list = co_await images_.list()) {
    for (const runtime::Image& image : *list) {
      if (images.size() == kMaxImages) break;
      Value names = Value::array();
      for (const std::string& n : image.digests) names.push_back(n);
      for (const std::string& n : image.tags) names.push_back(n);
      Value entry = Value::object({{"names", std::move(names)}});
      entry.set("sizeBytes", static_cast<std::int64_t>(image.size));
      images.push_back(std::move(entry));
    }
  }
  status.set("images", std::move(images));
  co_return status;
}

Task<void> NodeReporter::register_node() {
  Value node = Value::object({{"apiVersion", "v1"}, {"kind", "Node"}});
  Value labels = Value::object({{"beta.kubernetes.io/arch", Value(machine_.architecture)},
                                {"beta.kubernetes.io/os", "linux"},
                                {"kubernetes.io/arch", Value(machine_.architecture)},
                                {"kubernetes.io/hostname", Value(options_.node_name)},
                                {"kubernetes.io/os", "linux"}});
  for (const auto& [k, v] : options_.node_labels) labels.set(k, v);
  // Publishes the directory in which the local-path provisioner creates volumes.
  Value notes = Value::object({{"skiff.io/local-path", Value(options_.storage_dir)}});
  Value changed = notes;  // on an existing Node, an empty value removes the entry
  for (const auto& [k, v] : options_.node_annotations) {
    if (!v.empty()) notes.set(k, v);
    changed.set(k, v.empty() ? Value() : Value(v));
  }
  Value metadata = Value::object({{"labels", labels}, {"annotations", std::move(notes)}});
  const Value reported =
      Value::object({{"labels", std::move(labels)}, {"annotations", std::move(changed)}});
  metadata.set("name", options_.node_name);
  node.set("metadata", std::move(metadata));
  const client::Ref ref = kNodes.at("", options_.node_name);
  for (std::string last_failure;;) {
    Result<ObjectPtr> known = co_await client_.get(ref);
    if (!known && known.error().code == Code::not_found) {
      Value fresh = node;
      fresh.set("status", co_await make_status(Value()));
      for (const std::string& t : options_.node_taints) {
        fresh.member("spec").member("taints").push_back(taint(t));
      }
      if (!network_ready_) fresh.member("status").erase("conditions");
      known = co_await client_.create(kNodes, std::move(fresh));
    } else if (known) {
      Value patch = Value::object({{"metadata", reported}});
      known = co_await client_.patch(ref, api::PatchType::merge, std::move(patch));
    }
    if (known && !network_ready_) co_return;
    if (known && co_await write_status()) co_return;
    if (!known && last_failure != known.error().message) {
      last_failure = known.error().message;
      log::warn("kubelet", "failed to register node; retrying", {{"error", known.error()}});
    }
    co_await env_.clock->sleep_for(1s);
  }
}

Task<void> NodeReporter::report() {
  for (;;) {
    const Result<void> written = co_await write_status();
    if (written) co_return;
    log::warn("kubelet", "failed to update node status", {{"error", written.error()}});
    co_await env_.clock->sleep_for(1s);
  }
}

Task<void> NodeReporter::try_report() {
  const Result<void> written =
      co_await with_timeout(*env_.clock, 2s, "node status", write_status());
  outdated_ = !written;
}

Task<Result<void>> NodeReporter::write_status() {
  const Mutex::Lock lock = co_await status_mutex_.lock();
  const client::Ref ref = kNodes.at("", options_.node_name);
  SKIFF_CO_TRY(const ObjectPtr node, co_await client_.get(ref));
  Value status = co_await make_status((*node)["status"]);
  reported_ = true;
  // Skip updates that change only heartbeat times: the Lease already shows liveness.
  Value without_heartbeat = status;
  for (Value& c : without_heartbeat.member("conditions").mutable_items())
    c.erase("lastHeartbeatTime");
  const TimePoint now = env_.clock->now();
  if (covers((*node)["status"], without_heartbeat)) {
    status_written_ = now;
    co_return Result<void>();
  }
  Value patch = Value::object();
  // Patches merge addresses by their type, which the two of a dual-stack node share.
  status.member("addresses").push_back(Value::object({{"$patch", "replace"}}));
  patch.set("status", std::move(status));
  SKIFF_CO_CHECK(
      co_await client_.patch(ref.sub("status"), api::PatchType::strategic, std::move(patch)));
  status_written_ = now;
  co_return Result<void>();
}

Task<void> NodeReporter::renew_lease() {
  const client::Ref ref = kLeases.at("kube-node-lease", options_.node_name);
  const std::string now = format_micro_time(env_.clock->wall());
  if (lease_.is_null()) {
    const Result<ObjectPtr> known = co_await client_.get(ref);
    if (known) lease_ = (*known)->root();
  }
  Result<ObjectPtr> written = Error{Code::internal, ""};
  if (lease_.is_null()) {
    Value lease = Value::object({{"apiVersion", "coordination.k8s.io/v1"}, {"kind", "Lease"}});
    Value metadata = Value::object({{"name", Value(options_.node_name)}});
    metadata.set("namespace", "kube-node-lease");
    if (const auto node = co_await client_.get(kNodes.at("", options_.node_name))) {
      Value owner = Value::object({{"apiVersion", "v1"}, {"kind", "Node"}});
      owner.set("name", options_.node_name);
      owner.set("uid", (*node)->uid());
      metadata.set("ownerReferences", Value::array({std::move(owner)}));
    }
    lease.set("metadata", std::move(metadata));
    Value spec = Value::object({{"holderIdentity", Value(options_.node_name)}});
    spec.set("leaseDurationSeconds", kLeaseSeconds);
    spec.set("renewTime", now);
    lease.set("spec", std::move(spec));
    written = co_await client_.create(ref.at("kube-node-lease", ""), std::move(lease));
  } else {
    Value lease = lease_;
    lease.member("spec").set("renewTime", now);
    lease.member("spec").set("holderIdentity", options_.node_name);
    written = co_await client_.update(ref, std::move(lease));
  }
  if (written) {
    lease_ = (*written)->root();
  } else {
    lease_ = Value();  // conflict or deleted: read it again
    log::debug("kubelet", "failed to renew node lease", {{"error", written.error()}});
  }
}

Task<void> NodeReporter::run() {
  for (;;) {
    co_await renew_lease();
    const Result<ObjectPtr> node = co_await client_.get(kNodes.at("", options_.node_name));
    const bool due = outdated_ || env_.clock->now() - status_written_ >= kStatusInterval ||
                     (node && is_thought_silent(**node));
    // A node whose network is late is first reported when that is there, or takes too long.
    if (reported_ && due) {
      outdated_ = false;
      const Result<void> written = co_await write_status();
      outdated_ = outdated_ || !written;
      if (!written)
        log::warn("kubelet", "failed to update node status", {{"error", written.error()}});
    }
    co_await env_.clock->sleep_for(kLeaseInterval);
  }
}

}  // namespace skiff::kubelet
