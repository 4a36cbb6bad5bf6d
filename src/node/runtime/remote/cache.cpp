// Caches the state of a CRI runtime by listing it every second, as upstream's kubelet does.
#include <unistd.h>

#include <set>

#include "cri/codec.hpp"
#include "cri/files.hpp"
#include "remote/host_files.hpp"
#include "remote/remote_runtime.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::runtime::remote {
namespace {

constexpr Duration kRelistPeriod = 1s, kLogCheckPeriod = 10s;
constexpr Duration kQueryTimeout = 10s;
// As upstream: a shorter outage, such as a restart, leaves the node ready.
constexpr Duration kMaxOutage = 30s;

struct SavedResources {
  Resources resources;
  void json_fields(api::JsonFields& f) { f.required("resources", resources); }
};

// containerd reports its network as ready without looking for the plugins.
Result<void> check_cni_plugins(const api::Value& cni) {
  const auto& directories = cni["PluginDirs"].items();
  for (const api::Value& network : cni["Networks"].items()) {
    for (const api::Value& plugin : network["Config"]["Plugins"].items()) {
      const std::string type = plugin["Network"]["type"].as_string();
      const auto has_plugin = [&](const api::Value& directory) {
        return ::access((directory.as_string() + "/" + type).c_str(), X_OK) == 0;
      };
      if (directories.empty() || std::ranges::any_of(directories, has_plugin)) continue;
      const std::string directory = directories.front().as_string();
      return unavailable("failed to find the CNI plugin \"" + type + "\" in " + directory +
                         (type == "skiff" ? "; start skiff with --cni-bin-dir " + directory
                                          : "; install it there"));
    }
  }
  return {};
}

}  // namespace

Task<Result<RuntimeInfo>> inspect_runtime(const Client* client) {
  const std::string empty;
  const auto version =
      co_await client->query<v1::VersionResponse>("RuntimeService/Version", empty, kQueryTimeout);
  if (!version && version.error().code == Code::not_acceptable)
    co_return invalid("the runtime does not serve the CRI v1 API; enable its CRI plugin");
  if (!version) co_return version.error();
  RuntimeInfo info = *version;
  SKIFF_CO_TRY(const auto status, co_await client->query<v1::StatusResponse>(
                                      "RuntimeService/Status", empty, kQueryTimeout));
  decode_runtime_status(status, info);
  SKIFF_CO_TRY(const auto disks, co_await client->query<v1::ImageFsInfoResponse>(
                                     "ImageService/ImageFsInfo", empty, kQueryTimeout));
  info.image_directory = disks.mount_point;
  co_return info;
}

RemoteRuntime::RemoteRuntime(Env env, RemoteOptions options, std::unique_ptr<sys::Cgroups> cgroups)
    : env_(env),
      options_(std::move(options)),
      client_(env, options_.socket),
      cgroups_(std::move(cgroups)),
      events_(env.executor, RuntimeOptions().max_events),
      refreshing_(env.executor),
      isolated_(env),
      tasks_(env.executor) {}

// The kubelet must not start without the list: it would run the pods a second time.
Task<Result<void>> RemoteRuntime::recover() {
  const TimePoint deadline = env_.clock->now() + kMaxOutage;
  for (bool reported = false;; reported = true) {
    Result<void> polled = co_await refresh_info();
    if (polled) polled = co_await relist();
    if (polled) break;
    if (polled.error().code == Code::invalid || env_.clock->now() >= deadline)
      co_return annotate(polled.error(), "failed to use the CRI runtime at " + options_.socket);
    if (!reported) log::warn("runtime", "waiting for the CRI runtime", {{"error", polled.error()}});
    co_await env_.clock->sleep_for(250ms);
  }
  tasks_.spawn("CRI state", relist_loop());
  tasks_.spawn("container logs", rotate_logs());
  co_return Result<void>();
}

