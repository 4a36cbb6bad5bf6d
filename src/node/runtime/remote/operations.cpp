// The calls that change or enter a CRI runtime's sandboxes and containers.
#include <unistd.h>

#include "cri/cgroup_usage.hpp"
#include "cri/files.hpp"
#include "remote/host_files.hpp"
#include "remote/remote_runtime.hpp"
#include "remote/streams.hpp"
#include "remote/systemd_slices.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::runtime::remote {
namespace {

constexpr Duration kVolumeTimeout = 2min;
constexpr Duration kStatsTimeout = 5s;  // containerd waits for every shim, also for one that hangs

// While containerd starts or stops, its errors have the same gRPC status as any other.
Error runtime_failure(Error error) {
  error.reason = kRuntimeFailed;
  return error;
}

// Empty for a container in a sandbox such as gVisor, which has no processes on the host.
std::optional<sys::CgroupStats> container_cgroup_stats(const sys::Cgroups& cgroups,
                                                       const std::string& pod,
                                                       const std::string& id, StatsDetail detail) {
  for (const std::string& name : {id, "cri-containerd-" + id + ".scope"}) {
    Result<sys::CgroupStats> stats =
        cgroups.stats(pod + "/" + name, std::max(detail, StatsDetail::processes));
    if (stats && stats->threads > 0) return std::move(*stats);
  }
  return std::nullopt;
}

std::uint64_t whole_seconds(Duration d) {
  return static_cast<std::uint64_t>(
      std::max<std::int64_t>(std::chrono::ceil<std::chrono::seconds>(d).count(), 0));
}

// A container does not swap, and an OOM kill ends all its processes. runc fails on a file that does
// not exist, as with cgroup v1.
StringMap unified_settings(const sys::Cgroups& cgroups, const SandboxConfig& pod) {
  const std::string directory = cgroups.entry(pod_cgroup(pod)).unified_directory;
  StringMap settings = {{"memory.oom.group", "1"}, {"memory.swap.max", "0"}};
  std::erase_if(settings, [&](const auto& setting) {
    return directory.empty() || ::access((directory + "/" + setting.first).c_str(), F_OK) != 0;
  });
  return settings;
}

}  // namespace

Task<Result<void>> RemoteRuntime::call_ignoring_not_found(const char* method, std::string id) {
  SKIFF_CO_CHECK(ignore_error(Code::not_found, co_await client_.call_on(method, id)));
  co_return Result<void>();
}

// As upstream, the node uses the driver of the runtime's default handler (KEP-4033).
Task<Result<CgroupDriver>> RemoteRuntime::cgroup_driver() {
  const std::string empty;
  const auto reply =
      co_await client_.query<v1::RuntimeConfigResponse>("RuntimeService/RuntimeConfig", empty);
  if (!reply && reply.error().code != Code::not_acceptable) co_return reply.error();
  bool systemd = reply && reply->cgroup_driver &&
                 reply->cgroup_driver->value == v1::RuntimeConfigResponse::systemd;
  if (!reply) {  // containerd 1.x lacks that call, but shows its configuration
    SKIFF_CO_TRY(const api::Value config, co_await client_.details(empty, "config"));
    const api::Value& containerd = config["containerd"];
    const api::Value& handler =
        containerd["runtimes"][containerd["defaultRuntimeName"].as_string()];
    systemd = handler["options"]["SystemdCgroup"].as_bool();
  }
  co_return systemd ? CgroupDriver::systemd : CgroupDriver::cgroupfs;
}

Result<sys::Cgroups*> RemoteRuntime::cgroups_of(const SandboxConfig& config) {
  if (cgroup_driver_of(config) == CgroupDriver::cgroupfs) return cgroups_.get();
  if (!slices_) {
    SKIFF_TRY(slices_, make_systemd_slices(cgroup_name(options_.state_dir)));
  }
  return slices_.get();
}

