// kubectl events and top.
#include <algorithm>

#include "describe/description.hpp"
#include "output.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/views/metrics.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

namespace metricsv1beta1 = api::metricsv1beta1;
using api::ObjectPtr;
using api::Quantity;
using api::Value;
using api::corev1::Event;

// --- events

std::string last_seen(Event event) {
  for (const api::String* time :
       {&event.series().last_observed_time(), &event.last_timestamp(), &event.event_time()}) {
    if (!time->empty()) return *time;
  }
  return event.metadata().creation_timestamp();
}

Row event_row(const Session& s, Event event) {
  std::string message = event.message();
  while (message.ends_with('\n')) message.pop_back();
  Row row = {event_age(event, s.env.clock->wall()), event.type(), event.reason(),
             event.involved_object().kind() + "/" + event.involved_object().name(), message};
  if (s.request.all_namespaces) row.insert(row.begin(), event.ns());
  return row;
}

bool matches_types(Event event, const std::vector<std::string>& types) {
  return types.empty() || std::ranges::count(types, event.type()) > 0;
}

class EventPrinter {
 public:
  explicit EventPrinter(Session* session) : session_(session) {}

  void print_all(const std::vector<Event>& events) {
    const Request& r = session_->request;
    if (r.output.empty()) {
      std::vector<Row> rows;
      if (!r.no_headers) {
        rows.push_back({"LAST SEEN", "TYPE", "REASON", "OBJECT", "MESSAGE"});
        if (r.all_namespaces) rows[0].insert(rows[0].begin(), "NAMESPACE");
      }
      for (const Event event : events) rows.push_back(event_row(*session_, event));
      print_out("{}", format_table(rows, &widths_));
    } else if (r.watch) {
      for (const Event event : events) print(event);
    } else {
      Value document;
      const auto list = api::edit<api::metav1::PartialObjectMetadataList>(document);
      list.set_api_version("v1").set_kind("EventList").metadata();
      for (const Event event : events)
        list.items().add(api::Document<api::metav1::PartialObjectMetadata>(Value(event.json())));
      print_document(document);
    }
  }

  void print(Event event) {
    if (!session_->request.output.empty()) return print_document(event.json());
    print_out("{}", format_table({event_row(*session_, event)}, &widths_));
  }

 private:
  void print_document(const Value& document) {
    const auto text = render(session_->request.output, document);
    if (!text) return session_->report_error(text.error());
    if (std::exchange(started_, true) && session_->request.output == "yaml") print_out("---\n");
    write_data(*text);
  }

  Session* session_;
  std::vector<std::size_t> widths_;
  bool started_ = false;
};

// --- top

std::string millicores(const Quantity& q) { return fmt::format("{}m", q.milli_value()); }
std::string mebibytes(const Quantity& q) { return fmt::format("{}Mi", q.value() >> 20); }

Quantity usage_quantity(api::MapView<Value> map, const char* name) {
  return api::read_quantity(map[name]).value_or(Quantity());
}

struct ResourceUsage {
  Row names;
  Quantity cpu;
  Quantity memory;
};

void sort_usages(std::vector<ResourceUsage>& all, const std::string& by) {
  std::stable_sort(all.begin(), all.end(), [&](const ResourceUsage& a, const ResourceUsage& b) {
    if (by == "cpu") return a.cpu > b.cpu;
    if (by == "memory") return a.memory > b.memory;
    return a.names < b.names;
  });
}

Task<Result<Value>> fetch_metrics(Session* s, std::string path) {
  http::Query query;
  if (!s->request.selector.empty()) query.add("labelSelector", s->request.selector);
  if (!s->request.field_selector.empty()) query.add("fieldSelector", s->request.field_selector);
  if (!query.empty()) path += "?" + query.to_string();
  Result<Value> metrics = co_await s->get("/apis/metrics.k8s.io/v1beta1/" + path);
  if (metrics || metrics.error().code != Code::not_found || path.find('/') != path.npos)
    co_return metrics;
  co_return bad_request("Metrics API not available");
}

Task<Result<int>> top_nodes(Session* s, std::string name) {
  const std::string path = name.empty() ? "nodes" : "nodes/" + name;
  SKIFF_CO_TRY(const Value metrics, co_await fetch_metrics(s, path));
  if (items_of(metrics).empty()) co_return bad_request("metrics not available yet");
  const auto selection = name.empty()
                             ? client::ListOptions{s->request.selector, s->request.field_selector}
                             : api::select_by_name(name);
  SKIFF_CO_TRY(const auto nodes, co_await s->client.list(client::resources::kNodes, selection));
  std::vector<ResourceUsage> usages;
  for (const Value& item : items_of(metrics)) {
    const metricsv1beta1::NodeMetrics node(item);
    usages.push_back({{node.name()},
                      usage_quantity(node.usage(), "cpu"),
                      usage_quantity(node.usage(), "memory")});
  }
  sort_usages(usages, s->request.options.sort_usage_by);
  std::vector<Row> rows;
  if (!s->request.no_headers) {
    rows.push_back({"NAME", "CPU(cores)", "CPU(%)", "MEMORY(bytes)", "MEMORY(%)", ""});
  }
  for (const ResourceUsage& u : usages) {
    auto allocatable = api::absent<api::MapView<Value>>();
    for (const ObjectPtr& node : nodes.items) {
      if (node->name() == u.names[0])
        allocatable = api::corev1::Node(node->root()).status().allocatable();
    }
    const auto percent = [](const Quantity& part, const Quantity& whole) {
      const double share = whole.zero() ? 0 : part.as_double() / whole.as_double() * 100;
      return fmt::format("{}%", static_cast<std::int64_t>(share));
    };
    rows.push_back({u.names[0], millicores(u.cpu),
                    percent(u.cpu, usage_quantity(allocatable, "cpu")), mebibytes(u.memory),
                    percent(u.memory, usage_quantity(allocatable, "memory")), ""});
  }
  for (const ObjectPtr& node : nodes.items) {
    if (std::ranges::any_of(usages, [&](const auto& u) { return u.names[0] == node->name(); }))
      continue;
    rows.push_back({node->name(), "<unknown>", "<unknown>", "<unknown>", "<unknown>", ""});
  }
  print_out("{}", format_table(rows));
  co_return 0;
}

