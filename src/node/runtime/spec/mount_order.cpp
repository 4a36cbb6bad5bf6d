#include "spec/mount_order.hpp"

#include <algorithm>
#include <numeric>
#include <set>

#include "image/layer_stack.hpp"

namespace skiff::runtime {
namespace {

std::ptrdiff_t mount_depth(const Mount& mount) {
  const std::string& path = mount.container_path;
  return std::ranges::count(path, '/') - (path.ends_with('/') ? 1 : 0);
}

}  // namespace

void sort_mounts(std::vector<Mount>& mounts) { std::ranges::stable_sort(mounts, {}, mount_depth); }

Result<std::vector<std::string>> mount_targets(const std::vector<std::string>& layers,
                                               const std::vector<Mount>& mounts) {
  MergedView image(layers);
  std::set<std::string> placed(std::begin(kernel_directories), std::end(kernel_directories));
  const auto read_link = [&](const std::string& path) -> std::optional<std::string> {
    std::optional<std::string> target = image.read_link(path);
    for (std::string above = path; target && !above.empty(); above.erase(above.rfind('/'))) {
      if (placed.contains(above)) return std::nullopt;
    }
    return target;
  };
  std::vector<std::size_t> order(mounts.size());
  std::iota(order.begin(), order.end(), 0);
  std::ranges::stable_sort(order, {}, [&](std::size_t i) { return mount_depth(mounts[i]); });
  std::vector<std::string> targets(mounts.size());
  for (const std::size_t i : order) {
    const std::string& path = mounts[i].container_path;
    const auto target = resolve_path(path, read_link);
    if (!target) return annotate(target.error(), "failed to mount a volume at " + path);
    targets[i] = target->empty() ? "/" : *target;
    placed.insert(targets[i]);
  }
  return targets;
}

Result<void> resolve_targets(const std::vector<std::string>& layers, std::vector<Mount>& mounts) {
  SKIFF_TRY(auto targets, mount_targets(layers, mounts));
  for (std::size_t i = 0; i < mounts.size(); ++i) mounts[i].container_path = std::move(targets[i]);
  sort_mounts(mounts);
  return {};
}

}  // namespace skiff::runtime
