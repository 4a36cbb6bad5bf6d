#include "service_start.hpp"

#include <unistd.h>

#include "skiff/api/client/resource.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/linux/spawn.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/start_error.hpp"
#include "upgrade.hpp"

namespace skiff::install {
namespace {

constexpr Duration kServiceTimeout = 60s;
constexpr Duration kNodeTimeout = 30s;

// Prints the end of the log, and returns the error for `symptom`.
Error failure_with_log(const ServiceManager& service, Code code, const Error& symptom) {
  const auto pid = sys::spawn_program({"/bin/sh", "-c", service.log_command() + " >&2"});
  if (pid) sys::wait_for_child(*pid);
  return {code, fmt::format("the service failed to become ready: {} (log: {})", symptom.message,
                            service.log_command())};
}

// An agent that has not joined yet may wait for its server for any time, so it only has to run,
// unless `must_join`.
Task<Result<void>> check_service(Env env, const ServiceManager* service,
                                 const daemon::NodeOptions* options, bool must_join) {
  if (!service->active() || daemon::has_failed_start(options->data_dir))
    co_return unavailable("it has exited");
  if (must_join && (!has_joined(options->data_dir) || is_upgrade_pending(options->data_dir)))
    co_return unavailable("the agent has not completed its start");
  if (options->agent) co_return Result<void>();
  co_return co_await probe_api(env, options->kubeconfig(), "/readyz");
}

Task<Result<void>> check_node_ready(Env env, std::string data_dir) {
  SKIFF_CO_TRY(const auto client,
               co_await cmdutil::make_member_client(env, {.data_dir = data_dir}));
  const client::Resource<api::corev1::Node> nodes(*client);
  SKIFF_CO_TRY(const auto node, co_await nodes.get(api::NamespacedName{
                                    "", daemon::NodeRecord::read(data_dir).node_name}));
  const auto ready = api::find_condition(node->status(), "Ready");
  if (!ready.is_set()) co_return unavailable("it is waiting for its pod network");
  if (ready.status() != "True") co_return unavailable(ready.message());
  co_return Result<void>();
}

Task<void> poll_node(Env env, std::string data_dir, Result<void>* latest) {
  for (;;) {
    const Result<void> ready = co_await check_node_ready(env, data_dir);
    co_await yield();  // a cancelled request must not replace the cause
    *latest = ready;
    if (ready) co_return;
    co_await env.clock->sleep_for(200ms);
  }
}

}  // namespace

bool has_joined(const std::string& data_dir) {
  return ::access((data_dir + "/agent.json").c_str(), F_OK) == 0;
}

Task<Result<void>> probe_api(Env env, std::string kubeconfig, const char* path) {
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_client(env, {.kubeconfig = kubeconfig}));
  SKIFF_CO_TRY(const auto response, co_await client->request({.url = path, .timeout = 5s}));
  if (response.status == 200) co_return Result<void>();
  auto lines = split_nonempty<std::string>(response.body, "\n");
  std::erase_if(lines, [](const std::string& line) { return line.starts_with("[+]"); });
  co_return unavailable(join(lines, ", "));
}

Task<Result<void>> restart_control_plane(Env env, ServiceManager* service) {
  Result<void> ready = service->restart_control_plane();
  if (!ready) co_return failure_with_log(*service, Code::unavailable, ready.error());
  for (const TimePoint end = env.clock->now() + kServiceTimeout; env.clock->now() < end;) {
    co_await env.clock->sleep_for(100ms);
    ready = co_await probe_api(env, cmdutil::kHardenedKubeconfig, "/readyz");
    if (ready) co_return ready;
  }
  co_return failure_with_log(*service, Code::timeout, ready.error());
}

Task<Result<void>> restart_node(Env env, ServiceManager* service, daemon::NodeOptions options,
                                Attempts attempts) {
  const std::string& data_dir = options.data_dir;
  const bool must_join = options.agent && (service->is_hardened() || has_joined(data_dir));
  daemon::report_start(data_dir, {});  // forgets an earlier failure
  Result<void> ready = service->restart();
  if (!ready) co_return failure_with_log(*service, Code::unavailable, ready.error());
  bool failed = false;
  std::string cause;  // kept, because the next attempt removes the record
  for (const TimePoint end = env.clock->now() + kServiceTimeout;
       !failed && env.clock->now() < end;) {
    co_await env.clock->sleep_for(options.agent ? 2s : 100ms);
    ready = co_await check_service(env, service, &options, must_join);
    if (ready) co_return ready;
    failed = attempts == Attempts::one && daemon::has_failed_start(data_dir);
    const std::string now = daemon::last_start_error(data_dir);
    if (now.empty() || now == std::exchange(cause, now) || failed) continue;
    print_err("skiff install: {}; still waiting\n", now);
  }
  const Code code = failed ? Code::unavailable : Code::timeout;
  if (cause.empty()) co_return failure_with_log(*service, code, ready.error());
  co_return Error{code, fmt::format("{} (log: {})", cause, service->log_command())};
}

Task<void> wait_for_node(Env env, std::string data_dir) {
  Result<void> ready = unavailable("the API server does not answer");
  co_await race(poll_node(env, data_dir, &ready), env.clock->sleep_for(kNodeTimeout));
  if (ready) co_return;
  print_out("\nThe node is not ready yet: {}\n", ready.error().message);
}

}  // namespace skiff::install
