// The files that the kubelet keeps for each container: /etc/hosts, the termination message and
// logs.
#include <filesystem>
#include <fstream>

#include "pod/hostname.hpp"
#include "pod/log_files.hpp"
#include "pod/worker.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;

Result<void> write_text(const std::string& path, const std::string& text, int mode) {
  std::error_code ec;
  fs::create_directories(fs::path(path).parent_path(), ec);
  std::ofstream out(path, std::ios::trunc);
  out << text;
  out.close();
  if (!out) return errno_error(errno, "write " + path);
  fs::permissions(path, static_cast<fs::perms>(mode), ec);
  return {};
}

}  // namespace

// /etc/hosts and the termination message, both plain files of this pod.
Task<Result<std::vector<runtime::Mount>>> PodWorker::extra_mounts(std::string name, int attempt) {
  const Value& root = pod_->root();
  const Value& container = *find_container(root, name);
  const std::string base = ctx_.volumes.pod_directory(pod_->uid());
  std::vector<runtime::Mount> mounts;
  const auto has_mount = [&](const std::string& path) {
    for (const Value& m : container["volumeMounts"].items()) {
      if (m["mountPath"].as_string() == path) return true;
    }
    return false;
  };
  const bool uses_host_file = is_host_network(root) && root["spec"]["hostAliases"].empty();
  const bool managed = !uses_host_file && !has_mount("/etc/hosts");
  if (managed) {
    runtime::Mount m;
    m.container_path = "/etc/hosts";
    m.host_path = base + "/etc-hosts";
    m.relabel = true;
    mounts.push_back(std::move(m));
  }
  const std::string& message_path = container["terminationMessagePath"].as_string();
  const std::string message_file = base + "/containers/" + name + "/" + std::to_string(attempt);
  if (!message_path.empty()) {
    runtime::Mount m;
    m.container_path = message_path;
    m.host_path = message_file;
    m.relabel = true;
    mounts.push_back(std::move(m));
  }
  std::vector<std::string> ips;
  for (const std::string& ip : {pod_ip_, second_pod_ip_}) {
    if (!ip.empty()) ips.push_back(ip);
  }
  auto write = [managed, pod = pod_, ips, domain = ctx_.options.cluster_domain,
                hosts_path = base + "/etc-hosts", message_file,
                with_message = !message_path.empty()]() -> Result<void> {
    if (managed) SKIFF_CHECK(write_text(hosts_path, hosts_file(pod->root(), ips, domain), 0644));
    if (with_message) SKIFF_CHECK(write_text(message_file, "", 0666));
    return {};
  };
  SKIFF_CO_CHECK(co_await env_.blocking->run(std::move(write)));
  co_return mounts;
}

Task<void> PodWorker::link_log(std::string name) {
  const auto sandbox = ctx_.runtime.sandbox_status(sandbox_id_);
  const auto container = instance(name, false);
  if (!sandbox || !container || container->log_path.empty()) co_return;
  auto link = [&] { return link_container_log(ctx_.options, sandbox->config, *container); };
  const Result<void> linked = co_await env_.blocking->run(std::move(link));
  if (!linked) {
    log::warn("kubelet", "failed to link a container log for log collectors",
              {{"pod", pod_->key().to_string()}, {"error", linked.error()}});
  }
}

// The newest instance and the one before stay: for `kubectl logs --previous` and lastState.
Task<void> PodWorker::prune_instances(std::string name) {
  auto& list = instances_[name];
  while (list.size() > 2) {
    const std::string id = list.front().id;
    messages_.erase(id);
    list.erase(list.begin());
    const auto status = container_status(id);
    restored_.erase(id);
    co_await ctx_.runtime.remove_container(id);
    if (!status) continue;
    // A crash loop would otherwise leave two files for each restart.
    const std::string message_file = ctx_.volumes.pod_directory(pod_->uid()) + "/containers/" +
                                     name + "/" + std::to_string(status->config.attempt);
    auto remove = [&] {
      remove_container_log(ctx_.options, *status);
      std::error_code ec;
      fs::remove(message_file, ec);
    };
    co_await env_.blocking->run(std::move(remove));
  }
}

}  // namespace skiff::kubelet
