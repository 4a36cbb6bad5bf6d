#include "spec/root_steps.hpp"
#include "skiff/lib/linux/overlay.hpp"
#include "skiff/lib/linux/selinux.hpp"

namespace skiff::runtime {

void add_root(StepWriter& steps, const RootSource& r) {
  if (r.lower_dirs.empty()) {
    steps.begin(Step::root_directory).text(r.path);
  } else {
    std::string options = sys::overlay_options(r.lower_dirs, r.upper_dir, r.work_dir);
    // The writable layer is deleted with its container, so it needs no fsync.
    options = sys::with_context(options, r.label) + ",volatile";
    if (options.size() < sys::kMaxMountOptionBytes) {
      steps.begin(Step::root_overlay).text(r.path).text(options);
    } else {
      steps.begin(Step::root_layers).text(r.path).text(r.upper_dir).text(r.work_dir);
      steps.texts({r.lower_dirs.rbegin(), r.lower_dirs.rend()}).text(r.label);
    }
  }
}

RootSource add_idmapped_root(StepWriter& steps, const RootSource& root,
                             const std::string& scratch) {
  RootSource out = root;
  if (root.lower_dirs.empty()) {
    steps.begin(Step::map_layer).text(root.path).text(root.path);
    return out;
  }
  constexpr std::uint64_t owner_only = 0700;
  const auto map = [&](const std::string& source, const std::string& target) {
    steps.begin(Step::make_directory).text(target).number(owner_only);
    steps.begin(Step::map_layer).text(source).text(target);
  };
  steps.begin(Step::make_directory).text(scratch).number(owner_only);
  for (std::size_t i = 0; i < root.lower_dirs.size(); ++i) {
    out.lower_dirs[i] = fmt::format("{}/{}", scratch, i);
    map(root.lower_dirs[i], out.lower_dirs[i]);
  }
  const std::string writable = scratch + "/top";
  const std::size_t slash = root.upper_dir.rfind('/');
  map(root.upper_dir.substr(0, slash), writable);
  out.upper_dir = writable + root.upper_dir.substr(slash);
  out.work_dir = writable + root.work_dir.substr(root.work_dir.rfind('/'));
  return out;
}

}  // namespace skiff::runtime
