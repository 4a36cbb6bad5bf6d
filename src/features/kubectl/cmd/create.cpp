// kubectl create, run, expose and autoscale.

#include "generate.hpp"
#include "skiff/api/editors/apps.hpp"
#include "skiff/api/editors/authentication.hpp"
#include "skiff/api/editors/autoscaling_v2.hpp"
#include "skiff/api/editors/batch.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/print.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

namespace corev1 = api::corev1;
using api::Document;
using api::omit_empty;
using api::Value;
using StringMap = api::MapView<std::string>;

// `create token ACCOUNT` prints a token and creates no object.
Task<Result<int>> create_token(Session* s, std::string account) {
  using api::authenticationv1::TokenRequest;
  api::Document<TokenRequest> request;
  const auto spec = request.edit().spec();
  if (const std::optional<Duration>& lifetime = s->request.options.duration) {
    spec.set_expiration_seconds(
        std::chrono::duration_cast<std::chrono::seconds>(*lifetime).count());
  }
  const client::Ref ref = client::resources::kServiceAccounts.at(s->ns, account).sub("token");
  SKIFF_CO_TRY(const auto created, co_await s->client.create(ref, request.json()));
  print_out("{}\n", TokenRequest(created->root()).status().token());
  co_return 0;
}

Task<Result<Value>> job_from_cron_job(Session* s, std::string name) {
  SKIFF_CO_TRY(const auto found, co_await find_targets(s, {s->request.options.from}));
  if (found.size() != 1 || !found[0].resource->is("batch", "cronjobs")) {
    co_return bad_request("--from must be cronjob/NAME");
  }
  const api::batchv1::CronJob cron(found[0].object->root());
  Value job = cron.spec().job_template().json();
  const auto metadata =
      api::edit<api::batchv1::Job>(job).set_api_version("batch/v1").set_kind("Job").metadata();
  metadata.set_name(name).annotations().set("cronjob.kubernetes.io/instantiate", "manual");
  const auto owner = metadata.owner_references().add().set_api_version("batch/v1");
  owner.set_controller(true).set_kind("CronJob").set_name(cron.name()).set_uid(cron.uid());
  co_return job;
}