Task<Result<std::string>> RemoteRuntime::run_sandbox(SandboxConfig config) {
  if (config.user_namespace)
    co_return invalid("hostUsers: false requires the built-in container runtime");
  // An earlier call that failed or got no answer may have left one, which reserves the name.
  const std::vector<SandboxStatus> all = list_sandboxes();
  for (const SandboxStatus& other : all) {
    if (other.config.uid == config.uid && other.config.attempt == config.attempt)
      SKIFF_CO_CHECK(co_await remove_sandbox(other.id));
  }
  SKIFF_CO_TRY(const CgroupDriver driver, co_await cgroup_driver());
  set_cgroup_driver(config, driver);
  SKIFF_CO_TRY(sys::Cgroups* const cgroups, cgroups_of(config));
  auto create = [cgroups, config]() -> Result<void> {
    SKIFF_CHECK(cgroups->create(pod_cgroup(config)));
    return cgroups->set_limits(pod_cgroup(config), cgroup_limits(config.resources));
  };
  SKIFF_CO_CHECK(co_await cgroup_thread_.run(std::move(create)));
  const v1::RunPodSandboxRequest request{encode_sandbox(config, options_)};
  const auto reply = co_await client_.query<grpc::StringValue>(
      "RuntimeService/RunPodSandbox", grpc::encode(request), 2 * Client::kTimeout);
  if (!reply) {
    // The caller can only remove a sandbox that this call has left if it is in the cache.
    for (;;) {
      if (co_await relist()) break;
      co_await env_.clock->sleep_for(1s);
    }
    // This fails if another sandbox uses it.
    (void)co_await cgroup_thread_.run(
        [cgroups, group = pod_cgroup(config)] { return cgroups->remove(group); });
    co_return reply.error();
  }
  const std::string id = reply->value;
  SKIFF_CO_CHECK(co_await refresh_sandbox(id));
  co_await update_qos_shares(config);
  co_return id;
}

Task<Result<void>> RemoteRuntime::stop_sandbox(std::string id) {
  const Result<SandboxStatus> sandbox = sandbox_status(id);
  if (!sandbox) co_return Result<void>();
  SKIFF_CO_CHECK(co_await call_ignoring_not_found("RuntimeService/StopPodSandbox", id));
  const std::vector<std::string> containers = containers_of(id);
  for (const std::string& container : containers)
    SKIFF_CO_CHECK(co_await refresh_container(container));
  SKIFF_CO_CHECK(co_await refresh_sandbox(id));
  co_await update_qos_shares(sandbox->config);
  const std::string all_containers;
  co_return co_await release_sub_paths(id, all_containers);
}

Task<Result<void>> RemoteRuntime::remove_sandbox(std::string id) {
  const Result<SandboxStatus> sandbox = sandbox_status(id);
  if (!sandbox) co_return Result<void>();
  SKIFF_CO_CHECK(co_await stop_sandbox(id));
  const std::vector<std::string> containers = containers_of(id);
  for (const std::string& container : containers)
    SKIFF_CO_CHECK(co_await remove_container(container));
  SKIFF_CO_CHECK(co_await call_ignoring_not_found("RuntimeService/RemovePodSandbox", id));
  const bool is_last_of_pod = std::ranges::none_of(sandboxes_, [&](const auto& other) {
    return other.first != id && other.second.config.uid == sandbox->config.uid &&
           cgroup_driver_of(other.second.config) == cgroup_driver_of(sandbox->config);
  });
  SKIFF_CO_TRY(sys::Cgroups* const cgroups, cgroups_of(sandbox->config));
  auto remove = [cgroups, group = pod_cgroup(sandbox->config), is_last_of_pod,
                 file = resources_file(id)] {
    ::unlink(file.c_str());
    if (!is_last_of_pod) return Result<void>();
    // A runtime that crashes can lose track of processes. If any survive, the removal fails.
    (void)cgroups->kill(group);
    return cgroups->remove(group);
  };
  SKIFF_CO_CHECK(co_await cgroup_thread_.run(std::move(remove)));
  removed_slice_ = removed_slice_ || cgroups == slices_.get();
  const KeyedMutex::Lock lock = co_await refreshing_.lock(id);
  emit(RuntimeEvent::Type::sandbox_removed, id);
  sandboxes_.erase(id);
  co_return Result<void>();
}

