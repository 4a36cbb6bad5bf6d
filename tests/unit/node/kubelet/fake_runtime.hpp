// An in-memory fake runtime. Containers run until the test ends them.
#pragma once

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "skiff/node/runtime/runtime.hpp"

namespace skiff::kubelet::builders {

class FakeRuntime : public runtime::Runtime {
 public:
  explicit FakeRuntime(Env env) : env_(env) {}

  // What happened, in order: "run NAME", "stop NAME", "exec NAME".
  std::vector<std::string> history;
  std::map<std::string, runtime::SandboxStatus> sandboxes;
  bool create_throws = false;
  int create_failures = 0;  // still to come
  std::map<std::string, runtime::ContainerStatus> containers;
  std::function<void(const runtime::ContainerStatus&)> on_start;  // may be empty
  int exec_exit_code = 0;
  Duration create_duration{}, stop_duration{};
  runtime::SandboxDiskUsage layers;     // of every sandbox
  std::vector<Duration> grace_periods;  // of each "stop" in the history

  // The newest container of that name.
  runtime::ContainerStatus* newest(const std::string& name) {
    runtime::ContainerStatus* found = nullptr;
    for (auto& [id, c] : containers) {
      if (c.config.name == name && (found == nullptr || found->config.attempt < c.config.attempt))
        found = &c;
    }
    return found;
  }
  void exit(const std::string& name, int code) {
    runtime::ContainerStatus* c = newest(name);
    c->state = runtime::ContainerState::exited;
    c->exit_code = code;
    c->finished_at = env_.clock->wall();
  }
  std::size_t running() const {
    return static_cast<std::size_t>(std::count_if(
        containers.begin(), containers.end(),
        [](const auto& entry) { return entry.second.state == runtime::ContainerState::running; }));
  }

  Task<Result<void>> recover() override { co_return Result<void>(); }
  Task<void> close() override { co_return; }
  runtime::RuntimeInfo info() const override { return {.ready = true}; }

  Task<Result<std::string>> run_sandbox(runtime::SandboxConfig config) override {
    runtime::SandboxStatus s;
    s.id = "sandbox-" + std::to_string(next_++);
    s.state = runtime::SandboxState::ready;
    s.config = std::move(config);
    const std::string id = s.id;
    sandboxes[id] = std::move(s);
    co_return id;
  }
  Task<Result<void>> stop_sandbox(std::string id) override {
    const auto it = sandboxes.find(id);
    if (it != sandboxes.end()) it->second.state = runtime::SandboxState::not_ready;
    co_return Result<void>();
  }
  Task<Result<void>> remove_sandbox(std::string id) override {
    sandboxes.erase(id);
    std::erase_if(containers, [&](const auto& c) { return c.second.sandbox_id == id; });
    co_return Result<void>();
  }
  Result<runtime::SandboxStatus> sandbox_status(const std::string& id) const override {
    const auto it = sandboxes.find(id);
    if (it == sandboxes.end()) return Error{Code::not_found, "no such sandbox"};
    return it->second;
  }
  std::vector<runtime::SandboxStatus> list_sandboxes() const override { return {}; }
  Task<Result<void>> update_sandbox_resources(std::string id,
                                              runtime::Resources resources) override {
    sandboxes.at(id).config.resources = resources;
    history.push_back("resize pod " + std::to_string(resources.memory_limit_bytes));
    co_return Result<void>();
  }

  Task<Result<std::string>> create_container(std::string sandbox,
                                             runtime::ContainerConfig config) override {
    SKIFF_ENSURE(!create_throws, "injected failure");
    if (create_failures > 0) co_return unavailable("failure " + std::to_string(create_failures--));
    if (create_duration > Duration(0)) co_await env_.clock->sleep_for(create_duration);
    runtime::ContainerStatus s;
    s.id = config.name + "-" + std::to_string(next_++);
    s.sandbox_id = sandbox;
    s.config = std::move(config);
    const std::string id = s.id;
    containers[id] = std::move(s);
    co_return id;
  }
  Task<Result<void>> start_container(std::string id) override {
    runtime::ContainerStatus& s = containers.at(id);
    s.state = runtime::ContainerState::running;
    s.started_at = env_.clock->wall();
    history.push_back("run " + s.config.name);
    if (on_start) on_start(s);
    co_return Result<void>();
  }
  Task<Result<void>> stop_container(std::string id, Duration grace) override {
    auto it = containers.find(id);
    if (it == containers.end() || it->second.state != runtime::ContainerState::running)
      co_return Result<void>();
    history.push_back("stop " + it->second.config.name);
    grace_periods.push_back(grace);
    co_await env_.clock->sleep_for(std::min(stop_duration, grace));
    it = containers.find(id);
    if (it == containers.end() || it->second.state != runtime::ContainerState::running)
      co_return Result<void>();
    it->second.state = runtime::ContainerState::exited;
    it->second.exit_code = stop_duration > grace || grace == Duration(0) ? 137 : 0;
    it->second.finished_at = env_.clock->wall();
    co_return Result<void>();
  }
  Task<Result<void>> remove_container(std::string id) override {
    containers.erase(id);
    co_return Result<void>();
  }
  Result<runtime::ContainerStatus> container_status(const std::string& id) const override {
    const auto it = containers.find(id);
    if (it == containers.end()) return Error{Code::not_found, "no such container"};
    return it->second;
  }
  std::vector<runtime::ContainerStatus> list_containers() const override {
    std::vector<runtime::ContainerStatus> out;
    for (const auto& [id, container] : containers) out.push_back(container);
    return out;
  }
  Task<Result<void>> update_container_resources(std::string id,
                                                runtime::Resources resources) override {
    runtime::ContainerStatus& s = containers.at(id);
    s.config.resources = resources;
    history.push_back("resize " + s.config.name + " " +
                      std::to_string(resources.memory_limit_bytes));
    co_return Result<void>();
  }
  Task<Result<runtime::ExecResult>> exec_sync(std::string id, std::vector<std::string> command,
                                              Duration) override {
    history.push_back("exec " + containers.at(id).config.name + " " + command.at(0));
    runtime::ExecResult result;
    result.exit_code = exec_exit_code;
    co_return result;
  }
  Task<Result<std::unique_ptr<runtime::Stream>>> exec(std::string, runtime::ExecRequest) override {
    co_return refused();
  }
  Task<Result<std::unique_ptr<runtime::Stream>>> attach(std::string, bool) override {
    co_return refused();
  }
  Task<Result<int>> dial(std::string, std::uint16_t) override { co_return refused(); }
  Task<Result<runtime::SandboxDiskUsage>> disk_usage(std::string) override { co_return layers; }
  Task<Result<std::vector<runtime::ContainerUsage>>> container_stats(std::string,
                                                                     runtime::StatsDetail,
                                                                     runtime::LayerSizes) override {
    co_return refused();
  }
  Task<std::vector<Result<runtime::Usage>>> sandbox_stats(std::vector<std::string> ids,
                                                          runtime::StatsDetail) override {
    co_return std::vector<Result<runtime::Usage>>(ids.size(), refused());
  }
  Task<std::optional<runtime::RuntimeEvent>> next_event() override { co_return std::nullopt; }

 private:
  static Error refused() { return {Code::unavailable, "the fake runtime does not do this"}; }
  Env env_;
  int next_ = 0;
};

}  // namespace skiff::kubelet::builders
