// Runs containers with an external OCI runtime (such as crun or runc) selected by a RuntimeClass.
// The shim runs it in the foreground, so its exit is the container's, and it forwards signals.
// Leftover processes are killed with the container's cgroup.
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>

#include <algorithm>

#include "skiff/api/value.hpp"
#include "spec/mount_options.hpp"
#include "spec/oci_config.hpp"
#include "spec/root_steps.hpp"

namespace skiff::runtime {
namespace {

using api::Value;

// Its content goes away with the process.
void mount_private_directory(StepWriter& steps, const std::string& path) {
  steps.begin(Step::mount).text("tmpfs").text(path).text("tmpfs").number(0).text("mode=700");
}

void write_file(StepWriter& steps, const std::string& path, const Value& content) {
  steps.begin(Step::node).text(path).number(S_IFREG | 0600).number(0).number(0);
  steps.number(0).number(0);
  steps.begin(Step::write).text(path).text(api::to_json(content));
}

// Runtimes mount by path, so they follow a link that a container swaps in for a subPath
// (CVE-2021-25741) or for a mount point in a volume (CVE-2021-30465). The shim therefore mounts
// each volume below `directory` by descriptor, together with the volumes nested in it. Returns the
// mounts that are left to the runtime, whose targets no container can change.
Value stage_mounts(StepWriter& steps, const Value& mounts, const LaunchContext& context,
                   const std::string& directory) {
  Value out = Value::array();
  std::vector<std::pair<std::string, std::string>> staged;  // target and path; latest first
  for (const Value& mount : mounts.items()) {
    const MountOptions options = parse_mount_options(mount["options"].items());
    if (!options.bind) {
      out.push_back(mount);
      continue;
    }
    const std::string& source = mount["source"].as_string();
    const std::string& target = mount["destination"].as_string();
    const bool canonical = std::ranges::count(context.canonical_sources, source) > 0;
    steps.begin(Step::open_bind).number(0).text(source);
    steps.number(options.bind_flags | (canonical ? std::uint64_t{bind_no_symlinks} : 0));
    const auto outer =
        std::ranges::find_if(staged, [&](const auto& s) { return is_within(target, s.first); });
    if (outer != staged.end() && outer->first != target) {
      steps.begin(Step::attach_nested_bind).number(0).text(target.substr(outer->first.size()));
      steps.text(outer->second);
      continue;
    }
    const std::string path = directory + "/" + std::to_string(staged.size());
    staged.emplace(staged.begin(), target, path);
    steps.begin(Step::attach_bind).number(0).text(path);
    Value& remaining = out.push_back(mount);
    remaining.set("source", path);
    // Recursive read-only mode is already set, and must not extend to the nested volumes.
    for (Value& option : remaining.member("options").mutable_items()) {
      if (option.as_string() == "rro") option = Value("ro");
    }
  }
  return out;
}

class ExternalExecutor final : public OciExecutor {
 public:
  explicit ExternalExecutor(std::string program) : program_(std::move(program)) {}

  Result<LaunchPlan> launch(const Value& config, const LaunchContext& context) override {
    LaunchPlan plan;
    plan.clone_flags = CLONE_NEWNS;  // keeps the root mount private
    StepWriter steps;
    begin(steps, config["process"], plan);
    add_cgroups(steps, context);
    add_root(steps, context.root);
    const std::string directory = context.bundle + "/staging";
    mount_private_directory(steps, directory);
    Value staged = config;
    staged.set("mounts", stage_mounts(steps, config["mounts"], context, directory));
    write_file(steps, directory + "/config.json", staged);
    run(steps, context, {"run", "--bundle", directory, context.container_id});
    plan.steps = steps.finish();
    return plan;
  }

  Result<LaunchPlan> exec(const Value&, const Value& process,
                          const LaunchContext& context) override {
    LaunchPlan plan;
    plan.clone_flags = CLONE_NEWNS;
    StepWriter steps;
    begin(steps, process, plan);
    add_cgroups(steps, context);
    // Given only a command, crun runs it as root and without the container's restrictions.
    const std::string directory = context.bundle + "/exec";
    const std::string file = directory + "/process.json";
    mount_private_directory(steps, directory);
    write_file(steps, file, process);
    std::vector<std::string> arguments = {"exec", "--process", file};
    if (plan.tty) arguments.emplace_back("--tty");
    arguments.push_back(context.container_id);
    run(steps, context, arguments);
    plan.steps = steps.finish();
    return plan;
  }

 private:
  static void begin(StepWriter& steps, const Value& process, LaunchPlan& plan) {
    steps.begin(Step::oom_score_adj)
        .number(static_cast<std::uint64_t>(process["oomScoreAdj"].as_int()));
    steps.begin(Step::session);
    const auto uid = static_cast<std::uint64_t>(process["user"]["uid"].as_int());
    plan.tty = process["terminal"].as_bool();
    if (plan.tty) {
      steps.begin(Step::terminal).number(0).number(0);  // the runtime makes the container's own
    } else {
      steps.begin(Step::stdio_owner).number(uid);
    }
  }

  // OCI runtimes look for cgroups only at the standard path, which some mount namespaces lack.
  static void add_cgroups(StepWriter& steps, const LaunchContext& context) {
    steps.begin(Step::propagation).text("/").number(MS_REC | MS_SLAVE);
    const std::string standard_path = "/sys/fs/cgroup";
    const auto& mounts = context.cgroup_mounts;
    const bool at_standard_path = std::all_of(mounts.begin(), mounts.end(), [&](const auto& m) {
      return m.second == standard_path || m.second == standard_path + "/" + m.first;
    });
    if (at_standard_path) return;
    std::uint64_t slot = 0;
    for (const auto& [name, mount] : mounts) {
      steps.begin(Step::open_bind).number(slot++).text(mount).number(bind_private);
    }
    if (mounts.size() == 1 && context.cgroup.task_files.empty()) {  // version 2 alone
      steps.begin(Step::attach_bind).number(0).text(standard_path);
      return;
    }
    steps.begin(Step::mount)
        .text("tmpfs")
        .text(standard_path)
        .text("tmpfs")
        .number(0)
        .text("mode=755");
    slot = 0;
    for (const auto& [name, mount] : mounts) {
      steps.begin(Step::attach_bind).number(slot++).text(standard_path + "/" + name);
    }
  }

  // The runtime keeps its state in the bundle, so that it is removed with it.
  void run(StepWriter& steps, const LaunchContext& context,
           const std::vector<std::string>& arguments) {
    steps.begin(Step::exec).number(arguments.size() + 3);
    steps.text(program_).text("--root").text(context.bundle + "/runtime");
    for (const std::string& w : arguments) steps.text(w);
    steps.number(1).text("PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
  }

  std::string program_;
};

}  // namespace

std::unique_ptr<OciExecutor> make_external_executor(std::string program) {
  return std::make_unique<ExternalExecutor>(std::move(program));
}

}  // namespace skiff::runtime