Task<void> RemoteRuntime::close() {
  events_.close();
  co_await tasks_.cancel_and_join();
  if (!removed_slice_ || !sandboxes_.empty()) co_return;
  // The node's last pod is gone, as after an uninstall.
  const Result<void> removed = co_await cgroup_thread_.run([this] { return slices_->remove(""); });
  if (!removed) log::warn("runtime", "failed to remove the slices", {{"error", removed.error()}});
}

Task<void> RemoteRuntime::relist_loop() {
  constexpr Duration kStatusPeriod = 5s;
  TimePoint answered = env_.clock->now(), next_status = answered;
  for (bool failing = false;;) {
    co_await env_.clock->sleep_for(kRelistPeriod);
    Result<void> done;
    if (failing || !info_.network_message.empty() || env_.clock->now() >= next_status) {
      next_status = env_.clock->now() + kStatusPeriod;
      done = co_await refresh_info();
    }
    if (done) done = co_await relist();
    if (done) answered = env_.clock->now();
    if (done && failing) emit(RuntimeEvent::Type::resync, "");
    if (!done && !failing)
      log::warn("runtime", "the CRI runtime does not respond", {{"error", done.error()}});
    failing = !done;
    if (failing && info_.ready && env_.clock->now() - answered >= kMaxOutage) {
      info_.ready = false;
      info_.message = "container runtime is down: " + done.error().message;
      emit(RuntimeEvent::Type::resync, "");
    }
  }
}

Task<Result<void>> RemoteRuntime::refresh_info() {
  SKIFF_CO_TRY(RuntimeInfo latest, co_await inspect_runtime(&client_));
  if (latest.ready != info_.ready || latest.version != info_.version)
    emit(RuntimeEvent::Type::resync, "");
  info_ = std::move(latest);
  co_return Result<void>();
}

// The lists only tell what to refresh, because an operation may overtake them.
Task<Result<void>> RemoteRuntime::relist() {
  const StringMap owner{{kOwnerLabel, cgroup_name(options_.state_dir)}};
  std::string request = grpc::encode(v1::ListPodSandboxRequest{owner});
  SKIFF_CO_TRY(const auto sandboxes, co_await client_.query<grpc::ListOf<v1::PodSandbox>>(
                                         "RuntimeService/ListPodSandbox", request, kQueryTimeout));
  std::set<std::string> stale;
  for (const auto& [id, sandbox] : sandboxes_) {
    if (sandbox.state == SandboxState::ready) stale.insert(id);
  }
  for (const auto& item : sandboxes.value) {
    const auto known = sandboxes_.find(item.id);
    stale.insert(item.id);
    if (known != sandboxes_.end() && (known->second.state == SandboxState::ready) != item.not_ready)
      stale.erase(item.id);
  }
  for (const std::string& id : stale) SKIFF_CO_CHECK(co_await refresh_sandbox(id));

  request = grpc::encode(v1::ListContainersRequest{owner});
  SKIFF_CO_TRY(const auto containers, co_await client_.query<grpc::ListOf<v1::Container>>(
                                          "RuntimeService/ListContainers", request, kQueryTimeout));
  stale.clear();
  for (const auto& [id, container] : containers_) {
    if (container.state != ContainerState::exited) stale.insert(id);
  }
  for (const auto& item : containers.value) {
    const std::string id = item.id;
    const auto known = containers_.find(id);
    stale.insert(id);
    // As upstream, make sure that it has ended.
    if (item.state == v1::State::unknown) {
      (void)co_await client_.call_on("RuntimeService/StopContainer", id);
    } else if (known != containers_.end() && known->second.state == container_state(item.state)) {
      stale.erase(id);
    }
  }
  for (const std::string& id : stale) SKIFF_CO_CHECK(co_await refresh_container(id));
  co_return Result<void>();
}

