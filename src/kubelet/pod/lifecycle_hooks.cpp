#include "pod/lifecycle_hooks.hpp"

#include "prober/actions.hpp"

namespace skiff::kubelet {
namespace {

constexpr Duration kTcpHookTimeout = 30s;

Task<void> wait_exited(ManagedPod* pod, const std::string* id) {
  for (;;) {
    const auto status = pod->context().runtime.container_status(*id);
    if (!status || status->state != runtime::ContainerState::running) co_return;
    co_await pod->wait_changed();
  }
}

}  // namespace

Task<Result<void>> run_hook(ManagedPod* pod, corev1::Container container,
                            corev1::LifecycleHandler hook, std::string id, std::string address,
                            Duration timeout) {
  const Context& ctx = pod->context();
  const bool has_timeout = timeout > Duration(0);
  if (hook.has_exec()) {
    auto running = ctx.runtime.exec_sync(id, api::to_vector(hook.exec().command()), timeout);
    SKIFF_CO_TRY(const runtime::ExecResult result, co_await std::move(running));
    if (result.exit_code == 0) co_return Result<void>();
    co_return unavailable("command exited with " + std::to_string(result.exit_code) + ": " +
                          result.out + result.err);
  }
  if (hook.has_sleep()) {
    const Duration pause = clamped_seconds(hook.sleep().seconds());
    Task<void> sleeping = ctx.env.clock->sleep_for(has_timeout ? std::min(pause, timeout) : pause);
    co_await race(std::move(sleeping), wait_exited(pod, &id));
    co_return Result<void>();
  }
  if (hook.has_tcp_socket()) {
    auto connecting = check_tcp(ctx.env.clock, hook.tcp_socket(), container, address,
                                has_timeout ? timeout : kTcpHookTimeout);
    co_return co_await std::move(connecting);
  }
  if (!hook.has_http_get()) co_return Result<void>();
  SKIFF_CO_TRY(http::ClientRequest request, http_request(hook.http_get(), container, address));
  if (has_timeout) request.timeout = timeout;
  const Result<http::ClientResponse> response = co_await ctx.probes.request(std::move(request));
  if (!response && response.error().code != Code::too_large) co_return response.error();
  co_return Result<void>();  // as upstream: any response is a success
}

}  // namespace skiff::kubelet
