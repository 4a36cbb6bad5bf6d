#include "node/node.hpp"

#include <sys/utsname.h>
#include <unistd.h>

#include "node/pressure.hpp"
#include "pod/status_writer.hpp"
#include "skiff/api/editors/coordination.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/extended_resources.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/version.hpp"
#include "skiff/api/wellknown/node_metadata.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/cgroup.hpp"
#include "spec/resources.hpp"

namespace skiff::kubelet {
namespace {

using api::Quantity;
using StatusEditor = api::Editor<corev1::NodeStatus>;

constexpr Duration kLeaseInterval = 10s;
constexpr int kLeaseSeconds = 40;
constexpr const char* kLeaseWriter = "skiff.io/machine";
constexpr std::size_t kMaxImages = 50, kMaxImageNames = 5;  // as many as upstream reports

std::string first_line(const char* path) {
  const std::string text = files::read_or_empty(path);
  return text.substr(0, text.find('\n'));
}

std::string os_release_name() {
  constexpr std::string_view kKey = "PRETTY_NAME=";
  const std::string text = files::read_or_empty("/etc/os-release");
  for (const std::string_view line : split_nonempty(text, "\n")) {
    if (!line.starts_with(kKey)) continue;
    std::string name(line.substr(kKey.size()));
    std::erase(name, '"');
    return name;
  }
  return "Linux";
}

Document<corev1::NodeSystemInfo> read_machine() {
  utsname names{};
  ::uname(&names);
  const std::string uuid = first_line("/sys/class/dmi/id/product_uuid");
  const std::string machine_id = first_line("/etc/machine-id");
  Document<corev1::NodeSystemInfo> info;
  info.edit()
      .set_machine_id(machine_id)
      .set_system_uuid(uuid.empty() ? machine_id : uuid)
      .set_boot_id(first_line("/proc/sys/kernel/random/boot_id"))
      .set_kernel_version(std::string(names.release))
      .set_os_image(os_release_name())
      .set_operating_system("linux")
      .set_architecture(kArchitecture);
  if (const auto swap = read_node_usage().swap_total) info.edit().swap().set_capacity(swap);
  return info;
}

// Returns `capacity` minus reservations and the hard eviction threshold.
Quantity allocatable_of(Quantity capacity, const Options& options, const std::string& resource) {
  Quantity remaining = capacity;
  if (options.reserved.contains(resource))
    remaining -= *Quantity::parse(options.reserved.at(resource));
  const auto thresholds = parse_thresholds(options.eviction_hard);
  for (const Threshold& t : thresholds ? *thresholds : std::vector<Threshold>()) {
    if ((resource == "memory" && t.signal == "memory.available") ||
        (resource == "ephemeral-storage" && t.signal == "nodefs.available")) {
      remaining -= Quantity::of(static_cast<std::int64_t>(t.minimum(capacity.value())));
    }
  }
  return remaining;
}

Document<corev1::NodeStatus> without_heartbeats(corev1::NodeStatus status) {
  Document<corev1::NodeStatus> out(status);
  for (const auto& condition : out.edit().conditions().items())
    condition.clear_last_heartbeat_time();
  return out;
}

std::size_t node_status_hash(corev1::NodeStatus status) {
  return std::hash<std::string>()(api::to_json(without_heartbeats(status).json()));
}

// An agent's release follows the cluster's, also after the kubelet has started.
std::string with_current_release(const std::string& version) {
  constexpr std::string_view kMark = "+skiff";
  const std::size_t mark = version.find(kMark);
  if (mark == std::string::npos) return version;
  return api::git_version() + version.substr(mark + kMark.size());
}

}  // namespace

Document<corev1::Taint> parse_taint(const std::string& text) {
  const std::size_t colon = std::min(text.rfind(':'), text.size());
  const std::size_t equals = std::min(text.find('='), colon);
  const Value effect(text.substr(std::min(colon + 1, text.size())));
  Document<corev1::Taint> taint;
  taint.edit().set_key(text.substr(0, equals));
  if (equals + 1 < colon) taint.edit().set_value(text.substr(equals + 1, colon - equals - 1));
  taint.edit().set_effect(corev1::TaintEffect(effect));
  return taint;
}

runtime::Resources limits_of_all_pods(const Options& options) {
  const auto limit = [&](const std::string& name, std::int64_t capacity) -> std::int64_t {
    if (!options.reserved.contains(name)) return -1;
    if (options.capacity.contains(name))
      capacity = Quantity::parse(options.capacity.at(name))->value();
    const std::int64_t remaining = capacity - Quantity::parse(options.reserved.at(name))->value();
    return remaining > 0 ? remaining : -1;
  };
  runtime::Resources out;
  const Quantity cpus = options.capacity.contains("cpu")
                            ? *Quantity::parse(options.capacity.at("cpu"))
                            : Quantity::of(::sysconf(_SC_NPROCESSORS_ONLN));
  out.cpu_shares = cpu_shares_of(allocatable_of(cpus, options, "cpu").milli_value());
  out.memory_limit_bytes = limit("memory", physical_memory_bytes());
  out.pids_limit = limit("pid", static_cast<std::int64_t>(read_node_usage().max_processes));
  return out;
}

NodeReporter::NodeReporter(Env env, client::Client& client, runtime::Runtime& runtime,
                           runtime::ImageService& images, client::EventRecorder& events,
                           const Options& options)
    : env_(env),
      nodes_(client),
      leases_(client),
      runtime_(runtime),
      images_(images),
      events_(events),
      options_(options),
      lost_claims_(env, client, options),
      machine_(read_machine()) {
  machine_name_ = fmt::format("{} (boot {:.8})", options.node_ip, machine_->boot_id());
  capacity_ = {{"cpu", fmt::to_string(::sysconf(_SC_NPROCESSORS_ONLN))},
               {"memory", binary_quantity(physical_memory_bytes())},
               {"ephemeral-storage", binary_quantity(read_disk_usage(options.root_dir).capacity)},
               {"pods", fmt::to_string(options.max_pods)}};
  for (const auto& [name, amount] : options.capacity) capacity_[name] = amount;
  Quantity huge_pages;
  for (const auto& [page, total] : sys::huge_pages(sys::real_system())) {
    capacity_["hugepages-" + binary_quantity(page)] = binary_quantity(total);
    huge_pages += Quantity::of(total);
  }
  for (const auto& [name, amount] : capacity_) {
    Quantity remaining = allocatable_of(*Quantity::parse(amount), options, name);
    if (name == "memory") remaining -= huge_pages;
    allocatable_[name] = remaining.negative() ? "0" : remaining.to_string();
  }
}

void NodeReporter::event(std::string_view type, std::string_view reason, std::string message) {
  Document<corev1::Node> node;
  node.edit().metadata().set_name(key_.name).set_uid(uid_);
  events_.event(node.json(), type, reason, std::move(message));
}

void NodeReporter::record_state(const std::string& reason) {
  event("Normal", reason, fmt::format("Node {} status is now: {}", key_.name, reason));
}

void NodeReporter::record_changes(corev1::NodeStatus before, corev1::NodeStatus after) {
  const std::string boot_id = before.node_info().boot_id();
  if (!boot_id.empty() && boot_id != machine_->boot_id()) {
    event("Warning", "Rebooted",
          fmt::format("Node {} has been rebooted, boot id: {}", key_.name, machine_->boot_id()));
  }
  for (const auto condition : after.conditions()) {
    if (api::find_condition(before, condition.type()).status() == condition.status()) continue;
    constexpr std::string_view kPrefix = "Kubelet";  // of each reason in add_conditions()
    record_state("Node" + condition.reason().substr(kPrefix.size()));
  }
}

void NodeReporter::set_ready(bool ready, std::string message) {
  ready_ = ready;
  not_ready_message_ = std::move(message);
}

void NodeReporter::add_conditions(corev1::NodeStatus before, StatusEditor status) const {
  const std::string now = format_time(env_.clock->wall());
  const runtime::RuntimeInfo info = runtime_.info();
  std::string not_ready_message = read_extras_ ? read_extras_().network_problem : "";
  if (!disk_failure_.empty()) not_ready_message = disk_failure_;
  const bool ready = info.ready && ready_ && not_ready_message.empty();
  if (!info.ready || !ready_) not_ready_message = !info.ready ? info.message : not_ready_message_;
  const auto add = [&](const char* type, bool value, const char* reason, std::string message) {
    const char* text = value ? "True" : "False";
    const std::string since =
        api::transition_time(api::find_condition(before, type).json(), text, now);
    status.conditions()
        .add()
        .set_type(type)
        .set_status(text)
        .set_last_heartbeat_time(now)
        .set_last_transition_time(since)
        .set_reason(reason)
        .set_message(std::move(message));
  };
  const auto pressure = [&](const char* type, const char* bad, const char* bad_message,
                            const char* good, const char* good_message) {
    const bool under_pressure = pressures_ != nullptr && pressures_->contains(type);
    add(type, under_pressure, under_pressure ? bad : good,
        under_pressure ? bad_message : good_message);
  };
  pressure("MemoryPressure", "KubeletHasInsufficientMemory",
           "kubelet has insufficient memory available", "KubeletHasSufficientMemory",
           "kubelet has sufficient memory available");
  pressure("DiskPressure", "KubeletHasDiskPressure", "kubelet has disk pressure",
           "KubeletHasNoDiskPressure", "kubelet has no disk pressure");
  pressure("PIDPressure", "KubeletHasInsufficientPID", "kubelet has insufficient PID available",
           "KubeletHasSufficientPID", "kubelet has sufficient PID available");
  add("Ready", ready, ready ? "KubeletReady" : "KubeletNotReady",
      ready ? "kubelet is posting ready status" : not_ready_message);
}

void NodeReporter::add_extras(corev1::NodeStatus before, StatusEditor status) {
  const Extras extras = read_extras_ ? read_extras_() : Extras();
  // An administrator adds and removes extended resources in the capacity alone. A null removes.
  for (const auto [name, amount] : before.allocatable()) {
    if (api::is_extended_resource(name)) status.allocatable().set(name, Value());
  }
  for (const auto [key, amount] : before.capacity()) {
    const std::string name(key);
    if (capacity_.contains(name)) continue;
    Value current = name.starts_with("hugepages-") ? Value() : Value(amount);
    if (!reported_ && extras.reset_extended_resources && api::is_extended_resource(name))
      current = Value("0");
    if (current != amount) status.capacity().set(name, Value(current));
    status.allocatable().set(name, std::move(current));
  }
  for (const auto& [name, count] : extras.devices) {
    status.capacity().set(name, Value(fmt::to_string(count.capacity)));
    status.allocatable().set(name, Value(fmt::to_string(count.healthy)));
  }
  if (extras.volumes_in_use.empty() && before.volumes_in_use().empty()) return;
  status.set_volumes_in_use(extras.volumes_in_use);
}

void NodeReporter::add_node_info(StatusEditor status) const {
  runtime::RuntimeInfo info = runtime_.info();
  std::ranges::sort(info.handlers, {}, &runtime::Handler::name);
  status.set_node_info(*machine_);
  status.node_info()
      .set_container_runtime_version(info.name + "://" + info.version)
      .set_kubelet_version(with_current_release(options_.version))
      .set_kube_proxy_version("");
  // Upstream's scheduler and admission refuse these features on a node that does not declare them.
  for (const std::string gate :
       {"InPlacePodLevelResourcesVerticalScaling", "InPlacePodVerticalScalingInitContainers",
        "RestartAllContainersOnContainerExits"}) {
    if (api::feature_enabled("NodeDeclaredFeatures") && api::feature_enabled(gate))
      status.declared_features().add(gate);
  }
  status.features().set_supplemental_groups_policy(info.supplemental_groups_policy);
  status.runtime_handlers().reset();
  for (const runtime::Handler& handler : info.handlers) {
    const auto features = status.runtime_handlers().add().set_name(handler.name).features();
    features.set_recursive_read_only_mounts(handler.recursive_read_only_mounts);
    features.set_user_namespaces(handler.user_namespaces);
  }
}

Task<Document<corev1::NodeStatus>> NodeReporter::make_status(corev1::NodeStatus before) {
  Document<corev1::NodeStatus> out;
  const StatusEditor status = out.edit();
  for (const auto& [name, amount] : capacity_) status.capacity().set(name, Value(amount));
  for (const auto& [name, amount] : allocatable_) status.allocatable().set(name, Value(amount));
  add_extras(before, status);
  add_conditions(before, status);
  for (const std::string& ip : {options_.node_ip, options_.second_node_ip}) {
    if (!ip.empty()) status.addresses().add().set_type("InternalIP").set_address(ip);
  }
  for (const std::string& ip : options_.external_ips) {
    status.addresses().add().set_type("ExternalIP").set_address(ip);
  }
  status.addresses().add().set_type("Hostname").set_address(options_.node_name);
  status.daemon_endpoints().kubelet_endpoint().set_port(options_.port);
  add_node_info(status);
  // A runtime that hangs must not delay the Lease.
  auto list = co_await with_timeout(*env_.clock, 1s, "image list", images_.list());
  if (!list) co_return out;
  std::ranges::sort(*list, std::greater(),
                    [](const runtime::Image& i) { return std::tie(i.size, i.id); });
  list->resize(std::min(list->size(), kMaxImages));
  status.images().reset();
  for (const runtime::Image& image : *list) {
    std::vector<std::string> names = image.digests;
    names.insert(names.end(), image.tags.begin(), image.tags.end());
    names.resize(std::min(names.size(), kMaxImageNames));
    status.images().add().set_names(names).set_size_bytes(image.size);
  }
  co_return out;
}

Document<corev1::Node> NodeReporter::make_node() const {
  Document<corev1::Node> node;
  const auto metadata = node.edit().metadata().set_name(options_.node_name);
  const auto labels = metadata.labels();
  labels.set("beta.kubernetes.io/arch", machine_->architecture());
  labels.set("beta.kubernetes.io/os", "linux");
  labels.set("kubernetes.io/arch", machine_->architecture());
  labels.set("kubernetes.io/hostname", options_.node_name);
  labels.set("kubernetes.io/os", "linux");
  for (const auto& [key, value] : options_.node_labels) labels.set(key, value);
  // Publishes the directory in which the local-path provisioner creates volumes.
  if (!options_.upstream_cluster) {
    metadata.annotations().set("skiff.io/local-path", options_.default_storage_dir.empty()
                                                          ? options_.storage_dir
                                                          : options_.default_storage_dir);
  }
  // Without it, kube-controller-manager attaches no volumes to the node.
  metadata.annotations().set("volumes.kubernetes.io/controller-managed-attach-detach", "true");
  for (const auto& [key, value] : options_.node_annotations) {
    if (!value.empty()) metadata.annotations().set(key, value);
  }
  return node;
}

Task<void> NodeReporter::register_node() {
  for (std::string last_failure;;) {
    Result<Ptr<corev1::Node>> known = co_await nodes_.get(key_);
    Document<corev1::Node> node = make_node();
    const bool is_new = !known && known.error().code == Code::not_found;
    Document<corev1::NodeStatus> status;
    if (is_new) {
      status = co_await make_status(api::absent<corev1::NodeStatus>());
      if (!ready_) status.edit().clear_conditions();
      node.edit().set_status(*status);
      if (!options_.provider_id.empty()) node.edit().spec().set_provider_id(options_.provider_id);
      for (const std::string& text : options_.node_taints) {
        node.edit().spec().taints().add(parse_taint(text));
      }
      known = co_await nodes_.create(std::move(node));
    } else if (known) {
      // Only the presence of a role counts, but pods select its value, which is "true" in k3s.
      for (const auto& [key, value] : options_.node_labels) {
        const bool is_role = key.starts_with("node-role.kubernetes.io/") && value.empty();
        if (is_role && (*known)->labels().contains(key)) node.edit().metadata().labels().erase(key);
        if (!wellknown::is_balancer_label(key)) continue;
        node.edit().metadata().labels().erase(key);
        if ((*known)->labels()[key] == value) continue;
        log::warn("kubelet",
                  "this label is set only when a node first registers; use kubectl label",
                  {{"label", key}});
      }
      Value annotations = node->annotations().json();
      for (const auto& [key, value] : options_.node_annotations) {
        if (value.empty()) annotations.set(key, Value());  // which a merge patch removes
      }
      node.edit().metadata().set_annotations(api::MapView<std::string>(annotations));
      known = co_await nodes_.patch(key_, api::PatchType::merge, std::move(node));
    }
    if (known && std::exchange(uid_, (*known)->uid()).empty())
      event("Normal", "Starting", "Starting kubelet.");
    if (known && is_new) record_changes(api::absent<corev1::NodeStatus>(), *status);
    // An unchanged Node's revision may be very old, so a first registration of one leaves this.
    if (known && (is_new || existed_at_ != 0)) existed_at_ = client::revision_of(*known->object());
    if (known && !ready_) co_return;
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
  (void)co_await with_timeout(*env_.clock, 2s, "node status", write_status());  // run() retries
}

// Ignores heartbeat times: the Lease already shows liveness.
bool NodeReporter::is_current(corev1::Node node, corev1::NodeStatus status) const {
  // What the API server has dropped or changed is not sent again and again.
  if (last_write_.first == node.resource_version() &&
      last_write_.second == node_status_hash(status))
    return true;
  Document<corev1::NodeStatus> rest = without_heartbeats(status);
  rest.edit().clear_addresses();
  return node.status().addresses().json() == status.addresses().json() &&
         covers(node.status().json(), rest.json());
}

Task<Result<void>> NodeReporter::write_status() {
  const Mutex::Lock lock = co_await status_mutex_.lock();
  SKIFF_CO_TRY(const auto node, co_await nodes_.get(key_));
  const corev1::NodeStatus before = node->status();
  Document<corev1::NodeStatus> status = co_await make_status(before);
  reported_ = true;
  if (is_current(*node, *status)) co_return Result<void>();
  Document<corev1::Node> patch;
  patch.edit().set_status(*status);
  // Patches merge addresses by their type, which the two of a dual-stack node share.
  patch.edit().status().addresses().add().json().set("$patch", "replace");
  SKIFF_CO_TRY(const auto written,
               co_await nodes_.patch(key_, api::PatchType::strategic, std::move(patch), "status"));
  last_write_ = {written->resource_version(), node_status_hash(*status)};
  record_changes(before, *status);
  co_return Result<void>();
}

Task<Result<void>> NodeReporter::reconcile(Ptr<corev1::Node> node) {
  if (node->spec().unschedulable() != unschedulable_) {
    unschedulable_ = !unschedulable_;
    record_state(unschedulable_ ? "NodeNotSchedulable" : "NodeSchedulable");
  }
  const Document<corev1::NodeStatus> status = co_await make_status(node->status());
  if (!is_current(*node, *status)) SKIFF_CO_CHECK(co_await write_status());
  const Document<corev1::Node> own = make_node();
  for (const std::string_view label : {"kubernetes.io/os", "kubernetes.io/arch"}) {
    if (node->labels()[label] == own->labels()[label]) continue;
    Document<corev1::Node> patch;
    patch.edit().metadata().labels().set(label, own->labels()[label]);
    SKIFF_CO_CHECK(co_await nodes_.patch(key_, api::PatchType::merge, std::move(patch)));
  }
  co_return Result<void>();
}

std::string NodeReporter::duplicate_machines() const {
  if (!foreign_.repeated || env_.clock->now() >= foreign_.expires) return "";
  // Both machines publish this, so they must agree on the order.
  return fmt::format("{} and {}", std::min(machine_name_, foreign_.machine),
                     std::max(machine_name_, foreign_.machine));
}

// One foreign renewal may be from before a reboot, or from a restored snapshot.
void NodeReporter::note_lease_writer(api::coordinationv1::Lease lease) {
  const auto& writer = lease.annotations()[kLeaseWriter];
  const auto& renewed = lease.spec().renew_time();
  if (writer.empty() || writer == machine_name_ || renewed == foreign_.renew_time) return;
  const TimePoint now = env_.clock->now();
  const bool reported = !duplicate_machines().empty();
  const bool repeated =
      now < foreign_.expires && writer == foreign_.machine && renewed > foreign_.renew_time;
  foreign_ = {writer, renewed, now + std::chrono::seconds(kLeaseSeconds), reported || repeated};
  if (reported || !repeated) return;
  log::error("kubelet", "another machine runs as this node, with a copy of its data directory",
             {{"machine", writer}});
  event("Warning", "DuplicateNode", "Two machines run as this node: " + duplicate_machines());
}

Task<Result<void>> NodeReporter::renew_lease() {
  const api::NamespacedName key{"kube-node-lease", options_.node_name};
  auto known = std::exchange(lease_, nullptr);  // after a failure, it is read again
  if (!known) {
    const auto stored = co_await leases_.get(key);
    if (stored) known = *stored;
    if (stored) note_lease_writer(*known);
  }
  Document<api::coordinationv1::Lease> next;
  if (known) next = Document(*known);
  next.edit().metadata().set_name(key.name).set_namespace(key.ns);
  next.edit().metadata().annotations().set(kLeaseWriter, machine_name_);
  if (next->metadata().owner_references().empty()) {
    SKIFF_CO_TRY(const auto node, co_await nodes_.get(key_));
    const auto owner = next.edit().metadata().owner_references().add();
    owner.set_api_version("v1").set_kind("Node").set_name(key_.name).set_uid(node->uid());
  }
  next.edit()
      .spec()
      .set_holder_identity(key_.name)
      .set_lease_duration_seconds(kLeaseSeconds)
      .set_renew_time(format_micro_time(env_.clock->wall()));
  auto writing = known ? leases_.update(std::move(next)) : leases_.create(std::move(next));
  SKIFF_CO_TRY(lease_, co_await std::move(writing));
  co_return Result<void>();
}

// `node` was read just after renew_lease().
Task<bool> NodeReporter::needs_registration(Result<Ptr<corev1::Node>> node) {
  if (options_.upstream_cluster) co_return false;
  if (node) {
    const std::int64_t revision = client::revision_of(*node->object());
    existed_at_ = std::max(revision, lease_ ? client::revision_of(*lease_.object()) : existed_at_);
    co_return revision < std::exchange(node_revision_, revision);
  }
  if (node.error().code != Code::not_found) co_return false;
  if (options_.registers_after_deletion) co_return true;
  if (existed_at_ == 0) co_return false;
  // A restore or a reset makes the revisions jump (store/history_fork.hpp). Missing history would
  // prove nothing: it expires, and a server that has just joined has none.
  constexpr std::int64_t kMinJump = 1'000'000;
  const auto list = co_await nodes_.list(key_.ns, {.field_selector = "metadata.name=" + key_.name});
  if (!list || !list->items.empty()) co_return false;
  const auto newest = parse_integer<std::int64_t>(list->resource_version);
  if (!newest) co_return false;
  if (*newest < existed_at_ || *newest - existed_at_ > kMinJump) co_return true;
  log::warn("kubelet", "the Node was deleted; restart skiff to register it again");
  existed_at_ = 0;
  co_return false;
}

Task<void> NodeReporter::run(std::function<void()> on_registered) {
  co_await race(send_heartbeats(std::move(on_registered)), lost_claims_.run());
}

Task<void> NodeReporter::send_heartbeats(std::function<void()> on_registered) {
  for (;;) {
    Result<void> renewed = co_await renew_lease();
    if (!renewed) renewed = co_await renew_lease();
    if (!renewed) log::debug("kubelet", "failed to renew node lease", {{"error", renewed.error()}});
    const auto node = co_await nodes_.get(key_);
    if (node) lost_claims_.observe(*node);
    const bool lost = co_await needs_registration(node);
    deleted_ = !lost && !node && node.error().code == Code::not_found && existed_at_ == 0;
    if (lost) {
      log::info("kubelet", "the Node is missing or was reverted; registering it again");
      co_await register_node();
      on_registered();
    }
    // The first report waits until the pod network is ready, or has taken too long.
    if (reported_ && (lost || node)) {
      auto writing = lost ? write_status() : reconcile(*node);
      const Result<void> written = co_await std::move(writing);
      if (!written)
        log::warn("kubelet", "failed to update node status", {{"error", written.error()}});
    }
    co_await env_.clock->sleep_for(kLeaseInterval);
  }
}

}  // namespace skiff::kubelet