Task<Result<void>> RemoteRuntime::refresh_sandbox(std::string id) {
  const KeyedMutex::Lock lock = co_await refreshing_.lock(id);
  const auto reply = grpc::decode_response<grpc::Wrapper<v1::PodSandboxStatus>>(
      co_await client_.call_on("RuntimeService/PodSandboxStatus", id));
  if (!reply && reply.error().code != Code::not_found) co_return reply.error();
  if (reply) {
    SandboxStatus status = decode_sandbox(reply->value);
    co_await load_resources(id, &status.config.resources);
    if (status.state == SandboxState::ready && !status.config.host_network)
      status.netns_path = co_await netns_path(id);
    sandboxes_[id] = std::move(status);
  }
  const auto known = sandboxes_.find(id);
  if (known == sandboxes_.end()) co_return Result<void>();
  if (!reply) known->second.state = SandboxState::not_ready;
  const bool ready = known->second.state == SandboxState::ready;
  emit(ready ? RuntimeEvent::Type::sandbox_started : RuntimeEvent::Type::sandbox_stopped, id);
  co_return Result<void>();
}

// Only component pods need it, so a runtime that does not name it still runs all others.
Task<std::string> RemoteRuntime::netns_path(std::string sandbox_id) {
  const Result<api::Value> details = co_await client_.details(sandbox_id, "info");
  if (!details) co_return "";
  for (const api::Value& entry : (*details)["runtimeSpec"]["linux"]["namespaces"].items()) {
    if (entry["type"].as_string() == "network") co_return entry["path"].as_string();
  }
  co_return "";
}

// For network statistics. Zero if the runtime's verbose status lacks it.
Task<int> RemoteRuntime::container_pid(std::string id) {
  const std::string request = grpc::encode(v1::VerboseStatusRequest{id});
  auto reply = co_await client_.query<v1::VerboseStatusResponse>("RuntimeService/ContainerStatus",
                                                                 request, kQueryTimeout);
  if (!reply) co_return 0;
  const Result<api::Value> details = api::parse_json(reply->info["info"]);
  co_return details ? static_cast<int>((*details)["pid"].as_int()) : 0;
}

Task<Result<void>> RemoteRuntime::refresh_container(std::string id) {
  const KeyedMutex::Lock lock = co_await refreshing_.lock(id);
  const auto reply = grpc::decode_response<grpc::Wrapper<v1::ContainerStatus>>(
      co_await client_.call_on("RuntimeService/ContainerStatus", id));
  if (!reply && reply.error().code != Code::not_found) co_return reply.error();
  if (reply) {
    ContainerStatus status = decode_container(reply->value);
    status.runtime_name = info_.name;
    co_await load_resources(id, &status.config.resources);
    if (status.state == ContainerState::running) status.pid = co_await container_pid(id);
    containers_[id] = std::move(status);
  }
  const auto known = containers_.find(id);
  if (known == containers_.end()) co_return Result<void>();
  ContainerStatus& c = known->second;
  if (!reply && c.state != ContainerState::exited) {
    c.state = ContainerState::exited;
    c.exit_code = 137;
    c.reason = "ContainerStatusUnknown";
    c.message = "The container was removed from the container runtime";
    c.finished_at = env_.clock->wall();
  }
  using enum RuntimeEvent::Type;
  const auto live_event_type =
      c.state == ContainerState::running ? container_started : container_created;
  emit(c.state == ContainerState::exited ? container_exited : live_event_type, c.sandbox_id, id);
  co_return Result<void>();
}

Task<void> RemoteRuntime::rotate_logs() {
  for (;;) {
    co_await env_.clock->sleep_for(kLogCheckPeriod);
    const std::vector<ContainerStatus> all = list_containers();
    for (const ContainerStatus& c : all) {
      if (c.state != ContainerState::running || c.log_path.empty()) continue;
      const Result<bool> renamed = co_await env_.blocking->run(
          [&c, now = env_.clock->wall()] { return rotate_log(c, now); });
      Result<void> done = renamed ? Result<void>() : renamed.error();
      if (renamed && *renamed) {
        const auto reopened = co_await client_.call_on("RuntimeService/ReopenContainerLog", c.id);
        if (!reopened) done = reopened.error();
      }
      if (!done && done.error().reason != kRuntimeUnreachable)
        log::warn("runtime", "failed to rotate a container log", {{"error", done.error()}});
    }
  }
}