Task<Result<void>> RemoteRuntime::limit_all_pods(Resources limits) {
  all_pods_shares_ = std::exchange(limits.cpu_shares, 0);
  SKIFF_CO_TRY(const CgroupDriver driver, co_await cgroup_driver());
  SandboxConfig any_pod;
  set_cgroup_driver(any_pod, driver);
  SKIFF_CO_TRY(sys::Cgroups* const cgroups, cgroups_of(any_pod));
  co_return co_await cgroup_thread_.run(
      [cgroups, limits] { return limit_kubepods(*cgroups, limits); });
}

Task<void> RemoteRuntime::update_qos_shares(SandboxConfig config) {
  const Result<sys::Cgroups*> cgroups = cgroups_of(config);
  std::uint64_t burstable = 0;
  for (const auto& [id, s] : sandboxes_) {
    if (s.state == SandboxState::ready && s.config.qos_class == "burstable")
      burstable += s.config.resources.cpu_shares;
  }
  const std::uint64_t all_pods = std::exchange(all_pods_shares_, 0);
  const Result<void> set = co_await cgroup_thread_.run([burstable, all_pods, &cgroups] {
    return cgroups ? set_qos_shares(**cgroups, burstable, all_pods) : Result<void>(cgroups.error());
  });
  if (!set)
    log::warn("runtime", "failed to set the QoS classes' CPU shares", {{"error", set.error()}});
}

Task<Result<void>> RemoteRuntime::update_sandbox_resources(std::string id, Resources resources) {
  SKIFF_CO_TRY(const SandboxStatus sandbox, sandbox_status(id));
  SKIFF_CO_TRY(sys::Cgroups* const cgroups, cgroups_of(sandbox.config));
  // A runtime removes the cgroups of containers that have exited.
  SKIFF_CO_CHECK(co_await cgroup_thread_.run(
      [&] { return resize_pod_cgroup(*cgroups, sandbox.config, {}, resources); }));
  SKIFF_CO_CHECK(co_await save_resources(id, resources));
  SKIFF_CO_CHECK(co_await refresh_sandbox(id));
  co_await update_qos_shares(sandbox.config);
  co_return Result<void>();
}

Task<Result<std::string>> RemoteRuntime::sandbox_image(std::string sandbox_id) {
  SKIFF_CO_TRY(const api::Value details, co_await client_.details(sandbox_id, "info"));
  if (!details["image"].as_string().empty()) co_return details["image"].as_string();
  co_return unavailable(info_.name + " does not tell which image its sandboxes use");
}

std::string RemoteRuntime::sub_path_directory(const std::string& sandbox_id,
                                              const std::string& name) const {
  return options_.state_dir + "/cri/sub-paths/" + sandbox_id + "/" + name;
}

Task<Result<void>> RemoteRuntime::release_sub_paths(std::string sandbox_id, std::string name) {
  const std::string directory = sub_path_directory(sandbox_id, name);
  co_return co_await isolated_.run("release " + directory, kVolumeTimeout,
                                   [directory] { return unbind_sub_paths(directory); });
}

Task<Result<std::string>> RemoteRuntime::create_container(std::string sandbox_id,
                                                          ContainerConfig config) {
  SKIFF_CO_TRY(const SandboxStatus sandbox, sandbox_status(sandbox_id));
  SKIFF_CO_CHECK(check_supported(config, sandbox.config, info_));
  if (config.image_id.empty()) {
    SKIFF_CO_TRY(config.image_id, co_await sandbox_image(sandbox_id));
  }
  // An earlier call that got no answer may have left one, which reserves the name.
  const std::vector<std::string> siblings = containers_of(sandbox_id);
  for (const std::string& id : siblings) {
    const Result<ContainerStatus> other = container_status(id);
    if (other && other->state == ContainerState::created && other->config.name == config.name &&
        other->config.attempt == config.attempt)
      SKIFF_CO_CHECK(co_await remove_container(id));
  }
  const std::string directory = sub_path_directory(sandbox_id, config.name);
  SKIFF_CO_TRY(config.mounts, co_await isolated_.run("bind " + directory, kVolumeTimeout,
                                                     [directory, mounts = config.mounts] {
                                                       return bind_sub_paths(mounts, directory);
                                                     }));
  SKIFF_CO_TRY(const sys::Cgroups* const cgroups, cgroups_of(sandbox.config));
  const StringMap unified = unified_settings(*cgroups, sandbox.config);
  SandboxConfig pod = sandbox.config;
  pod.privileged |= config.security.privileged;  // an ephemeral container is newer than its sandbox
  const v1::CreateContainerRequest request{sandbox_id,
                                           encode_container(config, sandbox, options_, unified),
                                           encode_sandbox(pod, options_)};
  SKIFF_CO_TRY(const auto reply, co_await client_.query<grpc::StringValue>(
                                     "RuntimeService/CreateContainer", grpc::encode(request)));
  const std::string id = reply.value;
  SKIFF_CO_CHECK(co_await refresh_container(id));
  co_return id;
}

