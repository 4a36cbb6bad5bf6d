// Container lifecycle hooks (postStart, preStop).
#include "pod/worker.hpp"
#include "prober/actions.hpp"

namespace skiff::kubelet {
namespace {

constexpr Duration kConnectLimit = 30s;

Task<Result<void>> run_exec(runtime::Runtime* runtime, std::string id, const Value* action,
                            Duration limit) {
  std::vector<std::string> command;
  for (const Value& part : (*action)["command"].items()) command.push_back(part.as_string());
  const Result<runtime::ExecResult> result =
      co_await runtime->exec_sync(id, std::move(command), limit);
  if (!result) co_return result.error();
  if (result->exit_code == 0) co_return Result<void>();
  co_return Error{Code::unavailable, "command exited with " + std::to_string(result->exit_code) +
                                         ": " + result->out + result->err};
}

}  // namespace

Task<Result<void>> PodWorker::run_hook(ObjectPtr pod, std::string name, std::string id,
                                       const Value* hook, Duration limit) {
  if (hook->has("exec")) {
    co_return co_await run_exec(&ctx_.runtime, id, &(*hook)["exec"], limit);
  }
  if (hook->has("sleep")) {
    const Duration pause = clamped_seconds((*hook)["sleep"]["seconds"].as_int());
    const auto until_exited = [](PodWorker* self, const std::string* container) -> Task<void> {
      for (;;) {
        const auto status = self->ctx_.runtime.container_status(*container);
        if (!status || status->state != runtime::ContainerState::running) co_return;
        co_await self->changed_.wait();
      }
    };
    Task<void> sleeping =
        env_.clock->sleep_for(limit > Duration(0) ? std::min(pause, limit) : pause);
    co_await race(std::move(sleeping), until_exited(this, &id));
    co_return Result<void>();
  }
  const Value& container = *find_container(pod->root(), name);
  const std::string own = is_host_network(pod->root()) ? ctx_.options.node_ip : pod_ip_;
  if (const Value* tcp = hook->find("tcpSocket")) {
    SKIFF_CO_TRY(const std::int64_t port, port_of((*tcp)["port"], container));
    const std::string host((*tcp)["host"].as_string_or(own));
    Task<Result<void>> attempt = connect_tcp(host, static_cast<std::uint16_t>(port));
    const Duration timeout = limit > Duration(0) ? limit : kConnectLimit;
    std::string what = "dial tcp " + host_port(host, port);
    co_return co_await with_timeout<void>(*env_.clock, timeout, std::move(what),
                                          std::move(attempt));
  }
  if (!hook->has("httpGet")) co_return Result<void>();
  SKIFF_CO_TRY(http::ClientRequest request, http_request((*hook)["httpGet"], container, own));
  if (limit > Duration(0)) request.timeout = limit;
  const Result<http::ClientResponse> response = co_await ctx_.probes.request(std::move(request));
  if (!response && response.error().code != Code::too_large) co_return response.error();
  co_return Result<void>();  // as upstream: any response is a success
}

Task<void> PodWorker::run_post_start(ObjectPtr pod, std::string name, std::string id) {
  const Value* hook = &(*find_container(pod->root(), name))["lifecycle"]["postStart"];
  // A hook that never ends must not hold up the end of the pod.
  Task<Result<void>> running = run_hook(pod, name, id, hook, Duration(0));
  const auto ended = co_await race_for(std::move(running), wait_stopping());
  if (!ended || *ended) co_return;
  ctx_.events.event(*pod, "Warning", "FailedPostStartHook",
                    "PostStartHook failed: " + ended->error().message,
                    container_field(pod->root(), name));
  co_await stop_container(name, id, grace_period(), false);
}

}  // namespace skiff::kubelet
