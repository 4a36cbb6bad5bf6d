#include "host.hpp"

#include <fmt/format.h>

namespace skiff::sim {
namespace {

using runtime::ContainerState;
using EventType = runtime::RuntimeEvent::Type;

constexpr int kKilled = 137;

template <class T>
Result<T> status_of(const std::map<std::string, T>& all, const std::string& id) {
  const auto it = all.find(id);
  if (it == all.end()) return Error{Code::not_found, id + " not found"};
  return it->second;
}

template <class T>
std::vector<T> values_of(const std::map<std::string, T>& all) {
  std::vector<T> out;
  out.reserve(all.size());
  for (const auto& [id, value] : all) out.push_back(value);
  return out;
}

}  // namespace

Task<Result<void>> ServiceFaults::call() {
  const bool failing = clock_.now() < failing_until;
  const Duration latency = rng_.up_to(failing && rng_.percent(10) ? 10'000ms : 100ms);
  co_await clock_.sleep_for(latency);
  if (failing && rng_.percent(50)) co_return Error{Code::unavailable, "injected failure"};
  co_return Result<void>();
}

SimRuntime::SimRuntime(Env env, Monitor& monitor, ServiceFaults& faults, std::uint64_t seed)
    : env_(env),
      monitor_(monitor),
      faults_(faults),
      rng_(seed),
      event_added_(env.executor),
      processes_(env.executor) {}

std::string SimRuntime::next_id() { return fmt::format("{:064x}", rng_.seed()); }

void SimRuntime::emit_event(EventType type, const std::string& sandbox) {
  runtime::RuntimeEvent event;
  event.type = type;
  event.sandbox_id = sandbox;
  event.pod_uid = sandboxes_.at(sandbox).config.uid;
  events_.push_back(std::move(event));
  event_added_.notify_all();
}

Task<std::optional<runtime::RuntimeEvent>> SimRuntime::next_event() {
  while (events_.empty()) co_await event_added_.wait();
  std::optional<runtime::RuntimeEvent> event = std::move(events_.front());
  events_.pop_front();
  co_return event;
}

Task<Result<void>> SimRuntime::recover() {
  events_.clear();
  co_return Result<void>();
}

runtime::RuntimeInfo SimRuntime::info() const {
  runtime::RuntimeInfo info;
  info.ready = true;
  return info;
}

void SimRuntime::reboot() {
  sandboxes_.clear();
  containers_.clear();
}

void SimRuntime::kill_a_sandbox() {
  if (sandboxes_.empty()) return;
  const auto index = static_cast<std::ptrdiff_t>(rng_.below(sandboxes_.size()));
  const runtime::SandboxStatus& sandbox = std::next(sandboxes_.begin(), index)->second;
  monitor_.note("kill the sandbox of " + sandbox.config.name);
  end_sandbox(sandbox.id);
}

void SimRuntime::end_sandbox(const std::string& id) {
  const auto sandbox = sandboxes_.find(id);
  if (sandbox == sandboxes_.end() || sandbox->second.state != runtime::SandboxState::ready) return;
  sandbox->second.state = runtime::SandboxState::not_ready;
  for (const auto& [container_id, container] : containers_) {
    if (container.sandbox_id == id) exit(container_id, kKilled);
  }
  emit_event(EventType::sandbox_stopped, id);
}

Task<Result<std::string>> SimRuntime::run_sandbox(runtime::SandboxConfig config) {
  SKIFF_CO_CHECK(co_await faults_.call());
  const std::string id = next_id();
  runtime::SandboxStatus& sandbox = sandboxes_[id];
  sandbox.id = id;
  sandbox.state = runtime::SandboxState::ready;
  sandbox.config = std::move(config);
  sandbox.created_at = env_.clock->wall();
  emit_event(EventType::sandbox_started, id);
  co_return id;
}

Task<Result<void>> SimRuntime::stop_sandbox(std::string id) {
  SKIFF_CO_CHECK(co_await faults_.call());
  end_sandbox(id);
  co_return Result<void>();
}

Task<Result<void>> SimRuntime::remove_sandbox(std::string id) {
  SKIFF_CO_CHECK(co_await faults_.call());
  if (!sandboxes_.contains(id)) co_return Result<void>();
  end_sandbox(id);
  emit_event(EventType::sandbox_removed, id);
  std::erase_if(containers_, [&id](const auto& c) { return c.second.sandbox_id == id; });
  sandboxes_.erase(id);
  co_return Result<void>();
}

Result<runtime::SandboxStatus> SimRuntime::sandbox_status(const std::string& id) const {
  return status_of(sandboxes_, id);
}

std::vector<runtime::SandboxStatus> SimRuntime::list_sandboxes() const {
  return values_of(sandboxes_);
}

Result<runtime::ContainerStatus> SimRuntime::container_status(const std::string& id) const {
  return status_of(containers_, id);
}

std::vector<runtime::ContainerStatus> SimRuntime::list_containers() const {
  return values_of(containers_);
}

Task<Result<std::string>> SimRuntime::create_container(std::string sandbox,
                                                       runtime::ContainerConfig config) {
  SKIFF_CO_CHECK(co_await faults_.call());
  SKIFF_CO_TRY(const runtime::SandboxStatus owner, sandbox_status(sandbox));
  if (owner.state != runtime::SandboxState::ready) {
    co_return Error{Code::conflict, "the sandbox has stopped"};
  }
  const std::string id = next_id();
  runtime::ContainerStatus& container = containers_[id];
  container.id = id;
  container.sandbox_id = sandbox;
  container.config = std::move(config);
  container.created_at = env_.clock->wall();
  emit_event(EventType::container_created, sandbox);
  co_return id;
}

Task<Result<void>> SimRuntime::start_container(std::string id) {
  const Result<void> called = co_await faults_.call();
  runtime::ContainerStatus& container = containers_.at(id);
  const runtime::SandboxStatus& sandbox = sandboxes_.at(container.sandbox_id);
  container.state = ContainerState::running;
  if (!called || sandbox.state != runtime::SandboxState::ready) {
    exit(id, 128);
    container.reason = "StartError";
    co_return Error{Code::unavailable, "failed to start the container"};
  }
  container.started_at = env_.clock->wall();
  monitor_.container_started(sandbox.config.uid, container.config.name);
  for (const auto& [other_id, other] : containers_) {
    if (other_id == id || other.state != ContainerState::running) continue;
    if (other.config.name != container.config.name) continue;
    if (sandboxes_.at(other.sandbox_id).config.uid != sandbox.config.uid) continue;
    monitor_.violation("run-once: two instances of " + other.config.name + " run in pod " +
                       sandbox.config.name);
  }
  emit_event(EventType::container_started, container.sandbox_id);
  const std::vector<std::string>& command = container.config.command;
  const std::string program = command.empty() ? "" : command[0];
  if (program == "exit") {
    const std::chrono::seconds delay(std::stoi(command[2]));
    processes_.spawn(id, exit_after(id, delay, std::stoi(command[1])));
  } else if (program == "crash" && !repaired) {
    processes_.spawn(id, exit_after(id, 2s, 1));
  } else if (program == "work") {
    const int code = !repaired && rng_.percent(20) ? 1 : 0;
    processes_.spawn(id, exit_after(id, rng_.up_to(20s), code));
  }
  co_return Result<void>();
}

Task<void> SimRuntime::exit_after(std::string id, Duration delay, int code) {
  co_await env_.clock->sleep_for(delay);
  const auto it = containers_.find(id);
  if (it == containers_.end() || it->second.state != ContainerState::running) co_return;
  const std::string& uid = sandboxes_.at(it->second.sandbox_id).config.uid;
  // The kubelet cannot tell an exit during its attempt to stop a container from an interruption.
  if (code == 0 && !stopping_.contains(id))
    monitor_.container_succeeded(uid, it->second.config.name);
  exit(id, code);
}

void SimRuntime::exit(const std::string& id, int code) {
  const auto it = containers_.find(id);
  if (it == containers_.end() || it->second.state != ContainerState::running) return;
  runtime::ContainerStatus& container = it->second;
  stopping_.erase(id);
  container.state = ContainerState::exited;
  container.exit_code = code;
  container.reason = code == 0 ? "Completed" : "Error";
  container.finished_at = env_.clock->wall();
  emit_event(EventType::container_exited, container.sandbox_id);
}

// Half of the containers exit cleanly on SIGTERM. The others are killed after the grace period.
Task<Result<void>> SimRuntime::stop_container(std::string id, Duration grace) {
  const auto status = container_status(id);
  if (status && status->state == ContainerState::running) stopping_.insert(id);
  SKIFF_CO_CHECK(co_await faults_.call());
  const bool clean = rng_.percent(50);
  if (!clean) co_await env_.clock->sleep_for(grace);
  exit(id, clean ? 0 : kKilled);
  co_return Result<void>();
}

Task<Result<void>> SimRuntime::remove_container(std::string id) {
  SKIFF_CO_CHECK(co_await faults_.call());
  const auto it = containers_.find(id);
  if (it == containers_.end()) co_return Result<void>();
  emit_event(EventType::container_removed, it->second.sandbox_id);
  containers_.erase(it);
  co_return Result<void>();
}

Task<Result<runtime::ExecResult>> SimRuntime::exec_sync(std::string,
                                                        std::vector<std::string> command,
                                                        Duration) {
  SKIFF_CO_CHECK(co_await faults_.call());
  runtime::ExecResult result;
  result.exit_code = command.at(0) == "check" && !repaired ? 1 : 0;
  co_return result;
}

void SimNetwork::recover(const runtime::Runtime& runtime) {
  std::erase_if(hosts_, [&](const auto& host) { return !runtime.sandbox_status(host.first); });
}

Task<Result<network::PodAddress>> SimNetwork::attach(network::Sandbox sandbox) {
  SKIFF_CO_CHECK(co_await faults_.call());
  const auto taken = [this](const auto& host) { return host.second == last_host_; };
  for (int attempt = 0; !hosts_.contains(sandbox.id); ++attempt) {
    if (attempt == 250) co_return Error{Code::unavailable, "no free pod address"};
    last_host_ = last_host_ % 250 + 1;
    if (std::ranges::none_of(hosts_, taken)) hosts_[sandbox.id] = last_host_;
  }
  network::PodAddress address;
  address.address = network::IpAddress::v4(0x0a2b0000U | subnet_ << 8U | hosts_[sandbox.id]);
  co_return address;
}

Task<Result<void>> SimNetwork::detach(std::string sandbox) {
  SKIFF_CO_CHECK(co_await faults_.call());
  hosts_.erase(sandbox);
  co_return Result<void>();
}

}  // namespace skiff::sim
