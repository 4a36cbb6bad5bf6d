// Container lifecycle operations.
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <csignal>

#include "cri/codec.hpp"
#include "cri/hooks.hpp"
#include "cri/runtime_impl.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::runtime {
namespace {

using protocol::Frame;
using protocol::Message;
using protocol::Tag;
using protocol::Type;

constexpr Duration kill_timeout = 10s;  // for a process to exit after SIGKILL
constexpr Duration host_path_timeout = 10s;
constexpr int start_error_code = 128;

WallTime from_nanoseconds(std::int64_t ns) {
  return WallTime{std::chrono::duration_cast<std::chrono::microseconds>(Duration{ns})};
}

std::string absolute_log_path(const SandboxConfig& sandbox, const ContainerConfig& c) {
  return c.log_path.empty() ? "" : sandbox.log_directory + "/" + c.log_path;
}

int stop_signal(const ContainerConfig& c) {
  for (const auto& name : {c.stop_signal, c.image_config.stop_signal}) {
    if (int number = sys::parse_signal(name)) return number;
  }
  return SIGTERM;
}

ExitRecord to_record(const Message& m) {
  ExitRecord r;
  r.pid = static_cast<int>(m.number(Tag::pid));
  r.started_at = static_cast<std::int64_t>(m.number(Tag::started_at));
  r.finished_at = static_cast<std::int64_t>(m.number(Tag::finished_at));
  r.exit_code = static_cast<int>(m.number(Tag::exit_code));
  r.signal = static_cast<int>(m.number(Tag::signal));
  r.oom = m.number(Tag::oom) != 0;
  r.message = m.text(Tag::message);
  return r;
}

std::string start_frame(std::uint64_t request, const ContainerContext& s, const LaunchPlan& plan) {
  const ContainerConfig& c = s.config;
  std::uint64_t flags = 0;
  if (c.stdin_open) flags |= protocol::flag_stdin;
  if (c.stdin_once) flags |= protocol::flag_stdin_once;
  if (plan.tty) flags |= protocol::flag_tty;
  Frame frame(Type::start, request, c.hooks.empty() ? 0 : 1);
  frame.put(Tag::container, s.id);
  frame.put(Tag::directory, s.layout.container(s.sandbox_id, s.id));
  frame.put(Tag::log_path, absolute_log_path(s.sandbox, c));
  frame.put(Tag::log_max_bytes, c.log_max_bytes);
  frame.put(Tag::log_max_files, static_cast<std::uint64_t>(c.log_max_files));
  frame.put(Tag::flags, flags);
  frame.put(Tag::clone_flags, plan.clone_flags);
  frame.put(Tag::cgroup_directory, plan.cgroup_directory);
  frame.put(Tag::oom_file, s.cgroups->entry(container_cgroup(s.sandbox, s.id)).oom_file);
  frame.put(Tag::pid_namespace, plan.pid_namespace);
  frame.put(Tag::steps, plan.steps);
  return frame.finish();
}

}  // namespace

Result<ContainerPtr> RuntimeImpl::find_container(const std::string& id) const {
  auto it = containers_.find(id);
  if (it == containers_.end()) return Error{Code::not_found, "container \"" + id + "\" not found"};
  return it->second;
}

Result<ContainerStatus> RuntimeImpl::container_status(const std::string& id) const {
  SKIFF_TRY(ContainerPtr c, find_container(id));
  return c->status;
}

std::vector<ContainerStatus> RuntimeImpl::list_containers() const {
  std::vector<ContainerStatus> out;
  for (const auto& [id, c] : containers_) out.push_back(c->status);
  return out;
}

ContainerContext RuntimeImpl::container_context(const SandboxRecord& sandbox,
                                                const ContainerRecord& c) const {
  ContainerContext context;
  context.layout = layout_;
  context.sandbox = sandbox.status.config;
  context.sandbox_id = sandbox.status.id;
  context.shim_pid = sandbox.status.shim_pid;
  context.pause_pid = sandbox.pause_pid;
  context.config = c.status.config;
  context.id = c.status.id;
  context.created_at = c.status.created_at;
  context.overlay = c.overlay;
  context.seccomp_root = options_.seccomp_profile_root;
  const auto target = containers_.find(c.status.config.target_container_id);
  if (target != containers_.end()) context.target_pid = target->second->status.pid;
  context.cgroups = cgroups_.get();
  return context;
}

