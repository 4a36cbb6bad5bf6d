// kubectl create, run, expose and autoscale.
#include <cstdio>

#include "errors.hpp"
#include "generate.hpp"
#include "skiff/base/text.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

// `create token ACCOUNT` prints a token and makes no object.
Task<Result<int>> create_token(Session* s, std::string account) {
  Value request = Value::object({{"apiVersion", "authentication.k8s.io/v1"},
                                 {"kind", "TokenRequest"},
                                 {"spec", Value::object()}});
  const std::string& span = s->request.options.text("duration");
  if (!span.empty()) {
    SKIFF_CO_TRY(const Duration d, parse_duration(span));
    request.member("spec").set("expirationSeconds",
                               std::chrono::duration_cast<std::chrono::seconds>(d).count());
  }
  const client::Ref ref = client::resources::kServiceAccounts.at(s->ns, account).sub("token");
  SKIFF_CO_TRY(const auto created, co_await s->client.create(ref, std::move(request)));
  std::printf("%s\n", (*created)["status"]["token"].as_string().c_str());
  co_return 0;
}

Task<Result<Value>> job_from_cron_job(Session* s, std::string name) {
  std::vector<std::string> from(1, s->request.options.text("from"));
  SKIFF_CO_TRY(const auto found, co_await find_targets(s, std::move(from)));
  if (found.size() != 1 || !found[0].resource->is("batch", "cronjobs")) {
    co_return bad_request("--from must be cronjob/NAME");
  }
  const api::Object& cron = *found[0].object;
  Value job = cron["spec"]["jobTemplate"];
  job.set("apiVersion", "batch/v1");
  job.set("kind", "Job");
  Value& metadata = job.member("metadata");
  metadata.set("name", name);
  metadata.member("annotations").set("cronjob.kubernetes.io/instantiate", "manual");
  metadata.member("ownerReferences")
      .push_back(Value::object({{"apiVersion", "batch/v1"},
                                {"controller", true},
                                {"kind", "CronJob"},
                                {"name", cron.name()},
                                {"uid", cron.uid()}}));
  co_return job;
}

Value run_pod(const std::string& name, const Request& r, const std::string& image) {
  const Options& o = r.options;
  Value labels = Value::object({{"run", name}});
  Value c = Value::object();
  const auto words = [](const std::vector<std::string>& list) {
    Value out = Value::array();
    for (const std::string& word : list) out.push_back(word);
    return out;
  };
  std::vector<std::string> given(r.words.begin() + 1, r.words.end());
  given.insert(given.end(), r.after_dashes.begin(), r.after_dashes.end());
  if (!given.empty()) c.set(o.on("command") ? "command" : "args", words(given));
  for (const std::string& pair : o.list("env")) {
    const std::size_t equals = pair.find('=');
    c.member("env").push_back(
        Value::object({{"name", pair.substr(0, equals)},
                       {"value", equals == std::string::npos ? "" : pair.substr(equals + 1)}}));
  }
  c.set("image", image);
  if (!o.text("image-pull-policy").empty()) c.set("imagePullPolicy", o.text("image-pull-policy"));
  c.set("name", name);
  if (o.number("port") > 0) {
    c.set("ports", Value::array({Value::object({{"containerPort", o.number("port")}})}));
  }
  c.set("resources", Value::object());
  if (o.on("stdin")) {
    c.set("stdin", true);
    c.set("stdinOnce", true);
  }
  if (o.on("tty")) c.set("tty", true);
  Value pod = Value::object({{"apiVersion", "v1"}, {"kind", "Pod"}});
  pod.member("metadata").set("labels", std::move(labels));
  pod.member("metadata").set("name", name);
  Value& spec = pod.member("spec");
  spec.set("containers", Value::array({std::move(c)}));
  spec.set("dnsPolicy", "ClusterFirst");
  const std::string& restart = o.text("restart");
  spec.set("restartPolicy", restart.empty() ? "Always" : restart);
  pod.set("status", Value::object());
  return pod;
}

// Fetches the output and exit code of a command that exited before attach.
Task<Result<int>> after_the_end(Session* s, client::Ref ref, Error rejection) {
  for (const TimePoint limit = s->env.clock->now() + 5s; s->env.clock->now() < limit;) {
    SKIFF_CO_TRY(const auto pod, co_await s->client.get(ref));
    const Value& status = (*pod)["status"]["containerStatuses"][std::size_t{0}];
    const Value& end =
        status[status["state"].has("terminated") ? "state" : "lastState"]["terminated"];
    if (end.is_object()) {
      SKIFF_CO_CHECK(co_await run_logs(s));
      co_return static_cast<int>(end["exitCode"].as_int());
    }
    co_await s->env.clock->sleep_for(50ms);
  }
  co_return rejection;
}