Task<Result<void>> RemoteRuntime::start_container(std::string id) {
  SKIFF_CO_TRY(const ContainerStatus container, container_status(id));
  const auto started = co_await client_.call_on("RuntimeService/StartContainer", id);
  const Result<void> refreshed = co_await refresh_container(id);
  // Without an answer, the runtime may be about to mount them. stop_sandbox() removes what is left.
  if (const auto now = container_status(id); now && now->state != ContainerState::created)
    (void)co_await release_sub_paths(container.sandbox_id, container.config.name);
  if (!started) co_return started.error();
  co_return refreshed;
}

Task<Result<void>> RemoteRuntime::stop_container(std::string id, Duration grace) {
  const Result<ContainerStatus> container = container_status(id);
  if (!container || container->state == ContainerState::exited) co_return Result<void>();
  // A deadline must stay representable, however long the grace period is.
  const Duration wait = std::min<Duration>(grace, 24h) + Client::kTimeout;
  const v1::StopContainerRequest request{id, whole_seconds(grace)};
  const auto stopped =
      co_await client_.call("RuntimeService/StopContainer", grpc::encode(request), wait);
  if (!stopped && stopped.error().code != Code::not_found)
    co_return runtime_failure(stopped.error());
  const Result<void> refreshed = co_await refresh_container(id);
  if (!refreshed) co_return runtime_failure(refreshed.error());
  co_return refreshed;
}

Task<Result<void>> RemoteRuntime::remove_container(std::string id) {
  const Result<ContainerStatus> container = container_status(id);
  if (!container) co_return Result<void>();
  SKIFF_CO_CHECK(co_await call_ignoring_not_found("RuntimeService/RemoveContainer", id));
  co_await env_.blocking->run([file = resources_file(id)] { ::unlink(file.c_str()); });
  const KeyedMutex::Lock lock = co_await refreshing_.lock(id);
  containers_.erase(id);
  emit(RuntimeEvent::Type::container_removed, container->sandbox_id, id);
  co_return Result<void>();
}

Task<Result<void>> RemoteRuntime::update_container_resources(std::string id, Resources resources) {
  const v1::UpdateResourcesRequest request{id, encode_resources(resources)};
  SKIFF_CO_CHECK(
      co_await client_.call("RuntimeService/UpdateContainerResources", grpc::encode(request)));
  SKIFF_CO_CHECK(co_await save_resources(id, resources));
  co_return co_await refresh_container(id);
}

Task<Result<ExecResult>> RemoteRuntime::exec_sync(std::string id, std::vector<std::string> command,
                                                  Duration timeout) {
  const Duration wait =
      timeout > Duration::zero() ? std::min<Duration>(timeout, 24h) + Client::kTimeout : 24h;
  const v1::ExecSyncRequest request{id, command, whole_seconds(timeout)};
  auto reply =
      co_await client_.query<ExecResult>("RuntimeService/ExecSync", grpc::encode(request), wait);
  if (!reply && reply.error().code != Code::timeout) co_return runtime_failure(reply.error());
  co_return reply;
}

Task<Result<std::unique_ptr<Stream>>> RemoteRuntime::exec(std::string id, ExecRequest request) {
  const v1::ExecRequest message{request, id};
  SKIFF_CO_TRY(const auto reply, co_await client_.query<grpc::StringValue>("RuntimeService/Exec",
                                                                           grpc::encode(message)));
  co_return co_await open_command_stream(env_, &tasks_, reply.value, std::move(request));
}

