#include "pod/adoption.hpp"

#include "pod/terminal_state.hpp"

namespace skiff::kubelet {

std::set<std::string> running_api_pods(runtime::Runtime& runtime) {
  std::set<std::string> uids;
  for (const runtime::SandboxStatus& sandbox : runtime.list_sandboxes()) {
    if (sandbox.state == runtime::SandboxState::ready && !is_static_uid(sandbox.config.uid))
      uids.insert(sandbox.config.uid);
  }
  return uids;
}

std::vector<std::string> assign_sandboxes(
    runtime::Runtime& runtime, const std::vector<PodPtr>& pods,
    const std::function<bool(const std::string& uid)>& selected,
    const std::function<PodWorker&(const PodPtr&)>& worker_of) {
  std::map<std::string, PodPtr> known;
  for (const PodPtr& pod : pods) known[pod->uid()] = pod;
  std::vector<std::string> orphans;
  for (const runtime::SandboxStatus& sandbox : runtime.list_sandboxes()) {
    if (!selected(sandbox.config.uid)) continue;
    const auto pod = known.find(sandbox.config.uid);
    if (pod == known.end()) {
      orphans.push_back(sandbox.id);
      continue;
    }
    std::vector<runtime::ContainerStatus> containers;
    for (runtime::ContainerStatus& c : runtime.list_containers()) {
      if (c.sandbox_id == sandbox.id) containers.push_back(std::move(c));
    }
    worker_of(pod->second).adopt(sandbox, containers);
  }
  return orphans;
}

Task<std::set<std::string>> pods_with_leftovers(Context* context) {
  std::set<std::string> uids = co_await context->volumes.pods_with_directories();
  const std::vector<std::string> ended = co_await context->env.blocking->run(
      [&root = context->options.root_dir] { return pods_with_terminal_state(root); });
  uids.insert(ended.begin(), ended.end());
  uids.merge(context->claims.pods());
  for (const runtime::SandboxStatus& s : context->runtime.list_sandboxes())
    uids.insert(s.config.uid);
  co_return uids;
}

}  // namespace skiff::kubelet
