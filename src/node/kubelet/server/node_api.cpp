#include "server/node_api.hpp"

#include <unistd.h>

#include "images/image_api.hpp"
#include "server/node_logs.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/accounts.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/query_flag.hpp"
#include "spec/container_config.hpp"
#include "stats/stats.hpp"
#include "volumes/released_volumes.hpp"

namespace skiff::kubelet {
namespace {

// Static pods are served after this even if the API server is unreachable.
constexpr Duration kAdoptionTimeout = 10s;

Result<std::optional<std::int64_t>> integer_parameter(const http::Query& query, const char* name,
                                                      std::int64_t minimum) {
  const std::string* text = query.find(name);
  if (text == nullptr || text->empty()) return std::optional<std::int64_t>();
  const auto value = parse_integer(*text);
  if (!value || *value < minimum) {
    return bad_request(std::string(name) + ": invalid value \"" + *text + "\"");
  }
  return value;
}

http::Response json(Value v) { return http::Response::json(200, api::to_json(v)); }

http::Response error_response(const Error& reason) {
  int status = 500;
  if (reason.code == Code::unauthorized) status = 401;
  if (reason.code == Code::forbidden) status = 403;
  if (reason.code == Code::too_many_requests) status = 429;
  return http::Response::text(status, reason.message + "\n");
}

// A server's kubelet shares its registry with the control plane. Rules that do not select a job
// would count these families twice if both endpoints had them.
std::string without_control_plane(std::string_view exposition) {
  constexpr std::string_view kHelp = "# HELP ";  // starts each family
  std::string out;
  bool keep = true;
  for (const std::string_view line : split_nonempty<std::string_view>(exposition, "\n")) {
    if (line.starts_with(kHelp)) {
      const std::string_view name = line.substr(kHelp.size());
      keep = !name.starts_with("apiserver_") && !name.starts_with("aggregator_") &&
             !name.starts_with("scheduler_");
    }
    if (keep) out.append(line) += '\n';
  }
  return out;
}

// Like PodWorker::logged_instance(), for a terminal pod whose containers have been removed.
Task<std::optional<runtime::ContainerStatus>> logged_instance_in_status(
    Env env, std::string log_dir, PodPtr pod, std::string container, bool previous) {
  if (!find_container(*pod, container).is_set()) co_return std::nullopt;
  const std::string directory = log_dir + "/" + log_directory_name(*pod);
  const bool has_logs =
      co_await env.blocking->run([&] { return ::access(directory.c_str(), F_OK) == 0; });
  if (!has_logs) co_return std::nullopt;
  for (const auto list : container_status_lists(pod->status())) {
    const auto reported = find_named(list, container);
    const std::string last(runtime_container_id(reported.last_state().terminated().container_id()));
    for (runtime::ContainerStatus& instance : reported_instances(reported, env.clock->wall())) {
      if (previous && instance.id != last) continue;
      const int attempt = static_cast<int>(instance.config.attempt);
      instance.log_path = directory + "/" + container_log_name(container, attempt);
      co_return std::move(instance);
    }
  }
  co_return std::nullopt;
}

// Why a container has no log.
std::string missing_log_message(corev1::Pod pod, const std::string& container, bool previous) {
  const std::string subject = fmt::format(R"(container "{}" in pod "{}")", container, pod.name());
  if (previous) return "previous terminated " + subject + " not found";
  std::string reason = "ContainerCreating";
  for (const auto list : container_status_lists(pod.status())) {
    const auto state = find_named(list, container).state();
    if (state.terminated().is_set()) return subject + " is terminated";
    if (state.waiting().is_set()) reason = state.waiting().reason();
  }
  if (api::is_pod_terminal(pod)) return subject + " is not available";
  if (reason == "ErrImagePull") reason = "image can't be pulled";
  if (reason == "ImagePullBackOff") reason = "trying and failing to pull image";
  return subject + " is waiting to start: " + reason;
}

}  // namespace

Result<LogOptions> parse_log_options(const http::Query& query, WallTime now) {
  LogOptions options;
  options.follow = http::is_on(query, "follow");
  options.timestamps = http::is_on(query, "timestamps");
  SKIFF_TRY(options.tail_lines, integer_parameter(query, "tailLines", 0));
  SKIFF_TRY(options.limit_bytes, integer_parameter(query, "limitBytes", 1));
  SKIFF_TRY(const auto seconds, integer_parameter(query, "sinceSeconds", 1));
  if (seconds) options.since = now - clamped_seconds(*seconds);
  if (const std::string* time = query.find("sinceTime"); time != nullptr && !time->empty()) {
    SKIFF_TRY(options.since, parse_time(*time));
  }
  return options;
}

NodeApi::NodeApi(Env env, client::Client& client, const Options& options, runtime::Runtime& runtime,
                 runtime::ImageService& images, VolumeManager& volumes, NodeStreams::FindPod find,
                 ListPods list)
    : env_(env),
      options_(options),
      auth_(env, client, options),
      images_(images),
      find_(std::move(find)),
      list_(std::move(list)),
      stats_(env, options, runtime, images, volumes, list_),
      streams_(env, runtime, find_) {}

void NodeApi::mark_pods_adopted() {
  pods_adopted_ = true;
  adoption_.notify_all();
}

Task<void> NodeApi::wait_for_adoption() {
  while (!pods_adopted_) co_await adoption_.wait();
}

Task<void> NodeApi::handle(http::Request request, http::Exchange& exchange) {
  const std::string_view id = request.headers.get("Audit-ID");  // the API server's
  log::debug("kubelet", "request", {{"request", id}, {"path", request.path}});
  if (const Result<void> allowed = co_await auth_.check(&request); !allowed) {
    exchange.respond(error_response(allowed.error()));
    co_return;
  }
  exchange.mark_authenticated();
  if (request.path == "/healthz" || request.path == "/healthz/ping") {
    exchange.respond(http::Response::text(200, "ok"));
    co_return;
  }
  // The adoption would remove a test pod as an orphan.
  const bool for_test_pod = request.path == "/test-pods" || request.path.starts_with("/test-pods/");
  if (!pods_adopted_ && (for_test_pod || is_stream_path(request.path) ||
                         request.path.starts_with("/containerLogs/"))) {
    co_await race(wait_for_adoption(), env_.clock->sleep_for(kAdoptionTimeout));
  }
  if (for_test_pod && options_.test_pods) {
    co_await options_.test_pods->handle(std::move(request), exchange);
  } else if (is_layer_path(request.path) && request.method == http::Method::get) {
    co_await send_layer(env_.blocking, &images_, std::move(request), &exchange);
  } else if (is_image_path(request.path)) {
    exchange.respond(co_await handle_images(&images_, std::move(request)));
  } else if (is_stream_path(request.path)) {
    co_await streams_.handle(std::move(request), &exchange);
  } else {
    co_await handle_read(std::move(request), exchange);
  }
}

Task<void> NodeApi::handle_read(http::Request request, http::Exchange& exchange) {
  if (request.method != http::Method::get) {
    exchange.respond(http::Response::text(405, "method not allowed\n"));
  } else if (request.path.rfind("/containerLogs/", 0) == 0) {
    co_await container_log(std::move(request), exchange);
  } else if (request.path == "/logs" || request.path.starts_with("/logs/")) {
    co_await serve_node_log(env_, options_.node_log_dir, options_.node_log_query, &request,
                            &exchange);
  } else if (request.path == "/released-volumes") {
    exchange.respond(co_await released_volumes());
  } else if (request.path == "/pods" || request.path == "/pods/" ||
             request.path == "/runningpods" || request.path == "/runningpods/") {
    Document<corev1::PodList> list;
    list.edit().set_kind("PodList").set_api_version("v1").metadata();
    list.edit().items().reset();
    for (const PodPtr& pod : list_()) {
      const bool is_running = pod->status().phase() == "Running";
      if (is_running || request.path.starts_with("/pods")) list.edit().items().add(*pod);
    }
    exchange.respond(json(std::move(list).release()));
  } else if (request.path == "/configz") {
    exchange.respond(json(configz(options_)));
  } else if (options_.zpages && (request.path == "/flagz" || request.path == "/statusz")) {
    co_await options_.zpages->handle(std::move(request), exchange);
  } else if (request.path == "/stats/summary") {
    exchange.respond(
        json(co_await stats_.summary(http::is_on(request.query, "only_cpu_and_memory"))));
  } else if (request.path.starts_with("/metrics")) {
    exchange.respond(co_await metrics(request.path));
  } else {
    exchange.respond(http::Response::text(404, "404 page not found\n"));
  }
}

Task<http::Response> NodeApi::metrics(std::string path) {
  std::string text;
  if (path == "/metrics") {
    text = co_await stats_.kubelet_metrics();
    text += without_control_plane(env_.metrics->render()) + render_accounts();
  } else if (path == "/metrics/cadvisor") {
    text = co_await stats_.cadvisor_metrics();
  } else if (path == "/metrics/resource") {
    text = co_await stats_.resource_metrics();
  } else if (path == "/metrics/probes") {
    text = probe_metrics();
  } else if (path == "/metrics/slis") {
    Exposition out;  // the kubelet's only health check is that it responds
    out.add({"kubernetes_healthcheck", "1 if the health check passes, else 0."},
            {{"name", "ping"}, {"type", "healthz"}}, 1);
    text = out.text();
  } else {
    co_return http::Response::text(404, "404 page not found\n");
  }
  co_return http::Response::make(200, "text/plain; version=0.0.4", {std::move(text)});
}

std::string NodeApi::probe_metrics() const {
  Exposition out;
  for (const PodPtr& pod : list_()) {
    const PodWorker* worker = find_(pod->ns(), pod->name()).worker;
    if (worker == nullptr) continue;
    for (const auto& [key, count] : worker->prober().counts()) {
      const auto& [container, type, succeeded] = key;
      const Exposition::Labels labels{
          {"namespace", pod->ns()}, {"pod", pod->name()},
          {"pod_uid", pod->uid()},  {"container", container},
          {"probe_type", type},     {"result", succeeded ? "successful" : "failed"}};
      out.add({"prober_probe_total", "Number of probes by result."}, labels, count);
    }
  }
  return out.text();
}

// Tells `skiff undo` which deleted volumes it can restore, as "NAMESPACE_VOLUME".
Task<http::Response> NodeApi::released_volumes() {
  const Result<std::vector<ReleasedVolume>> volumes = co_await storage_.run(
      "list", kVolumeCallTimeout,
      [dirs = options_.storage_dirs()]() -> Result<std::vector<ReleasedVolume>> {
        std::vector<ReleasedVolume> all;
        for (const std::string& dir : dirs)
          std::ranges::move(list_released_volumes(dir), std::back_inserter(all));
        return all;
      });
  if (!volumes) co_return error_response(volumes.error());
  Value names = Value::array();
  for (const ReleasedVolume& volume : *volumes) names.push_back(volume.name);
  co_return json(std::move(names));
}

Task<void> NodeApi::container_log(http::Request request, http::Exchange& exchange) {
  const std::vector<std::string> parts = split_nonempty<std::string>(request.path, "/");
  if (parts.size() != 4) {
    exchange.respond(
        http::Response::text(404, "expected /containerLogs/NAMESPACE/POD/CONTAINER\n"));
    co_return;
  }
  const auto options = parse_log_options(request.query, env_.clock->wall());
  if (!options) {
    exchange.respond(http::Response::text(400, options.error().message));
    co_return;
  }
  const std::string& ns = parts[1];
  const std::string& name = parts[2];
  const std::string& container = parts[3];
  FoundPod found = find_(ns, name);
  if (!found.pod) {
    exchange.respond(
        http::Response::text(404, "pod \"" + name + "\" not found in namespace \"" + ns + "\""));
    co_return;
  }
  const bool previous = http::is_on(request.query, "previous");
  auto status = found.worker ? found.worker->logged_instance(container, previous) : std::nullopt;
  if (!status && api::is_pod_terminal(*found.pod)) {
    status =
        co_await logged_instance_in_status(env_, options_.log_dir, found.pod, container, previous);
  }
  if (!status) {
    exchange.respond(
        http::Response::text(400, missing_log_message(*found.pod, container, previous)));
    co_return;
  }
  const std::string id = status->id, path = status->log_path;
  // These may be large, and a stream can last long.
  status.reset();
  found = {};
  co_await streams_.send_log({ns, name}, id, path, *options, &exchange);
}

}  // namespace skiff::kubelet