std::string RemoteRuntime::resources_file(const std::string& id) const {
  return options_.state_dir + "/cri/resources/" + id;
}

Task<void> RemoteRuntime::load_resources(std::string id, Resources* resources) {
  const auto saved = co_await env_.blocking->run(
      [path = resources_file(id)] { return api::read_record<SavedResources>(path); });
  if (saved) *resources = saved->resources;
}

Task<Result<void>> RemoteRuntime::save_resources(std::string id, Resources resources) {
  const SavedResources saved{resources};
  co_return co_await env_.blocking->run(
      [path = resources_file(id), text = api::record_json(saved)]() -> Result<void> {
        SKIFF_CHECK(make_directories(path.substr(0, path.rfind('/')), 0711));
        return write_text(path, text);
      });
}

void RemoteRuntime::emit(RuntimeEvent::Type type, const std::string& sandbox_id,
                         std::string container_id) {
  const auto sandbox = sandboxes_.find(sandbox_id);
  const std::string uid = sandbox != sandboxes_.end() ? sandbox->second.config.uid : "";
  if (!events_.try_push({type, sandbox_id, std::move(container_id), uid}))
    events_lost_ = !events_.closed();
}

Task<std::optional<RuntimeEvent>> RemoteRuntime::next_event() {
  if (std::exchange(events_lost_, false)) co_return RuntimeEvent{};
  co_return co_await events_.pop();
}

Result<SandboxStatus> RemoteRuntime::sandbox_status(const std::string& id) const {
  const auto it = sandboxes_.find(id);
  if (it == sandboxes_.end()) return Error{Code::not_found, "sandbox \"" + id + "\" not found"};
  return it->second;
}

std::vector<SandboxStatus> RemoteRuntime::list_sandboxes() const {
  std::vector<SandboxStatus> out;
  for (const auto& [id, sandbox] : sandboxes_) out.emplace_back(sandbox).config.drop_metadata();
  return out;
}

Result<ContainerStatus> RemoteRuntime::container_status(const std::string& id) const {
  const auto it = containers_.find(id);
  if (it == containers_.end()) return Error{Code::not_found, "container \"" + id + "\" not found"};
  return it->second;
}

std::vector<ContainerStatus> RemoteRuntime::list_containers() const {
  std::vector<ContainerStatus> out;
  for (const auto& [id, container] : containers_) out.push_back(container);
  return out;
}

std::vector<std::string> RemoteRuntime::containers_of(const std::string& sandbox_id) const {
  std::vector<std::string> out;
  for (const auto& [id, container] : containers_) {
    if (container.sandbox_id == sandbox_id) out.push_back(id);
  }
  return out;
}

}  // namespace skiff::runtime::remote

namespace skiff::runtime {

Result<std::unique_ptr<Runtime>> make_remote_runtime(Env env, RemoteOptions options) {
  if (::geteuid() != 0) return Error{Code::forbidden, "using a CRI runtime requires root"};
  SKIFF_TRY(auto cgroups,
            sys::make_cgroups(sys::real_system(), "/" + cgroup_name(options.state_dir)));
  return std::unique_ptr<Runtime>(
      std::make_unique<remote::RemoteRuntime>(env, std::move(options), std::move(cgroups)));
}

Task<Result<std::string>> check_remote_runtime(Env env, std::string socket) {
  const remote::Client client(env, socket);
  SKIFF_CO_TRY(const RuntimeInfo info, co_await remote::inspect_runtime(&client));
  if (!info.ready) co_return unavailable(info.message);
  if (!info.network_message.empty()) co_return unavailable(info.network_message);
  const std::string no_sandbox;
  SKIFF_CO_TRY(const api::Value cni, co_await client.details(no_sandbox, "cniconfig"));
  SKIFF_CO_CHECK(remote::check_cni_plugins(cni));
  co_return info.name + " " + info.version;
}

}  // namespace skiff::runtime
