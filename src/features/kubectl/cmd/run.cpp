// kubectl run.

#include "cmd/delete.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/lib/base/print.hpp"
#include "streams.hpp"
#include "verbs.hpp"
#include "waiter.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

namespace corev1 = api::corev1;
using api::Document;
using api::Value;
using StringMap = api::MapView<std::string>;

Document<corev1::Pod> generate_pod(const std::string& name, const Request& r,
                                   const std::string& image) {
  const Options& o = r.options;
  Document<corev1::Pod> pod;
  pod.edit().metadata().labels().set("run", name);
  if (!o.labels.empty()) pod.edit().metadata().set_labels(StringMap(o.labels));
  for (const auto& [key, value] : o.annotations)
    pod.edit().metadata().annotations().set(key, value);
  pod.edit().metadata().set_name(name);
  const auto spec = pod.edit().spec();
  const auto container = spec.containers().add();
  std::vector<std::string> command(r.arguments.begin() + 1, r.arguments.end());
  command.insert(command.end(), r.after_dashes.begin(), r.after_dashes.end());
  if (!command.empty() && o.command) container.set_command(command);
  if (!command.empty() && !o.command) container.set_args(command);
  for (const auto& [key, value] : o.env) container.env().add().set_name(key).set_value(value);
  container.set_image(image);
  if (const std::string& policy = o.image_pull_policy; !policy.empty()) {
    container.set_image_pull_policy(corev1::PullPolicy::Constant{policy});
  }
  container.set_name(name);
  if (o.port > 0) container.ports().add().set_container_port(o.port);
  container.resources();  // upstream prints it, and the status, empty
  if (o.interactive) container.set_stdin(true).set_stdin_once(true);
  if (o.tty) container.set_tty(true);
  const corev1::RestartPolicy::Constant restart{o.restart};
  spec.set_dns_policy(corev1::DNSPolicy::kClusterFirst);
  spec.set_restart_policy(restart.text.empty() ? corev1::RestartPolicy::kAlways : restart);
  pod.edit().status();
  return pod;
}

Value service_of_pod(const std::string& name, const Options& o) {
  Document<corev1::Service> service;
  service.edit().metadata().set_name(name);
  service.edit().spec().selector().set("run", name);
  if (!o.labels.empty()) {
    service.edit().metadata().set_labels(StringMap(o.labels));
    service.edit().spec().set_selector(StringMap(o.labels));
  }
  const auto port = service.edit().spec().ports().add().set_port(o.port);
  port.set_protocol(corev1::Protocol::kTCP).set_target_port(Value(o.port));
  service.edit().status().load_balancer();  // upstream prints it empty
  return service.json();
}

bool run_attaches(const Options& o) { return o.attach_after_run.value_or(o.interactive); }

Result<void> check_run_flags(const Request& r) {
  const Options& o = r.options;
  if (r.arguments.empty() || r.arguments[0].empty()) return bad_request("NAME is required for run");
  if (o.run_image.empty()) return bad_request("required flag(s) \"image\" not set");
  if (o.tty && !o.interactive) return bad_request("--tty needs --stdin");
  if (o.expose && o.port == 0) return bad_request("--expose needs --port");
  if (o.rm && !run_attaches(o)) return bad_request("--rm needs --stdin or --attach");
  if (run_attaches(o) && r.dry_run != DryRun::none) {
    return bad_request("--dry-run cannot be combined with --stdin or --attach");
  }
  return {};
}

enum class PodStage : std::uint8_t { ready, ended };

// A pod that has ended is past both stages.
Task<Result<PodPtr>> wait_for_pod(Session* s, client::Ref ref, PodStage stage) {
  const auto check = [&](const api::ObjectPtr& pod) -> Result<bool> {
    if (!pod) return bad_request("pod " + ref.name + " has been deleted");
    return api::is_pod_terminal(corev1::Pod(pod->root())) ||
           (stage == PodStage::ready && api::is_ready(pod->root()));
  };
  const TimePoint deadline = s->env.clock->now() + s->request.options.pod_running_timeout;
  SKIFF_CO_TRY(const auto pod, co_await wait_until(s, ref, deadline, check));
  co_return PodPtr(pod);
}

// Returns the container's exit code, unless the container is always restarted.
Task<Result<int>> attach_to_new_pod(Session* s, client::Ref ref) {
  SKIFF_CO_TRY(PodPtr pod, co_await wait_for_pod(s, ref, PodStage::ready));
  SKIFF_CO_TRY(const PodContainer container, choose_container(s->request, pod));
  // Attaching shows only what the container prints from then on.
  const Result<void> earlier = co_await print_log(s, container);
  if (api::is_pod_terminal(*pod)) {
    SKIFF_CO_CHECK(earlier);
  } else {
    if (!earlier) s->warn("failed to read the earlier output: " + earlier.error().message);
    if (const Result<int> attached = co_await attach_to(s, container); !attached) {
      s->warn("failed to attach, printing the whole log: " + attached.error().message);
      s->request.follow = true;
      SKIFF_CO_CHECK(co_await print_log(s, container));
    }
  }
  if (pod->spec().restart_policy() == corev1::RestartPolicy::kAlways) co_return 0;
  SKIFF_CO_TRY(pod, co_await wait_for_pod(s, ref, PodStage::ended));
  if (pod->status().phase() == "Succeeded") co_return 0;
  const auto end = pod->status().container_statuses()[0].state().terminated();
  print_err("pod {}/{} terminated ({})\n", ref.ns, ref.name, end.reason());
  co_return end.exit_code() == 0 ? 1 : static_cast<int>(end.exit_code());
}

}  // namespace

Task<Result<int>> run_run(Session* s) {
  const Options& o = s->request.options;
  SKIFF_CO_CHECK(check_run_flags(s->request));
  const std::string name = s->request.arguments[0];
  Value pod = generate_pod(name, s->request, o.run_image).release();
  if (!o.overrides.is_null()) api::merge_patch(pod, o.overrides);
  const api::Resource* resource = resource_of(*s, pod);
  if (resource == nullptr || !resource->is("", "pods") || corev1::Pod(pod).name().empty()) {
    co_return bad_request("--overrides must be a patch for a pod");
  }
  SKIFF_CO_TRY(pod, co_await create_object(s, pod));
  std::vector<Target> created(1, target_of(*s, pod));
  if (o.expose) {
    const Value service = service_of_pod(name, o);
    if (s->check(co_await create_and_print(s, service, "created")))
      created.push_back(target_of(*s, service));
  }
  if (!run_attaches(o)) {
    print_result(*s, pod, "created");
    co_return 0;
  }
  const Result<int> result = co_await attach_to_new_pod(s, created[0].ref);
  s->request.ignore_not_found = true;
  if (o.rm) co_await delete_and_wait(s, created);
  co_return result;
}

}  // namespace skiff::kubectl