Task<Result<int>> top_pods(Session* s, std::string name) {
  std::string path = s->request.all_namespaces ? "pods" : "namespaces/" + s->ns + "/pods";
  if (!name.empty()) path += "/" + name;
  SKIFF_CO_TRY(const Value metrics, co_await fetch_metrics(s, path));
  const bool containers = s->request.options.containers;
  std::vector<ResourceUsage> usages;
  for (const Value& item : items_of(metrics)) {
    const metricsv1beta1::PodMetrics m(item);
    ResourceUsage pod;
    if (s->request.all_namespaces) pod.names.push_back(m.ns());
    pod.names.push_back(m.name());
    for (const auto c : m.containers()) {
      ResourceUsage container = pod;
      container.names.push_back(c.name());
      container.cpu = usage_quantity(c.usage(), "cpu");
      container.memory = usage_quantity(c.usage(), "memory");
      if (containers) usages.push_back(container);
      pod.cpu += container.cpu;
      pod.memory += container.memory;
    }
    if (!containers) usages.push_back(std::move(pod));
  }
  if (usages.empty()) {
    const client::ListOptions selection{s->request.selector, s->request.field_selector};
    const client::Ref ref = client::resources::kPods.in(s->request.all_namespaces ? "" : s->ns);
    SKIFF_CO_TRY(const auto pods, co_await s->client.list(ref, selection));
    if (!pods.items.empty()) co_return bad_request("metrics not available yet");
    print_err("No resources found{}\n",
              s->request.all_namespaces ? "" : " in " + s->ns + " namespace.");
    co_return 0;
  }
  sort_usages(usages, s->request.options.sort_usage_by);
  std::vector<Row> rows;
  if (!s->request.no_headers) {
    Row& header = rows.emplace_back();
    if (s->request.all_namespaces) header.emplace_back("NAMESPACE");
    if (containers) header.emplace_back("POD");
    header.insert(header.end(), {"NAME", "CPU(cores)", "MEMORY(bytes)", ""});
  }
  for (ResourceUsage& u : usages) {
    // kubectl's lines end with the column's gap.
    u.names.insert(u.names.end(), {millicores(u.cpu), mebibytes(u.memory), ""});
    rows.push_back(std::move(u.names));
  }
  print_out("{}", format_table(rows));
  co_return 0;
}

}  // namespace

Task<Result<int>> run_events(Session* s) {
  client::ListOptions options;
  const std::string& involved_object = s->request.options.subject;
  if (!involved_object.empty()) {
    if (involved_object.find('/') == std::string::npos)
      co_return bad_request("--for must be in resource/name form");
    SKIFF_CO_TRY(const auto names, co_await find_name(s, involved_object));
    options.field_selector = "involvedObject.kind=" + std::string(names[0].resource->kind) +
                             ",involvedObject.name=" + names[0].name.value();
  }
  const client::Ref ref = client::resources::kEvents.in(s->request.all_namespaces ? "" : s->ns);
  SKIFF_CO_TRY(const auto list, co_await s->client.list(ref, options));
  std::vector<Event> events;
  for (const ObjectPtr& e : list.items) {
    if (matches_types(Event(e->root()), s->request.options.types)) events.emplace_back(e->root());
  }
  std::ranges::stable_sort(events, {}, last_seen);
  if (events.empty() && !s->request.watch) {
    print_err("No events found{}.\n",
              s->request.all_namespaces ? "" : fmt::format(" in {} namespace", s->ns));
    co_return 0;
  }
  EventPrinter printer(s);
  printer.print_all(events);
  if (!s->request.watch) co_return 0;
  options.resource_version = list.resource_version;
  const auto on_event = [&](const api::Value& value) {
    const api::metav1::WatchEvent change(value);
    const Event event(change.object());
    if (change.type() == "DELETED" || !matches_types(event, s->request.options.types)) return;
    printer.print(event);
  };
  co_return co_await watch_changes(s, ref, options, "application/json", on_event);
}

Task<Result<int>> run_top(Session* s) {
  const auto& arguments = s->request.arguments;
  const std::string type = arguments.empty() ? "" : arguments[0];
  const std::string name = arguments.size() > 1 ? arguments[1] : "";
  if (!name.empty() && !(s->request.selector + s->request.field_selector).empty())
    co_return bad_request("a name cannot be used with a selector");
  if (type == "node" || type == "nodes" || type == "no") co_return co_await top_nodes(s, name);
  if (type == "pod" || type == "pods" || type == "po") co_return co_await top_pods(s, name);
  co_return Error{Code::bad_request, "expected top node|pod [NAME]"};
}

}  // namespace skiff::kubectl
