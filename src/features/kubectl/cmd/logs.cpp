// kubectl logs.
#include <algorithm>
#include <tuple>

#include "generate.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "streams.hpp"

namespace skiff::kubectl {
namespace {

using api::ObjectPtr;

std::string log_query(const Request& r) {
  http::Query query;
  if (!r.container.empty()) query.add("container", r.container);
  if (r.follow) query.add("follow", "true");
  if (r.previous) query.add("previous", "true");
  if (r.timestamps) query.add("timestamps", "true");
  if (r.tail >= 0) query.add("tailLines", fmt::to_string(r.tail));
  if (const std::string& time = r.options.since_time; !time.empty()) query.add("sinceTime", time);
  if (const auto bytes = r.options.limit_bytes; bytes != 0)
    query.add("limitBytes", fmt::to_string(bytes));
  if (r.since) {
    query.add("sinceSeconds",
              fmt::to_string(std::chrono::duration_cast<std::chrono::seconds>(*r.since).count()));
  }
  return query.empty() ? std::string() : "?" + query.to_string();
}

Result<api::LabelSelector> selector_of_pods(const api::Value& owner) {
  const auto selector = api::appsv1::Deployment(owner).spec().selector();
  if (!selector.match_expressions().empty()) return api::LabelSelector::from(selector.json());
  return api::LabelSelector::from_map(selector_labels(owner).json());
}

// The pod that is most likely to have logs and to accept connections. `pods` is not empty.
ObjectPtr most_active_pod(const std::vector<ObjectPtr>& pods) {
  return *std::ranges::max_element(pods, {}, [](const ObjectPtr& object) {
    const api::corev1::Pod pod(object->root());
    return std::make_tuple(!pod.spec().node_name().empty(), pod.status().phase() == "Running",
                           api::is_ready(object->root()), !pod.deleting());
  });
}

}  // namespace

Task<Result<std::string>> find_pod(Session* s, std::string argument) {
  if (argument.find('/') == std::string::npos) co_return argument;
  SKIFF_CO_TRY(const auto names, co_await find_name(s, argument));
  const NamedResource& n = names.front();
  if (n.resource->is("", "pods")) co_return n.name;
  SKIFF_CO_TRY(const ObjectPtr object, co_await s->client.get(s->ref_of(*n.resource, n.name)));
  SKIFF_CO_TRY(const api::LabelSelector parsed, selector_of_pods(object->root()));
  const std::string selector = parsed.to_string();
  SKIFF_CO_TRY(const auto pods, co_await s->client.list(client::resources::kPods.in(s->ns),
                                                        {.label_selector = selector}));
  if (selector.empty() || pods.items.empty()) {
    co_return Error{Code::not_found, "no pods found for " + argument};
  }
  const ObjectPtr chosen = most_active_pod(pods.items);
  if (pods.items.size() > 1) {
    print_err("Found {} pods, using pod/{}\n", pods.items.size(), chosen->name());
  }
  co_return chosen->name();
}

Task<Result<void>> choose_container(Session* s, std::string pod) {
  const auto found = co_await s->client.get(client::resources::kPods.at(s->ns, pod));
  if (!found && found.error().code == Code::not_found) {
    co_return Error{Code::bad_request, "error from server (NotFound): " + found.error().message +
                                           " in namespace \"" + s->ns + "\""};
  }
  if (!found) co_return found.error();
  if (!s->request.container.empty()) co_return Result<void>();
  const api::corev1::Pod object((*found)->root());
  const auto containers = object.spec().containers();
  std::vector<std::string> names;
  for (const auto c : containers) names.push_back(c.name());
  for (const auto c : object.spec().ephemeral_containers()) names.push_back(c.name() + " (ephem)");
  for (const auto c : object.spec().init_containers()) names.push_back(c.name() + " (init)");
  if (containers.empty() || names.size() < 2) co_return Result<void>();
  const auto& annotated = object.annotations()["kubectl.kubernetes.io/default-container"];
  s->request.container = annotated.empty() ? containers[0].name() : annotated;
  if (!annotated.empty()) co_return Result<void>();
  print_err("Defaulted container \"{}\" out of: {}\n", s->request.container, join(names, ", "));
  co_return Result<void>();
}

namespace {

struct LogSource {
  std::string pod;
  std::string container;
};

Task<Result<void>> copy_log(Session* s, LogSource source, bool prefixed) {
  s->request.container = source.container;
  const client::Ref ref = client::resources::kPods.at(s->ns, source.pod).sub("log");
  const std::string url = client::path_of(ref) + log_query(s->request);
  SKIFF_CO_TRY(auto stream, co_await cmdutil::open_stream(&s->client, {.url = url}));
  const std::string prefix = "[pod/" + source.pod + "/" + source.container + "] ";
  bool at_line_start = true;
  for (;;) {
    SKIFF_CO_TRY(const std::string chunk, co_await stream->read());
    if (chunk.empty()) co_return Result<void>();
    if (!prefixed) {
      write_unescaped(stdout, chunk);
      continue;
    }
    std::string lines;
    for (const char c : chunk) {
      if (at_line_start) lines += prefix;
      lines += c;
      at_line_start = c == '\n';
    }
    write_unescaped(stdout, lines);
  }
}

// The logs that are asked for: of one container, of all of a pod's, or of all pods with -l.
Task<Result<std::vector<LogSource>>> find_sources(Session* s) {
  const auto& arguments = s->request.arguments;
  const bool all_containers = s->request.options.all_containers;
  std::vector<ObjectPtr> pods;
  if (!s->request.selector.empty()) {
    SKIFF_CO_TRY(const auto list, co_await s->client.list(client::resources::kPods.in(s->ns),
                                                          {.label_selector = s->request.selector}));
    pods = list.items;
    if (s->request.tail < 0) s->request.tail = 10;  // kubectl's default
  } else {
    SKIFF_CO_TRY(const std::string pod, co_await find_pod(s, arguments[0]));
    if (!all_containers) {
      SKIFF_CO_CHECK(co_await choose_container(s, pod));
      co_return std::vector(1, LogSource{pod, s->request.container});
    }
    SKIFF_CO_TRY(ObjectPtr object, co_await s->client.get(client::resources::kPods.at(s->ns, pod)));
    pods.push_back(std::move(object));
  }
  std::vector<LogSource> out;
  for (const ObjectPtr& pod : pods) {
    const auto spec = api::corev1::Pod(pod->root()).spec();
    for (const auto list : {spec.init_containers(), spec.containers()}) {
      for (const auto container : list) {
        const auto& name = container.name();
        const bool first = spec.containers()[0].name() == name;
        if (all_containers ||
            (s->request.container.empty() ? first : s->request.container == name)) {
          out.push_back({pod->name(), name});
        }
      }
    }
  }
  co_return out;
}

}  // namespace

Task<Result<int>> run_logs(Session* s) {
  const auto& arguments = s->request.arguments;
  if (arguments.size() > 2 || (arguments.empty() && s->request.selector.empty())) {
    co_return bad_request("expected 'logs [-f] [-p] (POD | TYPE/NAME) [-c CONTAINER]'.");
  }
  if (arguments.size() == 2) s->request.container = arguments[1];
  SKIFF_CO_TRY(const auto sources, co_await find_sources(s));
  const bool prefixed = s->request.options.prefix;
  if (!s->request.follow || sources.size() < 2) {
    for (const LogSource& source : sources) SKIFF_CO_CHECK(co_await copy_log(s, source, prefixed));
    co_return 0;
  }
  TaskGroup group(s->env.executor);
  for (const LogSource& source : sources) {
    auto follow = [](Session* session, LogSource from, bool prefix) -> Task<void> {
      const auto result = co_await copy_log(session, from, prefix);
      if (!result) print_err("error: {}\n", result.error().message);
    };
    group.spawn("log", follow(s, source, prefixed));
  }
  co_await group.join();
  co_return 0;
}

}  // namespace skiff::kubectl
