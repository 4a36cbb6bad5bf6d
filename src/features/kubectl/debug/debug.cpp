// kubectl debug: runs a container in a pod, in a copy of a pod, or on a node.
#include <cstdio>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/lib/base/print.hpp"
#include "verbs.hpp"
#include "waiter.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

namespace corev1 = api::corev1;
using api::Value;
using ContainerEditor = api::Editor<corev1::Container>;

// A pod to create, or a patch for the pod's ephemeral containers.
struct DebugPlan {
  Value pod;
  std::string container;  // to attach to; "" for none
};

Result<void> check_debug_flags(const Request& r) {
  const Options& o = r.options;
  const bool has_image = !o.debug_image.empty();
  if (o.copy_to.empty()) {
    if (o.replace) return bad_request("--replace may only be used with --copy-to.");
    if (o.same_node) return bad_request("--same-node may only be used with --copy-to.");
    if (!o.set_image.empty()) {
      return bad_request("--set-image may only be used with --copy-to.");
    }
    if (!has_image) return bad_request("you must specify --image when not using --copy-to.");
  } else if (!has_image && o.set_image.empty() && r.after_dashes.empty()) {
    return bad_request("you must specify --image, --set-image or command arguments.");
  } else if (!has_image && r.container.empty() && !r.after_dashes.empty()) {
    return bad_request(
        "you must specify an existing container or a new image when specifying args.");
  } else if (!o.target.empty()) {
    return bad_request("--target is incompatible with --copy-to. Use --share-processes instead.");
  }
  if (r.arguments.empty() && r.files.empty()) {
    return bad_request("NAME or filename is required for debug");
  }
  if (o.tty && !o.interactive) {
    return bad_request("-i/--stdin is required for containers with -t/--tty=true");
  }
  if (r.dry_run != DryRun::none || !r.output.empty()) {
    return bad_request("debug does not support --dry-run or --output");
  }
  return {};
}

void print_notice(const Session& s, const std::string& line) {
  if (s.request.options.quiet) return;
  print_out("{}\n", line);
}

std::string debug_container_name(const Session& s) {
  if (!s.request.container.empty()) return s.request.container;
  const std::string name = "debugger-" + s.env.random->name_suffix(5);
  print_notice(s, "Defaulting debug container name to " + name + ".");
  return name;
}

void apply_profile(ContainerEditor container, const std::string& profile, bool on_node) {
  if (profile == "baseline" || profile == "restricted") container.clear_security_context();
  if (profile == "general" && !on_node) {
    container.security_context().capabilities().add().add("SYS_PTRACE");
  } else if (profile == "netadmin") {
    for (const char* name : {"NET_ADMIN", "NET_RAW"}) {
      container.security_context().capabilities().add().add(name);
    }
  } else if (profile == "sysadmin") {
    container.security_context().set_privileged(true);
  } else if (profile == "restricted") {
    const auto context = container.security_context();
    context.set_run_as_non_root(true).set_allow_privilege_escalation(false);
    context.capabilities().drop().add("ALL");
    context.seccomp_profile().set_type(corev1::SeccompProfileType::kRuntimeDefault);
  }
}

// Applies the flags to a new or existing container.
void configure_container(ContainerEditor container, const Request& r, bool on_node = false) {
  const Options& o = r.options;
  if (!o.debug_image.empty()) container.set_image(o.debug_image);
  if (const std::string& policy = o.image_pull_policy; !policy.empty()) {
    container.set_image_pull_policy(corev1::PullPolicy::Constant{policy});
  }
  if (!r.after_dashes.empty() && o.arguments_only) {
    container.set_args(r.after_dashes);
  } else if (!r.after_dashes.empty()) {
    container.set_command(r.after_dashes).clear_args();
  }
  if (!o.debug_env.empty()) container.clear_env();
  for (const auto& [key, value] : o.debug_env) container.env().add().set_name(key).set_value(value);
  container.set_stdin(o.interactive).set_tty(o.tty);
  apply_profile(container, o.profile, on_node);
}

