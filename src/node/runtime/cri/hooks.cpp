#include "cri/hooks.hpp"

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "skiff/lib/base/text.hpp"
#include "spec/oci_spec.hpp"
#include "steps.hpp"

namespace skiff::runtime {
namespace {

constexpr const char* poststop_marker = "/poststop-due";

// A hook has root's privileges, so it stays out of the PID namespace, where a container with
// CAP_SYS_PTRACE could take it over.
void join_container_for_hook(StepWriter& steps, const ContainerContext& s,
                             const UniqueFd& process) {
  const sys::CgroupEntry cgroup = s.cgroups->entry(container_cgroup(s.sandbox, s.id));
  for (const auto& file : cgroup.task_files) steps.begin(Step::join_cgroup).text(file);
  if (!cgroup.unified_directory.empty()) {
    steps.begin(Step::join_cgroup).text(cgroup.unified_directory + "/cgroup.procs");
  }
  for (const char* name : {"net", "ipc", "uts", "mnt"}) {
    const std::string path = fmt::format("/proc/{}/fd/{}/ns/{}", ::getpid(), process.get(), name);
    steps.begin(Step::join_namespace).text(path).number(0);
  }
  if (!s.sandbox.user_namespace) return;
  // Only the pod's IDs can own files in its root, and only the host's capabilities can mount there.
  const auto root = static_cast<std::uint64_t>(s.sandbox.host_id_base);
  const sys::CapabilitySet all = sys::bounding_capabilities();
  steps.begin(Step::credentials).number(root).number(root).number(all).number(0);
  steps.begin(Step::capabilities).number(all).number(all).number(all).number(all);
}

Result<void> run_hooks(const ContainerContext& s, std::initializer_list<Hook::Stage> stages,
                       int pid) {
  // If the container is killed during a slow hook, another process can get its PID.
  const UniqueFd process(::open(fmt::format("/proc/{}", pid).c_str(), O_PATH | O_CLOEXEC));
  const std::string bundle = s.layout.container(s.sandbox_id, s.id);
  SKIFF_TRY(const auto config, api::read_record<oci::Spec>(bundle + "/config.json"));
  for (const Hook::Stage stage : stages) {
    for (shim::HookCall& call : oci::hook_calls(config, stage, bundle, s.id)) {
      StepWriter steps;
      steps.begin(Step::umask).number(0022).begin(Step::oom_score_adj).number(0);
      if (stage == Hook::Stage::create_container) join_container_for_hook(steps, s, process);
      SKIFF_TRY(call.steps, steps.finish());
      SKIFF_CHECK(shim::run_hook(call, pid));
    }
  }
  return {};
}

}  // namespace

Result<void> serve_create_hooks(const ContainerContext& s, int socket) {
  char text[16] = "";
  while (::recv(socket, text, sizeof text - 1, 0) < 0 && errno == EINTR) {
  }
  const std::optional<int> pid = parse_integer<int>(text);
  if (!pid) return Error{Code::canceled, "the launch failed before its hooks"};
  using enum Hook::Stage;
  Result<void> done = write_text(s.layout.container(s.sandbox_id, s.id) + poststop_marker, "");
  if (done) done = run_hooks(s, {prestart, create_runtime, create_container}, *pid);
  const std::string reply = done ? std::string(hooks_succeeded) : done.error().message;
  (void)::send(socket, reply.data(), reply.size(), MSG_NOSIGNAL);
  return done;
}

Result<void> run_poststart_hooks(const ContainerContext& s, int pid) {
  return run_hooks(s, {Hook::Stage::poststart}, pid);
}

void run_poststop_hooks(const std::string& bundle, const std::string& id) {
  if (::unlink((bundle + poststop_marker).c_str()) != 0) return;
  const auto warn = [&](const Error& error) {
    log::warn("runtime", "failed to run a poststop hook", {{"container", id}, {"error", error}});
  };
  const auto config = api::read_record<oci::Spec>(bundle + "/config.json");
  if (!config) return warn(config.error());
  for (const shim::HookCall& call : oci::hook_calls(*config, Hook::Stage::poststop, bundle, id)) {
    if (const auto done = shim::run_hook(call, 0); !done) warn(done.error());
  }
}

}  // namespace skiff::runtime