Document<corev1::Pod> generate_pod(const std::string& name, const Request& r,
                                   const std::string& image) {
  const Options& o = r.options;
  Document<corev1::Pod> pod;
  pod.edit().metadata().labels().set("run", name);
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

// Prints the log of a command that exited before attach, and returns its exit code.
Task<Result<int>> print_final_output(Session* s, client::Ref ref, Error attach_error) {
  for (const TimePoint deadline = s->env.clock->now() + 5s; s->env.clock->now() < deadline;) {
    SKIFF_CO_TRY(const auto pod, co_await s->client.get(ref));
    const auto status = corev1::Pod(pod->root()).status().container_statuses()[0];
    const auto state = status.state().has_terminated() ? status.state() : status.last_state();
    if (state.has_terminated()) {
      SKIFF_CO_CHECK(co_await run_logs(s));
      co_return static_cast<int>(state.terminated().exit_code());
    }
    co_await s->env.clock->sleep_for(50ms);
  }
  co_return attach_error;
}

// With -i: waits for the pod, attaches to it, and with --rm deletes it.
Task<Result<int>> attach_to_pod(Session* s, std::string name) {
  const client::Ref ref = client::resources::kPods.at(s->ns, name);
  for (;;) {
    SKIFF_CO_TRY(const auto pod, co_await s->client.get(ref));
    if (corev1::Pod(pod->root()).status().phase() != "Pending") break;
    co_await s->env.clock->sleep_for(50ms);
  }
  s->request.arguments = {name};
  auto result = co_await run_attach(s);
  if (!result) result = co_await print_final_output(s, ref, result.error());
  if (s->request.options.rm) {
    SKIFF_CO_CHECK(co_await s->client.remove(ref, {.grace_period_seconds = 0}));
    print_out("pod \"{}\" deleted from {} namespace\n", name, s->ns);
  }
  co_return result;
}

// The ports and protocols that a Service for `object` has by default.
std::vector<std::pair<std::int64_t, std::string>> ports_of(const Value& object) {
  std::vector<std::pair<std::int64_t, std::string>> out;
  const auto add = [&](std::int64_t port, corev1::Protocol protocol) {
    out.emplace_back(port, protocol.empty() ? "TCP" : protocol.str());
  };
  for (const auto port : corev1::Service(object).spec().ports()) add(port.port(), port.protocol());
  const corev1::Pod pod(object);
  const auto spec =
      pod.kind() == "Pod" ? pod.spec() : api::appsv1::Deployment(object).spec().template_().spec();
  for (const auto container : spec.containers()) {
    for (const auto port : container.ports()) add(port.container_port(), port.protocol());
  }
  return out;
}

Result<Value> service_for(const Value& object, const Request& r) {
  const Options& o = r.options;
  const api::metav1::PartialObjectMetadata exposed(object);
  Value selector = (exposed.kind() == "Pod" ? exposed.labels() : selector_labels(object)).json();
  if (!r.selector.empty()) {
    SKIFF_TRY(selector, parse_key_values(r.selector));
  }
  if (selector.empty()) {
    return bad_request("couldn't retrieve selectors via --selector flag or introspection: the " +
                       exposed.kind() + " has no labels and cannot be exposed");
  }
  const Value labels = o.labels.empty() ? exposed.labels().json() : o.labels;
  auto ports = ports_of(object);
  if (o.port > 0) {
    const std::string protocol = ports.empty() ? "TCP" : ports[0].second;
    ports = {{o.port, protocol}};
  }
  if (ports.empty() && o.cluster_ip != "None") {
    return bad_request("couldn't find port via --port flag or introspection");
  }
  Document<corev1::Service> service;
  if (!labels.empty()) service.edit().metadata().set_labels(StringMap(labels));
  service.edit().metadata().set_name(o.name.empty() ? exposed.name() : o.name);
  const auto spec = service.edit().spec().set_cluster_ip(omit_empty(o.cluster_ip));
  for (const auto& [number, protocol] : ports) {
    const auto port = spec.ports().add();
    if (ports.size() > 1) port.set_name(fmt::format("port-{}", spec.view().ports().size()));
    port.set_port(number);
    port.set_protocol(corev1::Protocol::Constant{o.protocol.empty() ? protocol : o.protocol});
    port.set_target_port(o.target_port.is_null() ? Value(number) : o.target_port);
  }
  spec.set_selector(StringMap(selector));
  if (const std::string& affinity = o.session_affinity; !affinity.empty()) {
    spec.set_session_affinity(corev1::ServiceAffinity::Constant{affinity});
  }
  if (!o.type.empty()) spec.set_type(corev1::ServiceType::Constant{o.type});
  service.edit().status().load_balancer();  // upstream prints it empty
  return service.json();
}

// `goal` is a result of parse_metric_target().
void set_resource_metric(api::Editor<api::autoscalingv2::MetricSpec> metric, std::string_view name,
                         const Value& goal) {
  using api::autoscalingv2::MetricTargetType;
  metric.set_type(api::autoscalingv2::MetricSourceType::kResource);
  const auto target = metric.resource().set_name(name).target();
  if (goal.is_int()) {
    target.set_average_utilization(goal.as_int()).set_type(MetricTargetType::kUtilization);
  } else {
    target.set_average_value(goal).set_type(MetricTargetType::kAverageValue);
  }
}

}  // namespace

// kubectl formats server errors differently for objects generated from flags.
Error create_error(const Error& e, const std::vector<std::string>& arguments) {
  if (arguments.empty() || arguments[0] == "namespace" || arguments[0] == "ns" ||
      arguments[0].ends_with("role")) {
    return e;
  }
  std::string subject = arguments[0] + ":";
  if (arguments[0] == "secret") subject = "secret";
  if (arguments[0] == "poddisruptionbudget") subject = "poddisruptionbudgets:";
  if (arguments[0] == "service" && arguments.size() > 1 && !service_type(arguments[1]).empty()) {
    subject = service_type(arguments[1]) + " service:";
  }
  return bad_request("failed to create " + subject + " " + e.message);
}