// With -i: waits for the pod, joins its terminal, and with --rm removes it.
Task<Result<int>> attach_to_pod(Session* s, std::string name) {
  const client::Ref ref = client::resources::kPods.at(s->ns, name);
  for (;;) {
    SKIFF_CO_TRY(const auto pod, co_await s->client.get(ref));
    if ((*pod)["status"]["phase"].as_string() != "Pending") break;
    co_await s->env.clock->sleep_for(50ms);
  }
  s->request.words = {name};
  auto done = co_await run_attach(s);
  if (!done) done = co_await after_the_end(s, ref, done.error());
  if (s->request.options.on("rm")) {
    client::DeleteOptions gone;
    gone.grace_period_seconds = 0;
    SKIFF_CO_CHECK(co_await s->client.remove(ref, gone));
    std::printf("pod \"%s\" deleted from %s namespace\n", name.c_str(), s->ns.c_str());
  }
  co_return done;
}

Value labels_selected(const Value& object) {
  const Value& selector = object["spec"]["selector"];
  if (selector.has("matchLabels")) return selector["matchLabels"];
  if (object["kind"].as_string() == "Pod") return object["metadata"]["labels"];
  return selector;
}

// The ports a Service of `object` has when none are named.
std::vector<std::pair<std::int64_t, std::string>> ports_of(const Value& object) {
  std::vector<std::pair<std::int64_t, std::string>> out;
  for (const Value& port : object["spec"]["ports"].items()) {
    out.emplace_back(port["port"].as_int(), port["protocol"].as_string_or("TCP"));
  }
  const bool pod = object["kind"].as_string() == "Pod";
  const Value& spec = pod ? object["spec"] : object["spec"]["template"]["spec"];
  for (const Value& container : spec["containers"].items()) {
    for (const Value& port : container["ports"].items()) {
      out.emplace_back(port["containerPort"].as_int(), port["protocol"].as_string_or("TCP"));
    }
  }
  return out;
}

Result<Value> service_for(const Value& object, const Request& r) {
  const Options& o = r.options;
  Value selector = labels_selected(object);
  if (!r.selector.empty()) {
    SKIFF_TRY(selector, parse_labels(r.selector));
  }
  if (selector.empty()) {
    return bad_request("couldn't retrieve selectors via --selector flag or introspection: the " +
                       object["kind"].as_string() + " has no labels and cannot be exposed");
  }
  const std::string& given = o.text("name");
  const std::string name = given.empty() ? object["metadata"]["name"].as_string() : given;
  Value v = Value::object({{"apiVersion", "v1"}, {"kind", "Service"}});
  Value labels = object["metadata"]["labels"];
  if (!o.text("labels").empty()) {
    SKIFF_TRY(labels, parse_labels(o.text("labels")));
  }
  if (!labels.empty()) v.member("metadata").set("labels", std::move(labels));
  v.member("metadata").set("name", name);
  auto ports = ports_of(object);
  if (o.number("port") > 0) {
    const std::string protocol = ports.empty() ? "TCP" : ports[0].second;
    ports = {{o.number("port"), protocol}};
  }
  if (ports.empty() && o.text("cluster-ip") != "None") {
    return bad_request("couldn't find port via --port flag or introspection");
  }
  Value list = Value::array();
  for (const auto& [port, protocol] : ports) {
    Value p = Value::object();
    if (ports.size() > 1) p.set("name", "port-" + std::to_string(list.size() + 1));
    p.set("port", port);
    p.set("protocol", o.text("protocol").empty() ? protocol : o.text("protocol"));
    const std::string& target = o.text("target-port");
    const bool numeric = target.find_first_not_of("0123456789") == std::string::npos;
    p.set("targetPort", target.empty() ? Value(port)
                        : numeric      ? Value(std::atoll(target.c_str()))
                                       : Value(target));
    list.push_back(std::move(p));
  }
  Value& spec = v.member("spec");
  if (!o.text("cluster-ip").empty()) spec.set("clusterIP", o.text("cluster-ip"));
  if (!list.empty()) spec.set("ports", std::move(list));
  spec.set("selector", std::move(selector));
  if (!o.text("session-affinity").empty()) spec.set("sessionAffinity", o.text("session-affinity"));
  if (!o.text("type").empty()) spec.set("type", o.text("type"));
  v.set("status", Value::object({{"loadBalancer", Value::object()}}));
  return v;
}

// `goal` is a percentage of the request, or a quantity, by default in millicores or MiB.
Value resource_metric(std::string_view name, std::string goal) {
  if (parse_integer(goal)) goal += name == "cpu" ? "m" : "Mi";
  Value target = Value::object({{"averageValue", goal}, {"type", "AverageValue"}});
  if (const auto percent = parse_integer(trim(goal, "%"))) {
    target = Value::object({{"averageUtilization", *percent}, {"type", "Utilization"}});
  }
  return Value::object(
      {{"type", "Resource"}, {"resource", Value::object({{"name", name}, {"target", target}})}});
}

}  // namespace