Task<Result<std::string>> RuntimeImpl::create_container(std::string sandbox_id,
                                                        ContainerConfig config) {
  // Outside of uninterrupted() and the sandbox's lock, so that a hung mount keeps neither the pod
  // nor skiff from stopping.
  auto resolve = [mounts = config.mounts, devices = config.devices,
                  privileged = config.security.privileged] {
    return resolve_host_paths(mounts, devices, privileged);
  };
  Result<HostPaths> paths = co_await isolated_.run("resolve " + sandbox_id + "/" + config.name,
                                                   host_path_timeout, std::move(resolve));
  if (!paths && paths.error().code == Code::timeout) {
    co_return annotate(paths.error(), "failed to open the container's volumes");
  }
  if (!paths) co_return paths.error();
  co_return co_await uninterrupted(
      "create container",
      do_create_container(std::move(sandbox_id), std::move(config), std::move(*paths)));
}

Task<Result<std::string>> RuntimeImpl::do_create_container(std::string sandbox_id,
                                                           ContainerConfig config,
                                                           HostPaths paths) {
  SKIFF_CO_TRY(SandboxPtr sandbox, find_sandbox(sandbox_id));
  // Serialize with sandbox shutdown, which would otherwise leak this container.
  const auto lock = co_await sandbox->mutex.lock();
  if (sandbox->status.state != SandboxState::ready) {
    co_return Error{Code::conflict, "sandbox \"" + sandbox_id + "\" is not ready"};
  }
  if (const auto target = containers_.find(config.target_container_id);
      !config.target_container_id.empty() &&
      (target == containers_.end() || target->second->status.state != ContainerState::running)) {
    co_return Error{Code::conflict, "the target container of the PID namespace is not running"};
  }
  auto c = std::make_shared<ContainerRecord>(env_.executor);
  c->status.id = new_id();
  c->status.sandbox_id = sandbox_id;
  c->status.created_at = env_.clock->wall();
  c->status.log_path = absolute_log_path(sandbox->status.config, config);
  c->status.config = std::move(config);
  c->overlay = overlay_;
  ContainerContext context = container_context(*sandbox, *c);
  const SandboxConfig& pod = sandbox->status.config;
  context.state_usage = state_account().usage(pod.uid);
  auto work = [context = std::move(context), paths = std::move(paths)] {
    return prepare_container(context, paths);
  };
  SKIFF_CO_TRY(
      PreparedContainer prepared,
      co_await isolated_.run("prepare " + c->status.id, IsolatedCalls::kNoLimit, std::move(work)));
  drop_process(c->status.config);
  c->overlay = prepared.overlay;
  c->plan = std::move(prepared.plan);
  c->state_bytes = prepared.state_bytes;
  c->state_charge = state_account().charge(pod.name_space, pod.uid, c->state_bytes);
  c->status.user = prepared.user;
  c->status.group = prepared.group;
  c->status.groups = std::move(prepared.groups);
  const std::string id = c->status.id;
  containers_[id] = c;
  emit_event(RuntimeEvent::Type::container_created, *sandbox, id);
  co_return id;
}

Task<Result<void>> RuntimeImpl::start_container(std::string id) {
  return uninterrupted("start container", do_start_container(std::move(id)));
}

Task<Result<void>> RuntimeImpl::do_start_container(std::string id) {
  SKIFF_CO_TRY(ContainerPtr c, find_container(id));
  const auto lock = co_await c->mutex.lock();
  if (c->status.state != ContainerState::created) {
    co_return Error{Code::conflict, "container \"" + id + "\" was already started"};
  }
  SKIFF_CO_TRY(SandboxPtr sandbox, find_sandbox(c->status.sandbox_id));
  auto shim = sandbox->shim;
  if (!shim) co_return Error{Code::unavailable, "the pod's sandbox is not ready"};
  ContainerContext context = container_context(*sandbox, *c);
  if (!c->plan) {
    SKIFF_CO_TRY(c->plan, co_await env_.blocking->run([context] { return load_plan(context); }));
  }
  const bool has_hooks = !context.config.hooks.empty();
  std::vector<UniqueFd> descriptors;
  if (has_hooks) {
    int pair[2];
    if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) < 0) {
      co_return errno_error(errno, "failed to create a socket for the hooks");
    }
    descriptors.emplace_back(pair[0]);
    tasks_.spawn("create hooks", create_hooks(context, UniqueFd(pair[1])));
  }
  auto request = shim->next_request();
  std::string frame = start_frame(request, context, *c->plan);
  c->plan.reset();
  auto response = co_await shim->call(request, std::move(frame), std::move(descriptors));
  if (!response) {
    if (c->status.state == ContainerState::created) {
      ExitRecord record;
      record.exit_code = start_error_code;
      record.message = response.error().message;
      set_exited(c, record);
    }
    co_return annotate(response.error(), "failed to start container");
  }
  const Message& m = (*response)->message;
  const auto pid = static_cast<int>(m.number(Tag::pid));
  // The exit event may have been processed before this coroutine resumed.
  if (c->status.state == ContainerState::created) {
    c->status.state = ContainerState::running;
    c->status.pid = pid;
    c->status.started_at = from_nanoseconds(static_cast<std::int64_t>(m.number(Tag::started_at)));
    emit_event(RuntimeEvent::Type::container_started, *sandbox, id);
  }
  if (!has_hooks) co_return Result<void>();
  auto work = [context, pid] { return run_poststart_hooks(context, pid); };
  const Result<void> done = co_await clean_up("poststart " + id, std::move(work));
  if (!done && done.error().code != Code::canceled) {
    SKIFF_CO_CHECK(co_await send_stop_signal(c, Duration{0}));  // as runc does
  }
  co_return done;
}