Task<Result<int>> run_create(Session* s) {
  const auto& arguments = s->request.arguments;
  if (arguments.size() == 2 && arguments[0] == "token")
    co_return co_await create_token(s, arguments[1]);
  std::vector<Value> objects(1);
  if (arguments.size() == 2 && arguments[0] == "job" && !s->request.options.from.empty()) {
    SKIFF_CO_TRY(objects[0], co_await job_from_cron_job(s, arguments[1]));
  } else if (s->request.files.empty()) {
    SKIFF_CO_TRY(objects[0], generate(arguments, s->request));
  } else {
    SKIFF_CO_TRY(objects, co_await find_manifests(s));
  }
  for (Value& object : objects) {
    const auto result = co_await create_and_print(s, std::move(object), "created");
    if (result) continue;
    if (objects.size() == 1) co_return create_error(result.error(), arguments);
    s->report_error(result.error());
  }
  co_return 0;
}

Task<Result<int>> run_run(Session* s) {
  const auto& images = s->request.options.image;
  if (s->request.arguments.empty()) co_return bad_request("NAME is required for run");
  if (images.empty()) co_return bad_request("required flag(s) \"image\" not set");
  const std::string name = s->request.arguments[0];
  Value pod = generate_pod(name, s->request, images[0]).release();
  const auto metadata = api::edit<corev1::Pod>(pod).metadata();
  if (const Value& labels = s->request.options.labels; !labels.empty()) {
    metadata.set_labels(StringMap(labels));
  }
  for (const auto& [key, value] : s->request.options.annotations)
    metadata.annotations().set(key, value);
  if (const Value& patch = s->request.options.overrides; !patch.is_null()) {
    api::merge_patch(pod, patch);
    if (resource_of(*s, pod) == nullptr)
      co_return bad_request("--overrides must be a patch for a pod");
  }
  const bool attaches = s->request.options.interactive && s->request.dry_run == DryRun::none;
  if (!attaches) {
    SKIFF_CO_CHECK(co_await create_and_print(s, std::move(pod), "created"));
    co_return 0;
  }
  SKIFF_CO_CHECK(co_await s->client.create(client::resources::kPods.in(s->ns), std::move(pod)));
  co_return co_await attach_to_pod(s, name);
}

Task<Result<int>> run_expose(Session* s) {
  SKIFF_CO_TRY(const auto names, co_await find_names(s, s->request.arguments));
  std::vector<Value> objects;
  if (!s->request.files.empty()) {
    SKIFF_CO_TRY(const auto targets, co_await find_targets(s, {}));
    for (const Target& t : targets) objects.push_back(t.object->root());
  }
  for (const NamedResource& n : names) {
    if (n.name.empty())
      co_return bad_request("resource(s) were provided, but no name was specified");
    SKIFF_CO_TRY(const auto object, co_await s->client.get(s->ref_of(*n.resource, n.name)));
    objects.push_back(object->root());
  }
  if (objects.empty()) {
    co_return bad_request("You must provide one or more resources by argument or filename.");
  }
  for (const Value& object : objects) {
    SKIFF_CO_TRY(Value service, service_for(object, s->request));
    SKIFF_CO_CHECK(co_await create_and_print(s, std::move(service), "exposed"));
  }
  co_return 0;
}

Task<Result<int>> run_autoscale(Session* s) {
  const Options& o = s->request.options;
  if (o.max < 1) {
    co_return bad_request(
        fmt::format("--max=MAXPODS is required and must be at least 1, max: {}", o.max));
  }
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, s->request.arguments));
  for (const Target& t : targets) {
    Document<api::autoscalingv2::HorizontalPodAutoscaler> autoscaler;
    autoscaler.edit().metadata().set_name(o.name.empty() ? t.ref.name : o.name);
    const auto spec = autoscaler.edit().spec().set_max_replicas(o.max);
    const Value cpu = o.cpu_percent > 0 ? Value(o.cpu_percent) : o.cpu;
    if (!cpu.is_null()) set_resource_metric(spec.metrics().add(), "cpu", cpu);
    if (!o.memory.is_null()) set_resource_metric(spec.metrics().add(), "memory", o.memory);
    if (o.min > 0) spec.set_min_replicas(o.min);
    const auto target = spec.scale_target_ref().set_api_version(t.object->api_version());
    target.set_kind(t.object->kind()).set_name(t.ref.name);
    SKIFF_CO_CHECK(co_await create_and_print(s, std::move(autoscaler).release(), "autoscaled"));
  }
  co_return 0;
}

}  // namespace skiff::kubectl
