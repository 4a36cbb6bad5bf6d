// Resource usage of containers and pod sandboxes.
#include "cri/runtime_impl.hpp"

#include "cri/cgroup_usage.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/file_tree.hpp"

namespace skiff::runtime {
namespace {

struct StatsTarget {
  std::string group;
  ContainerUsage usage;
};

// Includes anonymous volumes. A copy of the image does not count against the pod's limits.
sys::TreeUsage layer_usage(const Layout& layout, const std::string& id) {
  sys::TreeUsage used = sys::tree_usage(layout.layer(id));
  const auto copied = parse_integer<std::uint64_t>(files::read_or_empty(layout.copy_size(id)));
  used.bytes -= std::min(used.bytes, copied.value_or(0));
  return used;
}

}  // namespace

Task<Result<std::vector<ContainerUsage>>> RuntimeImpl::container_stats(std::string sandbox_id,
                                                                       StatsDetail detail,
                                                                       LayerSizes layers) {
  std::vector<StatsTarget> targets;
  for (const auto& [id, c] : containers_) {
    if (c->status.state != ContainerState::running) continue;
    if (!sandbox_id.empty() && c->status.sandbox_id != sandbox_id) continue;
    auto sandbox = find_sandbox(c->status.sandbox_id);
    if (!sandbox) continue;
    StatsTarget target;
    target.group = container_cgroup((*sandbox)->status.config, id);
    target.usage.container_id = id;
    target.usage.sandbox_id = c->status.sandbox_id;
    target.usage.name = c->status.config.name;
    targets.push_back(std::move(target));
  }
  // Rates need the time of each reading, and scanning the layers between them can take seconds.
  auto work = [targets = std::move(targets), detail, layers, layout = layout_, clock = env_.clock,
               cgroups = cgroups_.get()]() mutable {
    std::vector<ContainerUsage> out;
    for (auto& target : targets) {
      auto stats = cgroups->stats(target.group, detail);
      if (!stats) continue;  // the container has exited
      target.usage.usage = Usage{std::move(*stats), clock->wall()};
      if (layers == LayerSizes::measured)
        target.usage.writable_layer = layer_usage(layout, target.usage.container_id);
      out.push_back(std::move(target.usage));
    }
    return out;
  };
  co_return co_await env_.blocking->run(std::move(work));
}

Task<std::vector<Result<Usage>>> RuntimeImpl::sandbox_stats(std::vector<std::string> ids,
                                                            StatsDetail detail) {
  const auto find = [this](const std::string& id) -> Result<PodCgroup> {
    SKIFF_TRY(const auto sandbox, find_sandbox(id));
    return PodCgroup{cgroups_.get(), pod_cgroup(sandbox->status.config)};
  };
  return read_cgroup_usage(env_, std::move(ids), find, detail);
}

Task<Result<SandboxDiskUsage>> RuntimeImpl::disk_usage(std::string sandbox_id) {
  std::map<std::string, std::string> running;  // container IDs by name
  for (const std::string& id : containers_of(sandbox_id)) {
    const ContainerStatus& status = containers_.at(id)->status;
    if (status.state == ContainerState::running) running[status.config.name] = id;
  }
  auto work = [layout = layout_, sandbox_id, running]() -> Result<SandboxDiskUsage> {
    SandboxDiskUsage out;
    for (const auto& [name, id] : running) {
      out.containers[name] = layer_usage(layout, id);
    }
    const std::string shared = layout.shared_files(sandbox_id);
    for (const char* file : shared_file_names) out.shared_files += sys::file_usage(shared + file);
    return out;
  };
  return isolated_.run("measure " + sandbox_id, IsolatedCalls::kNoLimit, std::move(work));
}

}  // namespace skiff::runtime