Task<void> RuntimeImpl::create_hooks(ContainerContext context, UniqueFd socket) {
  // The thread can outlive the runtime, so it shares the Cgroups that `context` points to.
  auto work = [context, cgroups = cgroups_, fd = std::make_shared<UniqueFd>(std::move(socket))] {
    return serve_create_hooks(context, fd->get());
  };
  (void)co_await isolated_.run("hooks " + context.id, IsolatedCalls::kNoLimit, std::move(work));
}

Task<void> RuntimeImpl::poststop_hooks(ContainerPtr c) {
  const auto lock = co_await c->mutex.lock();  // keeps the bundle from being removed
  auto work = [bundle = layout_.container(c->status.sandbox_id, c->status.id), id = c->status.id] {
    run_poststop_hooks(bundle, id);
    return Result<void>();
  };
  (void)co_await clean_up("poststop " + c->status.id, std::move(work));  // or else at removal
}

void RuntimeImpl::set_exited(const ContainerPtr& c, const ExitRecord& record) {
  ContainerStatus& s = c->status;
  s.state = ContainerState::exited;
  s.pid = 0;
  s.exit_code = record.exit_code;
  s.signal = record.signal;
  s.message = record.message;
  // A container that never ran has no start; its message says why.
  const bool failed_to_start = !record.message.empty() && record.exit_code == start_error_code;
  s.started_at.reset();
  if (!failed_to_start && record.started_at > 0) {
    s.started_at = from_nanoseconds(record.started_at);
  }
  s.finished_at =
      record.finished_at > 0 ? from_nanoseconds(record.finished_at) : env_.clock->wall();
  if (failed_to_start) {
    s.reason = "StartError";
  } else if (record.oom) {
    s.reason = "OOMKilled";
  } else {
    s.reason = record.exit_code == 0 ? "Completed" : "Error";
  }
  if (!s.config.hooks.empty()) tasks_.spawn("poststop hooks", poststop_hooks(c));
  c->plan.reset();
  c->changed.notify_all();
}

void RuntimeImpl::record_exit(const SandboxPtr& sandbox, const Message& m) {
  auto it = containers_.find(std::string(m.text(Tag::container)));
  if (it == containers_.end() || it->second->status.state == ContainerState::exited) return;
  const SandboxConfig& pod = sandbox->status.config;
  const Activity activity("container exit", pod.name_space, pod.name, "v1/pods", pod.uid);
  if (activity.quarantined()) return;
  set_exited(it->second, to_record(m));
  finish_exit(sandbox, it->second);
}

void RuntimeImpl::finish_exit(const SandboxPtr& sandbox, const ContainerPtr& container) {
  const ContainerStatus& status = container->status;
  emit_event(RuntimeEvent::Type::container_exited, *sandbox, status.id);
  const SandboxConfig& config = sandbox->status.config;
  if (config.host_pid || config.share_process_namespace ||
      !status.config.target_container_id.empty()) {
    // The container had no PID namespace of its own, so kill its remaining processes.
    tasks_.spawn("kill leftovers", kill_remaining(sandbox, status.id));
  }
}

Task<void> RuntimeImpl::kill_remaining(SandboxPtr sandbox, std::string container_id) {
  auto killed = co_await clean_up("kill " + container_id,
                                  [group = container_cgroup(sandbox->status.config, container_id),
                                   cgroups = cgroups_] { return cgroups->kill(group); });
  if (!killed) {
    log::warn("runtime", "failed to kill remaining container processes",
              {{"container", container_id}, {"error", killed.error()}});
  }
}

