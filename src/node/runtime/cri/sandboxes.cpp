// Pod sandbox lifecycle operations.
#include <unistd.h>

#include <csignal>

#include "cri/codec.hpp"
#include "cri/runtime_impl.hpp"
#include "cri/shim_client.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/kernel.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/lib/linux/users.hpp"

namespace skiff::runtime {
namespace {

using protocol::Frame;
using protocol::Message;
using protocol::Tag;
using protocol::Type;

Result<void> validate_sandbox_config(const SandboxConfig& config) {
  auto is_file_name = [](const std::string& s) {
    return !s.empty() && s.find('/') == std::string::npos && s != "." && s != "..";
  };
  if (!is_file_name(config.uid)) return Error{Code::invalid, "sandbox: the pod's uid is missing"};
  if (std::find(std::begin(qos_classes), std::end(qos_classes), config.qos_class) ==
      std::end(qos_classes)) {
    return Error{Code::invalid, "sandbox: unknown QoS class \"" + config.qos_class + "\""};
  }
  if (!config.runtime_handler.empty() && config.runtime_handler != "skiff") {
    return Error{Code::not_found, "no runtime for \"" + config.runtime_handler +
                                      "\" is configured; handlers other than skiff need a CRI "
                                      "runtime (--container-runtime-endpoint)"};
  }
  for (const auto& [name, value] : config.sysctls) {
    // Dots and slashes are swapped in the path, so "//" would become "..".
    if (name.find("..") != std::string::npos || name.find("//") != std::string::npos ||
        name.starts_with('/')) {
      return Error{Code::invalid, "sysctl \"" + name + "\" is not a valid name"};
    }
    bool network = name.starts_with("net.");
    bool ipc = name.starts_with("kernel.shm") || name.starts_with("kernel.msg") ||
               name == "kernel.sem" || name.starts_with("fs.mqueue.");
    if ((network && config.host_network) || (ipc && config.host_ipc) || (!network && !ipc)) {
      return invalid("sysctl \"" + name +
                     "\" is not namespaced, or the pod shares the host's namespace");
    }
  }
  return {};
}

}  // namespace

std::string cgroup_name(std::string_view state_dir) { return sys::node_cgroup_name(state_dir); }

Result<std::unique_ptr<Runtime>> make_runtime(Env env, RuntimeOptions options) {
  if (options.state_dir.empty() || options.data_dir.empty() || options.shim_command.empty()) {
    return Error{Code::invalid, "runtime: state_dir, data_dir and shim_command are required"};
  }
  if (::geteuid() != 0) {
    return Error{Code::forbidden,
                 "running containers requires root; start skiff as root, or disable the kubelet "
                 "(see `skiff check`)"};
  }
  auto cgroups =
      sys::make_cgroups(sys::real_system(), options.cgroup_parent, cgroup_name(options.state_dir));
  // In a user namespace, cgroups can only be created in a delegated subtree.
  if (!sys::user_range().maps_all_uids && (!cgroups || !(*cgroups)->create(shims_cgroup))) {
    log::info("runtime", "CPU and memory limits are not enforced: no permission to create cgroups");
    cgroups = sys::make_no_cgroups();
  }
  if (!cgroups) return cgroups.error();
  return std::unique_ptr<Runtime>(
      std::make_unique<RuntimeImpl>(env, std::move(options), std::move(*cgroups)));
}

RuntimeImpl::RuntimeImpl(Env env, RuntimeOptions options, std::unique_ptr<sys::Cgroups> cgroups)
    : env_(env),
      options_(std::move(options)),
      layout_{options_.state_dir, options_.data_dir, options_.state_dir + "/netns"},
      cgroups_(std::move(cgroups)),
      events_(env.executor, options_.max_events),
      qos_mutex_(env.executor),
      tasks_(env.executor) {}

Task<void> RuntimeImpl::close() {
  for (auto& [id, sandbox] : sandboxes_) {
    if (sandbox->shim) sandbox->shim->close();
  }
  events_.close();
  closed_.notify_all();
  co_await tasks_.join();
}

Task<void> RuntimeImpl::wait_closed() {
  constexpr Duration kGrace = 2s;
  while (!events_.closed()) co_await closed_.wait();
  co_await env_.clock->sleep_for(kGrace);
}

Task<Result<void>> RuntimeImpl::clean_up(std::string key, std::function<Result<void>()> work) {
  auto running = isolated_.run(std::move(key), IsolatedCalls::kNoLimit, std::move(work));
  const std::optional<Result<void>> done = co_await race_for(std::move(running), wait_closed());
  if (!done) co_return Error{Code::canceled, "the runtime was closed"};
  co_return *done;
}

RuntimeInfo RuntimeImpl::info() const {
  RuntimeInfo info;
  info.version = SKIFF_VERSION;
  info.ready = recovered_;
  if (!recovered_) info.message = "the runtime is still recovering container state";
  for (const char* name : {"", "skiff"}) {
    info.handlers.push_back(
        {name, sys::supports_recursive_read_only(), sys::supports_idmapped_mounts()});
  }
  return info;
}

std::string RuntimeImpl::cgroup_path(const SandboxConfig& pod) const {
  const auto directories = cgroups_->directories(pod_cgroup(pod));
  if (directories.empty()) return "";
  return directories.front().second.substr(
      cgroups_->layout().hierarchies.front().mount_point.size());
}

std::string RuntimeImpl::new_id() {
  std::uint8_t bytes[32];
  env_.random->fill(bytes);
  return to_hex({reinterpret_cast<const char*>(bytes), sizeof bytes});
}

void RuntimeImpl::emit_event(RuntimeEvent::Type type, const SandboxRecord& sandbox,
                             std::string container_id) {
  RuntimeEvent event;
  event.type = type;
  event.sandbox_id = sandbox.status.id;
  event.container_id = std::move(container_id);
  event.pod_uid = sandbox.status.config.uid;
  if (!events_.try_push(std::move(event)) && !events_.closed()) events_lost_ = true;
}

Task<std::optional<RuntimeEvent>> RuntimeImpl::next_event() {
  if (events_lost_) {
    events_lost_ = false;
    while (events_.try_pop()) {
    }
    co_return RuntimeEvent{};
  }
  co_return co_await events_.pop();
}

Result<SandboxPtr> RuntimeImpl::find_sandbox(const std::string& id) const {
  auto it = sandboxes_.find(id);
  if (it == sandboxes_.end()) return Error{Code::not_found, "sandbox \"" + id + "\" not found"};
  return it->second;
}

Result<SandboxStatus> RuntimeImpl::sandbox_status(const std::string& id) const {
  SKIFF_TRY(SandboxPtr sandbox, find_sandbox(id));
  return sandbox->status;
}

std::vector<SandboxStatus> RuntimeImpl::list_sandboxes() const {
  std::vector<SandboxStatus> out;
  for (const auto& [id, sandbox] : sandboxes_) out.push_back(sandbox->status);
  return out;
}

std::vector<std::string> RuntimeImpl::containers_of(const std::string& sandbox_id) const {
  std::vector<std::string> out;
  for (const auto& [id, c] : containers_) {
    if (c->status.sandbox_id == sandbox_id) out.push_back(id);
  }
  return out;
}

Task<Result<std::string>> RuntimeImpl::run_sandbox(SandboxConfig config) {
  config.drop_metadata();
  return uninterrupted("run sandbox", do_run_sandbox(std::move(config)));
}

std::int64_t RuntimeImpl::allocate_id_range() {
  std::set<std::int64_t> taken = id_ranges_;
  for (const auto& [id, sandbox] : sandboxes_) taken.insert(sandbox->status.config.host_id_base);
  std::int64_t base = SandboxConfig::id_mapping_size;  // the first range is the host's own
  while (taken.contains(base)) base += SandboxConfig::id_mapping_size;
  id_ranges_.insert(base);
  return base;
}

Task<Result<std::string>> RuntimeImpl::do_run_sandbox(SandboxConfig config) {
  SKIFF_CO_CHECK(validate_sandbox_config(config));
  config.host_id_base = config.user_namespace ? allocate_id_range() : 0;
  const ScopeExit release_range([this, base = config.host_id_base] { id_ranges_.erase(base); });
  SandboxContext context;
  context.layout = layout_;
  context.config = config;
  context.id = new_id();
  context.created_at = env_.clock->wall();
  context.shim_command = options_.shim_command;
  context.cgroups = cgroups_.get();
  SKIFF_CO_CHECK(co_await env_.blocking->run([context] { return start_sandbox(context); }));

  auto sandbox = std::make_shared<SandboxRecord>(env_.executor);
  sandbox->status.id = context.id;
  sandbox->status.config = std::move(config);
  sandbox->status.created_at = context.created_at;
  if (!context.config.host_network) sandbox->status.netns_path = layout_.netns(context.id);
  Result<void> connected = co_await connect(sandbox, layout_.sandbox(context.id));
  if (connected) {
    connected = write_text(layout_.sandbox(context.id) + "/ready", "");
  }
  if (!connected) {
    if (sandbox->shim) sandbox->shim->close();
    co_await remove_incomplete(context.id);
    co_return connected.error();
  }
  sandbox->status.state = SandboxState::ready;
  sandboxes_[context.id] = sandbox;
  // close() did not know this sandbox yet, and waits for the reader of its shim.
  if (events_.closed()) sandbox->shim->close();
  emit_event(RuntimeEvent::Type::sandbox_started, *sandbox);
  co_await update_qos_shares();
  co_return context.id;
}

// Connects to the shim, starts reading from it, and performs the handshake.
Task<Result<void>> RuntimeImpl::connect(SandboxPtr sandbox, std::string directory) {
  auto shim = std::make_shared<ShimClient>(env_.executor);
  SKIFF_CO_CHECK(shim->connect(directory));
  sandbox->shim = shim;
  auto on_exit = [this, weak = std::weak_ptr(sandbox)](const Message& m) {
    if (auto s = weak.lock()) record_exit(s, m);
  };
  auto on_lost = [this, weak = std::weak_ptr(sandbox)] {
    if (auto s = weak.lock()) shim_lost(s);
  };
  tasks_.spawn("shim reader", ShimClient::run(shim, std::move(on_exit), std::move(on_lost)));
  auto request = shim->next_request();
  std::string frame = Frame(Type::hello, request).put(Tag::version, protocol::version).finish();
  auto response = co_await with_timeout(*env_.clock, kShimTimeout, "handshake with the pod's shim",
                                        shim->call(request, std::move(frame)));
  if (!response) {
    shim->close();
    co_return response.error();
  }
  sandbox->status.shim_pid = static_cast<int>((*response)->message.number(Tag::pid));
  sandbox->pause_pid = static_cast<int>((*response)->message.number(Tag::pause_pid));
  co_return Result<void>();
}

// Called when the connection is closed, either by us or because the shim died.
void RuntimeImpl::shim_lost(const SandboxPtr& sandbox) {
  sandbox->status.shim_pid = 0;
  if (sandbox->stopping || events_.closed() || sandbox->status.state != SandboxState::ready) return;
  log::warn("runtime", "shim exited unexpectedly; killing its containers",
            {{"sandbox", sandbox->status.id}, {"pod", sandbox->status.config.name}});
  // Containers that still run are orphaned, and nothing would report their exit.
  tasks_.spawn("clear after shim", [](RuntimeImpl* self, SandboxPtr s) -> Task<void> {
    auto stopped = co_await self->do_stop_sandbox(s);
    if (!stopped) {
      log::error("runtime", "failed to clean up after shim exit", {{"error", stopped.error()}});
    }
  }(this, sandbox));
}

Task<Result<void>> RuntimeImpl::stop_sandbox(std::string id) {
  auto sandbox = find_sandbox(id);
  if (!sandbox) co_return Result<void>();
  co_return co_await uninterrupted("stop sandbox", do_stop_sandbox(*sandbox));
}

// Tells the shim to kill its containers and exit. Kills the shim if it does not respond.
Task<void> RuntimeImpl::stop_shim(SandboxPtr sandbox) {
  // A shim outlives a broken connection. One that cannot be reached again is taken to have exited.
  const bool disconnected = sandbox->shim && !sandbox->shim->connected();
  if (disconnected && sandbox->status.state == SandboxState::ready && !events_.closed()) {
    if (!co_await connect(sandbox, layout_.sandbox(sandbox->status.id))) co_return;
  }
  auto shim = sandbox->shim;
  if (!shim || !shim->connected()) co_return;
  auto request = shim->next_request();
  std::string frame = Frame(Type::shutdown, request).finish();
  auto response = co_await with_timeout(*env_.clock, kShimTimeout, "stopping the pod's shim",
                                        shim->call(request, std::move(frame)));
  if (!response && response.error().code == Code::timeout && sandbox->status.shim_pid > 0) {
    log::warn("runtime", "shim did not exit in time; killing it",
              {{"sandbox", sandbox->status.id}});
    ::kill(sandbox->status.shim_pid, SIGKILL);
  }
  shim->close();
}

Task<Result<void>> RuntimeImpl::do_stop_sandbox(SandboxPtr sandbox) {
  const auto lock = co_await sandbox->mutex.lock();
  if (sandbox->released) co_return Result<void>();
  sandbox->stopping = true;
  co_await stop_shim(sandbox);
  const std::string id = sandbox->status.id;
  auto containers = containers_of(id);
  auto work = [layout = layout_, config = sandbox->status.config, id, containers,
               cgroups = cgroups_]() -> Result<void> {
    SKIFF_CHECK(release_sandbox(layout, config, id, containers, *cgroups));
    return write_text(layout.sandbox(id) + "/stopped", "");
  };
  SKIFF_CO_CHECK(co_await clean_up("release " + id, std::move(work)));
  sandbox->released = true;
  sandbox->shim.reset();
  sandbox->status.shim_pid = 0;
  const bool was_ready = sandbox->status.state == SandboxState::ready;
  sandbox->status.state = SandboxState::not_ready;
  // A dead shim cannot report exit statuses.
  for (const auto& cid : containers) {
    auto it = containers_.find(cid);
    if (it == containers_.end() || it->second->status.state != ContainerState::running) continue;
    load_exit_status(sandbox, cid);
    emit_event(RuntimeEvent::Type::container_exited, *sandbox, cid);
  }
  if (was_ready) emit_event(RuntimeEvent::Type::sandbox_stopped, *sandbox);
  co_await update_qos_shares();
  co_return Result<void>();
}

Task<Result<void>> RuntimeImpl::limit_all_pods(Resources limits) {
  all_pods_shares_ = std::exchange(limits.cpu_shares, 0);
  co_return co_await env_.blocking->run(
      [cgroups = cgroups_.get(), limits] { return limit_kubepods(*cgroups, limits); });
}

Task<void> RuntimeImpl::update_qos_shares() {
  const auto lock = co_await qos_mutex_.lock();
  std::uint64_t burstable = 0;
  for (const auto& [id, sandbox] : sandboxes_) {
    const SandboxStatus& s = sandbox->status;
    if (s.state == SandboxState::ready && s.config.qos_class == "burstable") {
      burstable += s.config.resources.cpu_shares;
    }
  }
  if (burstable == burstable_shares_ && all_pods_shares_ == 0) co_return;
  const std::uint64_t all_pods = std::exchange(all_pods_shares_, 0);
  const Result<void> set =
      co_await env_.blocking->run([burstable, all_pods, cgroups = cgroups_.get()] {
        return set_qos_shares(*cgroups, burstable, all_pods);
      });
  if (set) {
    burstable_shares_ = burstable;
  } else {
    log::warn("runtime", "failed to set the CPU shares of QoS classes", {{"error", set.error()}});
  }
}

Task<Result<void>> RuntimeImpl::remove_sandbox(std::string id) {
  return uninterrupted("remove sandbox", do_remove_sandbox(std::move(id)));
}

Task<Result<void>> RuntimeImpl::do_remove_sandbox(std::string id) {
  auto sandbox = find_sandbox(id);
  if (!sandbox) co_return Result<void>();
  SKIFF_CO_CHECK(co_await do_stop_sandbox(*sandbox));
  for (const auto& c : containers_of(id)) SKIFF_CO_CHECK(co_await do_remove_container(c));
  const SandboxConfig config = (*sandbox)->status.config;
  bool is_last_of_pod = std::none_of(sandboxes_.begin(), sandboxes_.end(), [&](const auto& other) {
    return other.first != id && other.second->status.config.uid == config.uid;
  });
  auto work = [layout = layout_, config, id, is_last_of_pod, cgroups = cgroups_]() -> Result<void> {
    if (is_last_of_pod) SKIFF_CHECK(cgroups->remove(pod_cgroup(config)));
    // Delete the marker first, so that recover() finishes an interrupted removal.
    ::unlink((layout.sandbox(id) + "/ready").c_str());
    return remove_all(layout.sandbox(id));
  };
  SKIFF_CO_CHECK(co_await clean_up("remove " + id, std::move(work)));
  if (sandboxes_.erase(id) > 0) emit_event(RuntimeEvent::Type::sandbox_removed, **sandbox);
  co_return Result<void>();
}

Task<Result<void>> RuntimeImpl::update_sandbox_resources(std::string id, Resources resources) {
  SKIFF_CO_TRY(SandboxPtr sandbox, find_sandbox(id));
  const auto lock = co_await sandbox->mutex.lock();
  std::vector<std::string> exited = containers_of(id);
  std::erase_if(exited, [this](const std::string& c) {
    return containers_.at(c)->status.state != ContainerState::exited;
  });
  auto work = [config = sandbox->status.config, exited, resources, cgroups = cgroups_.get()] {
    return resize_pod_cgroup(*cgroups, config, exited, resources);
  };
  SKIFF_CO_CHECK(co_await env_.blocking->run(work));
  sandbox->status.config.resources = resources;
  co_await update_qos_shares();
  const std::string path = layout_.sandbox(id) + "/sandbox.json";
  co_return co_await save_config(path, api::encode_record(sandbox->status.config));
}

}  // namespace skiff::runtime