Result<DebugPlan> plan_ephemeral(const Session& s) {
  DebugPlan plan{Value(), debug_container_name(s)};
  const auto added = api::edit<corev1::Pod>(plan.pod).spec().ephemeral_containers().add();
  added.set_name(plan.container);
  const std::string& target = s.request.options.target;
  if (!target.empty()) added.set_target_container_name(target);
  configure_container(ContainerEditor(added.json()), s.request);
  return plan;
}

Result<DebugPlan> plan_copy(const Session& s, corev1::Pod original) {
  const Options& o = s.request.options;
  DebugPlan plan;
  const auto pod = api::edit<corev1::Pod>(plan.pod);
  const auto metadata = original.metadata();
  pod.metadata().set_name(o.copy_to);
  if (o.keep_labels) pod.metadata().set_labels(metadata.labels());
  if (o.keep_annotations) pod.metadata().set_annotations(metadata.annotations());
  const auto spec = pod.set_spec(original.spec()).spec();
  spec.clear_ephemeral_containers();
  spec.set_share_process_namespace(o.share_processes);
  if (!o.same_node) spec.clear_node_name();
  if (!o.keep_init_containers) spec.clear_init_containers();
  Value images;
  for (const auto& [key, value] : o.set_image) images.set(key, value);
  for (const ContainerEditor container : spec.containers().items()) {
    const std::string name = container.view().name();
    const Value& image = images[images.has(name) ? name : "*"];
    if (image.is_string()) container.set_image(image.as_string());
    if (!o.keep_liveness) container.clear_liveness_probe();
    if (!o.keep_readiness) container.clear_readiness_probe();
    if (!o.keep_startup) container.clear_startup_probe();
  }
  for (const auto& list : {spec.containers().items(), spec.init_containers().items()}) {
    for (const ContainerEditor container : list) {
      if (container.view().name() != s.request.container) continue;
      plan.container = s.request.container;
      configure_container(container, s.request);
      return plan;
    }
  }
  if (o.debug_image.empty()) {
    if (images.empty()) return bad_request("you must specify image when creating new container");
    return plan;
  }
  plan.container = debug_container_name(s);
  configure_container(spec.containers().add().set_name(plan.container), s.request);
  return plan;
}

Result<DebugPlan> plan_on_node(const Session& s, const std::string& node) {
  const std::string& profile = s.request.options.profile;
  DebugPlan plan{Value(), s.request.container.empty() ? "debugger" : s.request.container};
  const std::string name = "node-debugger-" + node + "-" + s.env.random->name_suffix(5);
  print_notice(s, fmt::format("Creating debugging pod {} with container {} on node {}.", name,
                              plan.container, node));
  const auto pod = api::edit<corev1::Pod>(plan.pod);
  pod.metadata().set_name(name).labels().set("app.kubernetes.io/managed-by", "kubectl-debug");
  const auto spec = pod.spec();
  spec.set_node_name(node).set_restart_policy(corev1::RestartPolicy::kNever);
  spec.tolerations().add().set_operator(corev1::TolerationOperator::kExists);
  const bool mounts_root = profile == "general" || profile == "sysadmin";
  if (mounts_root) spec.volumes().add().set_name("host-root").host_path().set_path("/");
  if (mounts_root || profile == "netadmin") {
    spec.set_host_network(true).set_host_pid(true).set_host_ipc(true);
  }
  const ContainerEditor container = spec.containers().add().set_name(plan.container);
  if (mounts_root) container.volume_mounts().add().set_name("host-root").set_mount_path("/host");
  configure_container(container, s.request, true);
  return plan;
}

