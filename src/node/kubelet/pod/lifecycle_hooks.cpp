#include "pod/lifecycle_hooks.hpp"

#include "prober/actions.hpp"
#include "skiff/lib/http/error_reasons.hpp"

namespace skiff::kubelet {
namespace {

// As upstream, any response is a success.
Task<Result<void>> send_hook_request(ManagedPod* pod, http::ClientRequest request) {
  auto response = co_await http_get(&pod->context().probes, request);
  if (!response && response.error().reason == http::kPeerWithoutTls) {
    request.url.replace(0, request.url.find(':'), "http");
    constexpr std::string_view kCredentials = "Authorization";
    request.headers.erase(kCredentials);
    SKIFF_CO_TRY(response, co_await http_get(&pod->context().probes, request));
    pod->event("Warning", "LifecycleHTTPFallback",
               "The server of an HTTPS lifecycle hook does not use TLS; the hook used HTTP");
  }
  if (!response) co_return response.error();
  (void)co_await read_body_start(response->get());  // the server may work until its end
  co_return Result<void>();
}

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
    SKIFF_CO_TRY(
        const runtime::ExecResult result,
        co_await ctx.runtime.exec_sync(id, api::to_vector(hook.exec().command()), timeout));
    if (result.exit_code == 0) co_return Result<void>();
    // As upstream, the output stays out of Events: it may contain secrets.
    co_return unavailable(fmt::format("command exited with {}", result.exit_code));
  }
  if (hook.has_sleep()) {
    const Duration pause = clamped_seconds(hook.sleep().seconds());
    Task<void> sleeping = ctx.env.clock->sleep_for(has_timeout ? std::min(pause, timeout) : pause);
    co_await race(std::move(sleeping), wait_exited(pod, &id));
    co_return Result<void>();
  }
  if (!hook.has_http_get()) co_return invalid("a hook must use exec, httpGet or sleep");
  SKIFF_CO_TRY(http::ClientRequest request,
               http_request(hook.http_get(), container, address, "kube-lifecycle"));
  auto sending = send_hook_request(pod, std::move(request));
  if (!has_timeout) co_return co_await std::move(sending);
  co_return co_await with_timeout(*ctx.env.clock, timeout, "the HTTP hook", std::move(sending));
}

}  // namespace skiff::kubelet
