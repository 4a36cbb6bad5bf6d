#include "pod/sandbox.hpp"

#include "common/operation_metrics.hpp"
#include "pod/log_files.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/views/node.hpp"
#include "spec/container_config.hpp"
#include "spec/dns.hpp"

namespace skiff::kubelet {
namespace {

// Parses the pod's bandwidth annotations.
Result<network::Bandwidth> bandwidth_of(corev1::Pod pod) {
  network::Bandwidth out;
  for (const auto& [name, to] : {std::pair("kubernetes.io/ingress-bandwidth", &out.ingress),
                                 std::pair("kubernetes.io/egress-bandwidth", &out.egress)}) {
    const auto& text = pod.annotations()[name];
    if (text.empty()) continue;
    const auto rate = api::Quantity::parse(text);
    constexpr std::int64_t kMin = 1'000, kMax = 1'000'000'000'000'000;  // as upstream
    if (!rate || rate->value() < kMin || rate->value() > kMax) {
      return invalid(std::string("annotation ") + name + ": \"" + text +
                     "\" is not a rate between 1k and 1P bits per second");
    }
    *to = static_cast<std::uint64_t>(rate->value());
  }
  return out;
}

network::Sandbox network_sandbox(const ManagedPod& pod, const runtime::SandboxStatus& status,
                                 network::Bandwidth bandwidth) {
  network::Sandbox out{status.id, status.netns_path, bandwidth, pod.ptr().object()};
  out.cgroup_path = pod.context().runtime.cgroup_path(status.config);
  if (const auto& dns = status.config.dns) out.dns = {dns->servers, dns->searches, dns->options};
  return out;
}

}  // namespace

bool PodSandbox::ready() const {
  if (!exists()) return false;
  const auto status = ctx_.runtime.sandbox_status(id_);
  return status && status->state == runtime::SandboxState::ready &&
         (!ip_.empty() || pod_->spec().host_network());
}

const std::string& PodSandbox::probe_address() const {
  return pod_->spec().host_network() ? ctx_.options.node_ip : ip_;
}

void PodSandbox::adopt(const runtime::SandboxStatus& sandbox) {
  if (exists() && sandbox.config.attempt < attempt_) {
    retired_.push_back(sandbox.id);
    return;
  }
  if (exists()) retired_.push_back(id_);
  id_ = sandbox.id;
  attempt_ = sandbox.config.attempt;
  needs_restore_ = true;
}

Task<bool> PodSandbox::restore() {
  if (!std::exchange(needs_restore_, false)) co_return false;
  const auto status = ctx_.runtime.sandbox_status(id_);
  if (!status || status->state != runtime::SandboxState::ready) co_return false;
  if (pod_->spec().host_network() || ctx_.network == nullptr) co_return true;
  const Result<network::Bandwidth> bandwidth = bandwidth_of(*pod_);
  const auto found = network_sandbox(pod_, *status, bandwidth ? *bandwidth : network::Bandwidth{});
  const Result<network::PodAddress> address = co_await ctx_.network->attach(found);
  if (!address) {
    pod_.log_warning("failed to restore sandbox network", address.error());
    co_return true;
  }
  if (const Result<void> enforced = co_await enforce_network_policies(*address); !enforced) {
    pod_.log_warning("failed to enforce network policies for a running pod", enforced.error());
  }
  set_address(*address);
  co_return true;
}

Task<Result<void>> PodSandbox::enforce_network_policies(network::PodAddress address) {
  if (ctx_.options.policies == nullptr) co_return Result<void>();
  const ObjectPtr pod = pod_.ptr().object();
  co_return co_await ctx_.options.policies->protect(pod, address.all());
}

void PodSandbox::set_address(const network::PodAddress& address) {
  ip_ = address.address.to_string();
  second_ip_ = address.second ? address.second->to_string() : "";
}

Task<Result<runtime::SandboxConfig>> PodSandbox::make_config() {
  const sys::ResolvConf host_dns = co_await ctx_.env.blocking->run(
      [path = ctx_.options.resolv_conf] { return sys::read_resolv_conf(path); });
  SKIFF_CO_TRY(runtime::SandboxConfig config, sandbox_config(*pod_, ctx_.options, attempt_));
  PodDns dns = pod_dns(*pod_, ctx_.options, host_dns);
  config.dns = std::move(dns.config);
  for (const auto& [reason, message] : dns.warnings) pod_.event("Warning", reason, message);
  const api::NamespacedName key{"", pod_->spec().runtime_class_name()};
  if (key.name.empty()) co_return config;
  const client::Resource<api::nodev1::RuntimeClass> classes(ctx_.client);
  SKIFF_CO_TRY(const auto runtime_class, co_await classes.get(key));
  config.runtime_handler = runtime_class->handler();
  co_return config;
}

Task<Result<void>> PodSandbox::create() {
  const Result<void> created = co_await run();
  if (!created && !pod_->spec().host_network() && ctx_.network != nullptr &&
      !ctx_.network->ready()) {
    pod_.event("Warning", "NetworkNotReady", "network is not ready: " + created.error().message);
  } else if (!created && !pod_.ending()) {
    count_sandbox_error(ctx_.env, *pod_);
    pod_.event("Warning", "FailedCreatePodSandBox",
               "Failed to create pod sandbox: " + created.error().message);
  }
  co_return created;
}

Task<Result<void>> PodSandbox::run() {
  const bool host_network = pod_->spec().host_network();
  if (!host_network && ctx_.network == nullptr) {
    co_return unavailable(
        "this node has no pod network (run skiff check); only pods with hostNetwork can run here");
  }
  auto create_logs = [&options = ctx_.options, name = log_directory_name(*pod_)] {
    return create_pod_logs(options, name);
  };
  SKIFF_CO_CHECK(co_await ctx_.env.blocking->run(std::move(create_logs)));
  SKIFF_CO_TRY(runtime::SandboxConfig config, co_await make_config());
  count_started_pod(ctx_.env, *pod_);
  SKIFF_CO_TRY(id_, co_await measure_runtime(ctx_.env, "run_podsandbox",
                                             ctx_.runtime.run_sandbox(std::move(config))));
  if (host_network) co_return Result<void>();
  const Result<void> attached = co_await attach_network();
  if (attached) co_return attached;
  // A sandbox that cannot be removed now is retired by the next attempt.
  const std::string failed = id_;
  Result<void> removed = co_await detach_network(failed);
  if (removed) removed = co_await ctx_.runtime.remove_sandbox(failed);
  if (removed) {
    id_.clear();
    ++attempt_;
  }
  co_return annotate(attached.error(), "failed to set up pod network");
}

Task<Result<void>> PodSandbox::attach_network() {
  const auto status = ctx_.runtime.sandbox_status(id_);
  if (!status) co_return unavailable("the sandbox no longer exists");
  SKIFF_CO_TRY(const network::Bandwidth bandwidth, bandwidth_of(*pod_));
  SKIFF_CO_TRY(const network::PodAddress address,
               co_await ctx_.network->attach(network_sandbox(pod_, *status, bandwidth)));
  SKIFF_CO_CHECK(co_await enforce_network_policies(address));
  set_address(address);
  co_return Result<void>();
}

Task<Result<void>> PodSandbox::detach_network(std::string id) {
  SKIFF_CO_CHECK(co_await ctx_.network->detach(id));
  if (ctx_.options.policies != nullptr) ctx_.options.policies->release(pod_.ptr().object());
  co_return Result<void>();
}

Task<Result<void>> PodSandbox::retire(const ContainerRecords* containers) {
  const std::string old = id_;
  if (ctx_.network != nullptr) SKIFF_CO_CHECK(co_await detach_network(old));
  SKIFF_CO_CHECK(co_await ctx_.runtime.stop_sandbox(old));
  id_.clear();
  retired_.push_back(old);
  // The record of a completed container is what keeps it from running again.
  std::set<std::string> in_use;
  for (const auto& [name, status] : containers->all_newest()) in_use.insert(status.sandbox_id);
  const auto unused =
      std::ranges::find_if(retired_, [&](const std::string& id) { return !in_use.contains(id); });
  if (retired_.size() > 2 && unused != retired_.end()) {
    const std::string oldest = *unused;
    if (co_await ctx_.runtime.remove_sandbox(oldest)) std::erase(retired_, oldest);
  }
  ++attempt_;
  ip_.clear();
  second_ip_.clear();
  co_return Result<void>();
}

Task<bool> PodSandbox::stop() {
  if (!exists()) co_return true;
  const std::string id = id_;
  Result<void> detached;
  if (ctx_.network != nullptr && !pod_->spec().host_network())
    detached = co_await detach_network(id);
  const Result<void> stopped =
      co_await measure_runtime(ctx_.env, "stop_podsandbox", ctx_.runtime.stop_sandbox(id));
  if (!stopped) {
    pod_.log_warning("failed to stop sandbox", stopped.error());
    pod_.event("Warning", "FailedKillPod",
               "Failed to stop pod sandbox: " + stopped.error().message);
  }
  co_return detached.has_value() && stopped.has_value();
}

Task<bool> PodSandbox::remove_with_containers() {
  std::vector<std::string> all = retired_;
  if (exists()) all.push_back(id_);
  bool removed_all = true;
  for (const std::string& id : all) {
    const Result<void> removed = co_await ctx_.runtime.remove_sandbox(id);
    if (removed) continue;
    pod_.log_warning("failed to remove sandbox", removed.error());
    removed_all = false;
  }
  co_return removed_all;
}

}  // namespace skiff::kubelet