// Waits until the container has started, and returns whether it still runs.
Task<Result<bool>> wait_for_container(Session* s, client::Ref ref, std::string name) {
  std::string reported;
  bool running = false;
  const auto has_started = [&](const api::ObjectPtr& pod) -> Result<bool> {
    if (!pod) return bad_request("pod " + ref.name + " has been deleted");
    const auto status = corev1::Pod(pod->root()).status();
    for (const auto list : {status.init_container_statuses(), status.container_statuses(),
                            status.ephemeral_container_statuses()}) {
      for (const auto container : list) {
        if (container.name() != name) continue;
        const auto state = container.state();
        running = state.has_running();
        if (running || state.has_terminated()) return true;
        const auto& message = state.waiting().message();
        if (message.empty() || message == std::exchange(reported, message)) continue;
        print_err("Warning: container {}: {}\n", name, message);
      }
    }
    if (api::is_terminal_phase(status.phase())) {
      return bad_request("pod " + ref.name + " ended before container " + name + " started");
    }
    return false;
  };
  SKIFF_CO_CHECK(co_await wait_until(s, ref, TimePoint::max(), has_started));
  co_return running;
}

Task<Result<int>> attach_to_debugger(Session* s, client::Ref ref, std::string container) {
  SKIFF_CO_TRY(const bool running, co_await wait_for_container(s, ref, container));
  s->ns = ref.ns;
  s->request.arguments.assign(1, ref.name);
  s->request.container = container;
  if (running) {
    const auto attached = co_await run_attach(s);
    if (attached) co_return attached;
    print_err("warning: failed to attach to pod/{}, printing its log: {}\n", ref.name,
              attached.error().message);
  }
  s->request.follow = true;  // success must mean all of the output
  co_return co_await run_logs(s);
}

Task<Result<int>> debug_target(Session* s, Target target) {
  const Options& o = s->request.options;
  const bool on_node = target.resource->is("", "nodes");
  if (!on_node && !target.resource->is("", "pods")) {
    co_return bad_request("debug supports pods and nodes, not " + target.ref.resource);
  }
  const bool copies = !on_node && !o.copy_to.empty();
  SKIFF_CO_TRY(DebugPlan plan, on_node  ? plan_on_node(*s, target.ref.name)
                               : copies ? plan_copy(*s, corev1::Pod(target.object->root()))
                                        : plan_ephemeral(*s));
  client::Ref ref = client::resources::kPods.in(on_node ? s->ns : target.ref.ns);
  if (on_node || copies) {
    api::edit<corev1::Pod>(plan.pod).set_api_version("v1").set_kind("Pod");
    const Target pods{.ref = ref};
    SKIFF_CO_TRY(const Value created, co_await send_write(s, pods, creation_of(plan.pod)));
    ref.name = corev1::Pod(created).name();
  } else {
    ref.name = target.ref.name;
    const Target containers{.ref = ref.sub("ephemeralcontainers")};
    SKIFF_CO_CHECK(
        co_await send_write(s, containers, patch_with(api::PatchType::strategic, plan.pod)));
  }
  if (copies && o.replace) {
    SKIFF_CO_CHECK(co_await send_write(s, target, deletion_with({.grace_period_seconds = 0})));
  }
  if (plan.container.empty() || (!o.interactive && !o.attach)) co_return 0;
  co_return co_await attach_to_debugger(s, ref, plan.container);
}

}  // namespace

Task<Result<int>> run_debug(Session* s) {
  SKIFF_CO_CHECK(check_debug_flags(s->request));
  if (const std::string& target = s->request.options.target; !target.empty()) {
    print_notice(*s, "Targeting container \"" + target +
                         "\". If you don't see processes from this container it may be because the "
                         "container runtime doesn't support this feature.");
  }
  std::vector<std::string> arguments = s->request.arguments;
  for (std::string& argument : arguments) {
    if (argument.find('/') == std::string::npos) argument.insert(0, "pods/");
  }
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, std::move(arguments)));
  const std::string container = s->request.container;
  int exit_code = 0;
  for (const Target& target : targets) {
    s->request.container = container;
    SKIFF_CO_TRY(exit_code, co_await debug_target(s, target));
  }
  co_return exit_code;
}

}  // namespace skiff::kubectl