// kubectl formats server errors differently for objects generated from flags.
Error refused(const Error& e, const std::vector<std::string>& words) {
  if (words.empty() || words[0] == "namespace" || words[0] == "ns" || words[0].ends_with("role")) {
    return e;
  }
  std::string what = words[0] + ":";
  if (words[0] == "secret") what = "secret";
  if (words[0] == "poddisruptionbudget") what = "poddisruptionbudgets:";
  if (words[0] == "service" && words.size() > 1) {
    constexpr std::pair<const char*, const char*> kTypes[] = {{"clusterip", "ClusterIP"},
                                                              {"nodeport", "NodePort"},
                                                              {"loadbalancer", "LoadBalancer"},
                                                              {"externalname", "ExternalName"}};
    for (const auto& [word, type] : kTypes) {
      if (words[1] == word) what = std::string(type) + " service:";
    }
  }
  return bad_request("failed to create " + what + " " + e.message);
}

Task<Result<int>> run_create(Session* s) {
  const auto& words = s->request.words;
  if (words.size() == 2 && words[0] == "token") co_return co_await create_token(s, words[1]);
  std::vector<Value> objects;
  if (words.size() == 2 && words[0] == "job" && !s->request.options.text("from").empty()) {
    SKIFF_CO_TRY(Value created, co_await job_from_cron_job(s, words[1]));
    objects.push_back(std::move(created));
  } else if (s->request.files.empty()) {
    SKIFF_CO_TRY(Value created, generate(words, s->request));
    objects.push_back(std::move(created));
  } else {
    SKIFF_CO_TRY(objects, co_await find_manifests(s));
  }
  int exit_code = 0;
  for (Value& object : objects) {
    const auto done = co_await create_and_print(s, std::move(object), "created");
    if (done) continue;
    if (objects.size() == 1) co_return refused(done.error(), words);
    std::fprintf(stderr, "%s\n", error_line(done.error()).c_str());
    exit_code = 1;
  }
  co_return exit_code;
}

Task<Result<int>> run_run(Session* s) {
  const auto& images = s->request.options.list("image");
  if (s->request.words.empty()) co_return bad_request("NAME is required for run");
  if (images.empty()) co_return bad_request("required flag(s) \"image\" not set");
  const std::string name = s->request.words[0];
  Value pod = run_pod(name, s->request, images[0]);
  if (!s->request.options.text("labels").empty()) {
    SKIFF_CO_TRY(Value labels, parse_labels(s->request.options.text("labels")));
    pod.member("metadata").set("labels", std::move(labels));
  }
  for (std::string_view pair : s->request.options.list("annotations")) {
    const std::string_view key = next_token(pair, '=');
    pod.member("metadata").member("annotations").set(key, pair);
  }
  if (const std::string& overrides = s->request.options.text("overrides"); !overrides.empty()) {
    SKIFF_CO_TRY(const Value patch, api::parse_json(overrides));
    api::merge_patch(pod, patch);
    if (resource_of(pod) == nullptr) co_return bad_request("--overrides must be a patch for a pod");
  }
  const bool joins = s->request.options.on("stdin") && s->request.dry_run == "none";
  if (!joins) {
    SKIFF_CO_CHECK(co_await create_and_print(s, std::move(pod), "created"));
    co_return 0;
  }
  SKIFF_CO_CHECK(co_await s->client.create(client::resources::kPods.in(s->ns), std::move(pod)));
  co_return co_await attach_to_pod(s, name);
}

Task<Result<int>> run_expose(Session* s) {
  SKIFF_CO_TRY(const auto names, co_await find_names(s, s->request.words));
  std::vector<Value> objects;
  if (!s->request.files.empty()) {
    const std::vector<std::string> none;
    SKIFF_CO_TRY(const auto targets, co_await find_targets(s, none));
    for (const Target& t : targets) objects.push_back(t.object->root());
  }
  for (const Named& n : names) {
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
  if (o.number("max") < 1) {
    co_return bad_request("--max=MAXPODS is required and must be at least 1, max: " +
                          std::to_string(o.number("max")));
  }
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, s->request.words));
  for (const Target& t : targets) {
    Value v =
        Value::object({{"apiVersion", "autoscaling/v2"}, {"kind", "HorizontalPodAutoscaler"}});
    const std::string& name = o.text("name");
    v.member("metadata").set("name", name.empty() ? t.ref.name : name);
    Value& spec = v.member("spec");
    spec.set("maxReplicas", o.number("max"));
    const std::string cpu =
        o.number("cpu-percent") > 0 ? std::to_string(o.number("cpu-percent")) + "%" : o.text("cpu");
    if (!cpu.empty()) spec.member("metrics").push_back(resource_metric("cpu", cpu));
    if (!o.text("memory").empty())
      spec.member("metrics").push_back(resource_metric("memory", o.text("memory")));
    if (o.number("min") > 0) spec.set("minReplicas", o.number("min"));
    spec.set("scaleTargetRef", Value::object({{"apiVersion", t.object->api_version()},
                                              {"kind", t.object->kind()},
                                              {"name", t.ref.name}}));
    SKIFF_CO_CHECK(co_await create_and_print(s, std::move(v), "autoscaled"));
  }
  co_return 0;
}

}  // namespace skiff::kubectl