Task<Result<std::unique_ptr<Stream>>> RemoteRuntime::attach(std::string id, bool with_stdin) {
  SKIFF_CO_TRY(const ContainerStatus container, container_status(id));
  ExecRequest request;
  request.tty = container.config.tty;
  request.stdin_open = with_stdin && container.config.stdin_open;
  const v1::AttachRequest message{{request, id}};
  SKIFF_CO_TRY(const auto reply, co_await client_.query<grpc::StringValue>("RuntimeService/Attach",
                                                                           grpc::encode(message)));
  co_return co_await open_command_stream(env_, &tasks_, reply.value, std::move(request));
}

Task<Result<int>> RemoteRuntime::dial(std::string sandbox_id, std::uint16_t port) {
  SKIFF_CO_TRY(const auto reply, grpc::decode_response<grpc::StringValue>(co_await client_.call_on(
                                     "RuntimeService/PortForward", sandbox_id)));
  co_return co_await open_port_stream(env_, &tasks_, reply.value, port);
}

// Cgroups come first: they have more figures than the CRI, and eviction must work without an
// answer.
Task<Result<std::vector<ContainerUsage>>> RemoteRuntime::container_stats(std::string sandbox_id,
                                                                         StatsDetail detail,
                                                                         LayerSizes /*layers*/) {
  const v1::ListContainerStatsRequest request{sandbox_id};
  const auto reply = co_await client_.query<grpc::ListOf<v1::ContainerStats>>(
      "RuntimeService/ListContainerStats", grpc::encode(request), kStatsTimeout);
  std::map<std::string, v1::ContainerStats> reported;
  if (reply) {
    for (const v1::ContainerStats& stats : reply->value) reported[stats.id] = stats;
  }
  std::vector<ContainerUsage> out;
  const std::vector<ContainerStatus> all = list_containers();
  for (const ContainerStatus& c : all) {
    if (!sandbox_id.empty() && c.sandbox_id != sandbox_id) continue;
    const auto sandbox = sandboxes_.find(c.sandbox_id);
    if (c.state != ContainerState::running || sandbox == sandboxes_.end()) continue;
    SKIFF_CO_TRY(const sys::Cgroups* const cgroups, cgroups_of(sandbox->second.config));
    const std::optional<sys::CgroupStats> measured = co_await env_.blocking->run(
        [cgroups, detail, pod = pod_cgroup(sandbox->second.config), id = c.id] {
          return container_cgroup_stats(*cgroups, pod, id, detail);
        });
    const v1::ContainerStats& stats = reported[c.id];
    if (!measured && !stats.cpu) continue;
    const WallTime now = env_.clock->wall();
    Usage usage = measured ? Usage{*measured, now} : decode_usage(stats, now);
    usage.memory_limit = static_cast<std::uint64_t>(
        std::max<std::int64_t>(c.config.resources.memory_limit_bytes, 0));
    out.push_back({c.id, c.sandbox_id, c.config.name, std::move(usage), stats.writable_layer});
  }
  co_return out;
}

Task<std::vector<Result<Usage>>> RemoteRuntime::sandbox_stats(std::vector<std::string> ids,
                                                              StatsDetail detail) {
  const auto find = [this](const std::string& id) -> Result<PodCgroup> {
    SKIFF_TRY(const SandboxStatus sandbox, sandbox_status(id));
    SKIFF_TRY(const sys::Cgroups* const cgroups, cgroups_of(sandbox.config));
    return PodCgroup{cgroups, pod_cgroup(sandbox.config)};
  };
  return read_cgroup_usage(env_, std::move(ids), find, detail);
}

Task<Result<SandboxDiskUsage>> RemoteRuntime::disk_usage(std::string sandbox_id) {
  SKIFF_CO_TRY(const auto all, co_await container_stats(sandbox_id, StatsDetail::cpu_and_memory,
                                                        LayerSizes::measured));
  SandboxDiskUsage out;
  for (const ContainerUsage& c : all) out.containers[c.name] = c.writable_layer;
  co_return out;
}

}  // namespace skiff::runtime::remote