Task<Result<void>> RuntimeImpl::wait_exited(ContainerPtr c) {
  while (c->status.state == ContainerState::running) co_await c->changed.wait();
  co_return Result<void>();
}

Task<Result<void>> RuntimeImpl::send_stop_signal(ContainerPtr c, Duration grace) {
  auto found_sandbox = find_sandbox(c->status.sandbox_id);
  auto shim = found_sandbox ? (*found_sandbox)->shim : nullptr;
  if (!shim) co_return Error{Code::unavailable, "the pod's shim has exited"};
  auto request = shim->next_request();
  auto ms = std::chrono::duration_cast<std::chrono::milliseconds>(std::max(grace, Duration{0}));
  Frame frame(Type::stop, request);
  frame.put(Tag::container, c->status.id);
  frame.put(Tag::signal, static_cast<std::uint64_t>(stop_signal(c->status.config)));
  frame.put(Tag::grace_ms, static_cast<std::uint64_t>(ms.count()));
  SKIFF_CO_CHECK(co_await shim->call(request, frame.finish()));
  co_return Result<void>();
}

Task<Result<void>> RuntimeImpl::stop_container(std::string id, Duration grace) {
  auto found = find_container(id);
  if (!found) co_return Result<void>();
  ContainerPtr c = *found;
  {
    // Wait for a start that is in progress.
    const auto lock = co_await c->mutex.lock();
  }
  if (c->status.state != ContainerState::running) co_return Result<void>();
  // The shim enforces the grace period, so that it also applies if skiff exits meanwhile.
  auto requested = co_await send_stop_signal(c, grace);
  if (!requested && c->status.state == ContainerState::running &&
      requested.error().code != Code::unavailable) {
    co_return requested.error();
  }
  co_return co_await with_timeout(*env_.clock, grace + kill_timeout,
                                  "stopping container \"" + id + "\"", wait_exited(c));
}

Task<Result<void>> RuntimeImpl::remove_container(std::string id) {
  return uninterrupted("remove container", do_remove_container(std::move(id)));
}

Task<Result<void>> RuntimeImpl::do_remove_container(std::string id) {
  auto found = find_container(id);
  if (!found) co_return Result<void>();
  SKIFF_CO_CHECK(co_await stop_container(id, Duration{0}));
  ContainerPtr c = *found;
  const auto lock = co_await c->mutex.lock();
  if (containers_.count(id) == 0) co_return Result<void>();
  SKIFF_CO_TRY(SandboxPtr sandbox, find_sandbox(c->status.sandbox_id));
  if (sandbox->shim) {
    auto request = sandbox->shim->next_request();
    sandbox->shim->post(Frame(Type::remove, request).put(Tag::container, id).finish());
  }
  auto work = [layout = layout_, config = sandbox->status.config, sandbox_id = sandbox->status.id,
               id, cgroups = cgroups_] {
    return remove_container_files(layout, config, sandbox_id, id, *cgroups);
  };
  SKIFF_CO_CHECK(co_await clean_up("remove " + id, std::move(work)));
  containers_.erase(id);
  c->status.state = ContainerState::exited;
  c->changed.notify_all();
  emit_event(RuntimeEvent::Type::container_removed, *sandbox, id);
  co_return Result<void>();
}

Task<Result<void>> RuntimeImpl::update_container_resources(std::string id, Resources resources) {
  SKIFF_CO_TRY(ContainerPtr c, find_container(id));
  SKIFF_CO_TRY(auto found_sandbox, find_sandbox(c->status.sandbox_id));
  const auto lock = co_await c->mutex.lock();
  if (c->status.state == ContainerState::exited) {
    co_return Error{Code::conflict, "container \"" + id + "\" is not running"};
  }
  auto work = [group = container_cgroup(found_sandbox->status.config, id), resources,
               cgroups = cgroups_.get()] {
    return cgroups->set_limits(group, container_limits(resources));
  };
  SKIFF_CO_CHECK(co_await env_.blocking->run(work));
  c->status.config.resources = resources;
  const std::string path = layout_.container(c->status.sandbox_id, id) + "/container.json";
  co_return co_await save_config(path, api::encode_record(c->status.config));
}

// Replaces the configuration in a record, so that a resize is known after a restart.
Task<Result<void>> RuntimeImpl::save_config(std::string path, api::Value config) {
  co_return co_await env_.blocking->run([path, config]() -> Result<void> {
    SKIFF_TRY(api::Value record, api::read_json_file(path));
    record.set("config", config);
    return write_text(path, api::to_json(record));
  });
}

}  // namespace skiff::runtime
