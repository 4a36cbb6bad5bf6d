// Runs containers with an external OCI runtime (such as crun or runc) selected by a RuntimeClass.
// The shim runs it in the foreground, so its exit is the container's, and it forwards signals.
// Leftover processes are killed with the container's cgroup.
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>

#include <algorithm>

#include "skiff/api/value.hpp"
#include "spec/root_steps.hpp"

namespace skiff::runtime {
namespace {

using api::Value;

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
    for (std::size_t i = 0; i < context.canonical_sources.size(); ++i) {
      steps.begin(Step::open_bind).number(0).text(context.canonical_sources[i]);
      steps.number(bind_recursive | bind_no_symlinks);
      steps.begin(Step::place_bind).number(0).text(staged_source(context, i));
    }
    run(steps, context, {"run", "--bundle", context.bundle, context.container_id});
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
    // Given only a command, crun runs it as root and without the container's restrictions. The file
    // is on a private mount, so it goes away with the process.
    const std::string directory = context.bundle + "/exec";
    const std::string file = directory + "/process.json";
    steps.begin(Step::mount).text("tmpfs").text(directory).text("tmpfs").number(0).text("mode=700");
    steps.begin(Step::node).text(file).number(S_IFREG | 0600).number(0).number(0);
    steps.number(0).number(0);
    steps.begin(Step::write).text(file).text(api::to_json(process));
    std::vector<std::string> words = {"exec", "--process", file};
    if (plan.tty) words.emplace_back("--tty");
    words.push_back(context.container_id);
    run(steps, context, words);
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
    const std::string usual = "/sys/fs/cgroup";
    const auto& mounts = context.cgroup_mounts;
    const bool there = std::all_of(mounts.begin(), mounts.end(), [&](const auto& m) {
      return m.second == usual || m.second == usual + "/" + m.first;
    });
    if (there) return;
    std::uint64_t slot = 0;
    for (const auto& [name, mount] : mounts) {
      steps.begin(Step::open_bind).number(slot++).text(mount).number(bind_private);
    }
    if (mounts.size() == 1 && context.cgroup.task_files.empty()) {  // version 2 alone
      steps.begin(Step::place_bind).number(0).text(usual);
      return;
    }
    steps.begin(Step::mount).text("tmpfs").text(usual).text("tmpfs").number(0).text("mode=755");
    slot = 0;
    for (const auto& [name, mount] : mounts) {
      steps.begin(Step::place_bind).number(slot++).text(usual + "/" + name);
    }
  }

  // Its state lives and dies with the bundle.
  void run(StepWriter& steps, const LaunchContext& context, const std::vector<std::string>& words) {
    steps.begin(Step::exec).number(words.size() + 3);
    steps.text(program_).text("--root").text(context.bundle + "/runtime");
    for (const std::string& w : words) steps.text(w);
    steps.number(1).text("PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
  }

  std::string program_;
};

}  // namespace

std::unique_ptr<OciExecutor> make_external_executor(std::string program) {
  return std::make_unique<ExternalExecutor>(std::move(program));
}

}  // namespace skiff::runtime
