// kubectl get: prints server-side Tables, or objects in an -o format.

#include <set>

#include "describe/description.hpp"
#include "output.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/json_path.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "skiff/lib/base/text.hpp"
#include "streams.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;
using api::metav1::Table;
using api::metav1::WatchEvent;

constexpr const char* kAcceptTable =
    "application/json;as=Table;v=v1;g=meta.k8s.io,application/json";

std::string query_of(const Request& r, const std::string& continue_token) {
  http::Query query;
  if (r.options.chunk_size > 0) query.add("limit", fmt::to_string(r.options.chunk_size));
  if (!continue_token.empty()) query.add("continue", continue_token);
  if (!r.selector.empty()) query.add("labelSelector", r.selector);
  if (!r.field_selector.empty()) query.add("fieldSelector", r.field_selector);
  if (r.options.sort_by) query.add("includeObject", "Object");
  return query.empty() ? "" : "?" + query.to_string();
}

std::string cell_text(const Value& cell) {
  if (!cell.is_string()) return cell.is_null() ? "" : api::to_json(cell);
  // As in kubectl, so that a value cannot add rows.
  const std::size_t line_end = cell.as_string().find_first_of("\f\n\r");
  return cell.as_string().substr(0, line_end) + (line_end == std::string::npos ? "" : "...");
}

std::vector<Row> rows_of(Table table, const Request& r, const api::Resource& resource,
                         const std::string& prefix, bool with_header) {
  const bool with_namespace = r.all_namespaces && resource.namespaced;
  std::vector<std::size_t> visible_columns;
  const std::vector<std::string>& labels = r.options.label_columns;
  Row header;
  if (with_namespace) header.emplace_back("NAMESPACE");
  const auto definitions = table.column_definitions();
  for (std::size_t i = 0; i < definitions.size(); ++i) {
    if (definitions[i].priority() > 0 && r.output != "wide") continue;
    visible_columns.push_back(i);
    header.push_back(upper(definitions[i].name()));
  }
  for (const std::string& label : labels)
    header.push_back(upper(label.substr(label.rfind('/') + 1)));
  if (r.show_labels) header.emplace_back("LABELS");
  std::vector<Row> rows;
  if (with_header) rows.push_back(std::move(header));
  for (const auto row : table.rows()) {
    const api::ObjectView object(row.object());
    Row out;
    if (with_namespace) out.push_back(object.ns());
    for (const std::size_t i : visible_columns) {
      std::string text = cell_text(row.cells()[i]);
      out.push_back(i == 0 ? prefix + text : text);
    }
    for (const std::string& label : labels) out.push_back(object.labels()[label]);
    if (r.show_labels) out.push_back(joined_labels(object.labels()));
    rows.push_back(std::move(out));
  }
  return rows;
}

// Orders numbers and quantities by value, and everything else by its bytes.
bool sorts_before(const Value& a, const Value& b) {
  if (a.is_number() && b.is_number()) return a.as_double() < b.as_double();
  const std::string x = a.is_string() ? a.as_string() : a.is_null() ? "" : api::to_json(a);
  const std::string y = b.is_string() ? b.as_string() : b.is_null() ? "" : api::to_json(b);
  if (const auto p = api::Quantity::parse(x), q = api::Quantity::parse(y); p && q) return *p < *q;
  return x < y;
}

// --sort-by: of the rows of a table, or of the items of a list.
Result<void> sort_by(const std::optional<api::JsonPath>& path, std::vector<Value>& all,
                     bool table_rows) {
  if (!path || all.empty()) return {};
  struct Keyed {
    Value key;
    Value item;
  };
  std::vector<Keyed> keyed;
  for (Value& item : all) {
    const auto found = path->find(table_rows ? api::metav1::TableRow(item).object() : item);
    Value key = found.empty() ? Value() : *found.front();
    keyed.push_back({std::move(key), std::move(item)});
  }
  if (std::ranges::all_of(keyed, &Value::is_null, &Keyed::key))
    return bad_request("no object has the field of --sort-by");
  std::ranges::stable_sort(keyed, sorts_before, &Keyed::key);
  std::ranges::transform(keyed, all.begin(), [](Keyed& one) { return std::move(one.item); });
  return {};
}

// Moves the rows of a table, or the items of a list, to the end of `out`.
void move_elements(Value& document, std::vector<Value>& out) {
  const auto move_all = [&](auto list) {
    for (const auto element : list.items()) out.push_back(std::move(element.json()));
  };
  if (Table(document).kind() == "Table") return move_all(api::edit<Table>(document).rows());
  move_all(api::edit<api::metav1::PartialObjectMetadataList>(document).items());
}

// An object, or all pages of a list as one document.
Task<Result<Value>> fetch(Session* s, NamedResource named, std::string accept) {
  std::string path = client::path_of(s->ref_of(named));
  const std::string& subresource = s->request.options.subresource;
  if (!subresource.empty() && named.name) path += "/" + subresource;
  SKIFF_CO_TRY(Value all, co_await s->get(path + query_of(s->request, ""), accept));
  const char* const list = Table(all).kind() == "Table" ? "rows" : "items";
  for (std::string next = Table(all).metadata().continue_(); !next.empty();) {
    SKIFF_CO_TRY(Value page, co_await s->get(path + query_of(s->request, next), accept));
    if (!page[list].items().empty()) move_elements(page, all.member(list).mutable_items());
    next = Table(page).metadata().continue_();
  }
  co_return all;
}

// -o json, yaml, name, jsonpath, custom-columns.
Task<Result<int>> print_documents(Session* s, std::vector<NamedResource> names) {
  std::vector<Value> items;
  for (const NamedResource& n : names) {
    auto document = co_await fetch(s, n, "application/json");
    if (!document) {
      const bool missing = document.error().code == Code::not_found;
      if (missing && s->request.ignore_not_found) continue;
      if (names.size() == 1) co_return document.error();
      s->report_error(document.error());
      continue;
    }
    if (n.name) {
      items.push_back(std::move(*document));
      continue;
    }
    const std::string version = api::metav1::TypeMeta(*document).api_version();
    const std::size_t earlier = items.size();
    move_elements(*document, items);
    for (Value& item : std::span(items).subspan(earlier))
      api::edit<api::metav1::TypeMeta>(item).set_api_version(version).set_kind(n.resource->kind);
  }
  SKIFF_CO_CHECK(sort_by(s->request.options.sort_by, items, false));
  const bool single_object = names.size() == 1 && names[0].name;
  if (s->request.ignore_not_found && items.empty()) co_return 0;
  Value output;
  if (single_object) {
    output = std::move(items.front());
  } else {
    const auto list = api::edit<api::metav1::PartialObjectMetadataList>(output);
    list.set_api_version("v1").set_kind("List").items().reset();
    for (Value& item : items) {
      list.items().add(api::Document<api::metav1::PartialObjectMetadata>(std::move(item)));
    }
    list.metadata().set_resource_version("");
  }
  SKIFF_CO_TRY(const std::string text,
               render(s->request.output, std::move(output), s->request.options.show_managed_fields,
                      !s->request.no_headers));
  write_data(text);
  co_return 0;
}

// What a watch has printed so far.
struct WatchOutput {
  bool started = false;  // the header or a document has been printed
  bool skips_next = false;
  Value column_definitions;  // only the first event has them
  std::vector<std::size_t> widths;
};

void print_event(Session* s, const api::Resource& resource, Value event, WatchOutput* out) {
  const Request& r = s->request;
  const std::string type = WatchEvent(event).type();
  Value object = WatchEvent(event).object();
  const auto definitions = Table(object).column_definitions();
  if (!definitions.empty()) out->column_definitions = definitions.json();
  if (type == "BOOKMARK" || std::exchange(out->skips_next, false)) return;
  const bool events = r.options.output_watch_events;
  const bool first = !std::exchange(out->started, true);
  const bool header = first && !r.no_headers;
  if (prints_documents(r.output)) {
    const bool show_managed_fields = r.options.show_managed_fields;
    if (!show_managed_fields)
      api::edit<api::metav1::PartialObjectMetadata>(object).metadata().clear_managed_fields();
    const bool print_event_itself = events && r.output != "name";
    if (print_event_itself) api::edit<WatchEvent>(event).set_object(object);
    const auto text =
        render(r.output, print_event_itself ? event : object, show_managed_fields, header);
    if (!text) return s->report_error(text.error());
    if (r.output == "yaml" && !first) print_out("---\n");
    write_data(*text);
  } else {
    api::edit<Table>(object).set_column_definitions(
        api::ListView<api::metav1::TableColumnDefinition>(out->column_definitions));
    std::vector<Row> rows = rows_of(Table(object), r, resource, "", header);
    for (std::size_t i = 0; events && i < rows.size(); ++i) {
      rows[i].insert(rows[i].begin(), header && i == 0 ? "EVENT" : type);
    }
    print_out("{}", format_table(rows, &out->widths));
  }
}

Result<void> check_get_flags(const Request& r) {
  const bool watches = r.watch || r.options.watch_only;
  if (!r.options.raw.empty()) {
    if (!r.options.raw.starts_with('/'))
      return bad_request("--raw must be a path that starts with /");
    if (watches || !r.arguments.empty() || !(r.selector + r.field_selector + r.output).empty()) {
      return bad_request("--raw cannot be used with arguments, selectors, --watch or --output");
    }
  }
  if (r.show_labels && prints_documents(r.output))
    return bad_request("--show-labels cannot be used with -o " + r.output);
  if (r.options.output_watch_events && !watches)
    return bad_request("--output-watch-events needs --watch or --watch-only");
  return {};
}

struct PrintedTables {
  std::size_t tables = 0;
  std::string revision;  // of the last list
  std::vector<std::size_t> widths;
};

Task<Result<PrintedTables>> print_tables(Session* s, std::vector<NamedResource> names) {
  PrintedTables out;
  std::set<const api::Resource*> types;  // that could be read
  struct Section {
    const api::Resource* resource;
    Value table;
    std::vector<Value> rows = {};
  };
  std::vector<Section> sections;
  for (const NamedResource& n : names) {
    Result<Value> table = co_await fetch(s, n, kAcceptTable);
    if (!table) {
      if (s->request.ignore_not_found && table.error().code == Code::not_found) continue;
      if (names.size() == 1) co_return table.error();
      s->report_error(table.error());
      continue;
    }
    if (Table(*table).kind() != "Table")
      co_return bad_request(fmt::format("the server has no table for {}; use -o name or -o yaml",
                                        n.resource->plural));
    types.insert(n.resource);
    out.revision = Table(*table).metadata().resource_version();
    if (Table(*table).rows().empty()) continue;
    if (sections.empty() || sections.back().resource != n.resource)
      sections.push_back({n.resource, Value()});
    Section& section = sections.back();
    move_elements(*table, section.rows);
    if (section.table.is_null()) section.table = std::move(*table);
  }
  const bool show_kind = types.size() > 1 || s->request.options.show_kind;
  const bool headers = !s->request.no_headers;
  for (auto& [resource, table, rows] : sections) {
    SKIFF_CO_CHECK(sort_by(s->request.options.sort_by, rows, true));
    using Rows = api::Document<api::ListView<api::metav1::TableRow>>;
    api::edit<Table>(table).set_rows(Rows(Value::array(std::move(rows))));
    if (out.tables++ > 0 && headers) print_out("\n");
    const std::string prefix = show_kind ? display_name(*resource, "") : "";
    out.widths.clear();
    print_out("{}", format_table(rows_of(Table(table), s->request, *resource, prefix, headers),
                                 &out.widths));
  }
  co_return out;
}

Task<Result<int>> print_and_watch(Session* s, NamedResource named) {
  const Request& r = s->request;
  const bool watch_only = r.options.watch_only;
  if (r.options.sort_by) print_err("warning: --sort-by does not apply to watch events\n");
  WatchOutput out;
  std::string revision;
  if (named.name) {
    // The object's own revision may be too old to watch from.
    const Result<Value> current = co_await fetch(s, named, kAcceptTable);
    const bool absent = !current && current.error().code == Code::not_found;
    if (absent && r.ignore_not_found) co_return 0;
    if (!current) co_return current.error();
    out.skips_next = watch_only;
  } else if (watch_only) {
    SKIFF_CO_TRY(const Value current, co_await fetch(s, named, kAcceptTable));
    revision = Table(current).metadata().resource_version();
  } else if (!prints_documents(r.output) && !r.options.output_watch_events) {
    SKIFF_CO_TRY(const PrintedTables printed, co_await print_tables(s, {named}));
    revision = printed.revision;
    out.started = printed.tables > 0;
    out.widths = printed.widths;
  }
  client::ListOptions selection{r.selector, r.field_selector, revision};
  if (named.name)
    selection.field_selector = "metadata.name=" + *std::exchange(named.name, std::nullopt);
  const auto on_event = [&](const Value& event) { print_event(s, *named.resource, event, &out); };
  co_return co_await watch_changes(s, s->ref_of(named), selection,
                                   prints_documents(r.output) ? "application/json" : kAcceptTable,
                                   on_event);
}

}  // namespace

Task<Result<int>> watch_changes(Session* s, client::Ref ref, client::ListOptions options,
                                const char* accept, std::function<void(const Value&)> on_event) {
  http::Query query;
  query.add("watch", "true");
  query.add("resourceVersion", options.resource_version);
  if (!options.label_selector.empty()) query.add("labelSelector", options.label_selector);
  if (!options.field_selector.empty()) query.add("fieldSelector", options.field_selector);
  std::string buffer;
  const Sink split_events = [&](std::string_view bytes) -> Result<void> {
    buffer += bytes;
    for (std::size_t end = buffer.find('\n'); end != std::string::npos; end = buffer.find('\n')) {
      SKIFF_TRY(const Value event, api::parse_stored_json(buffer.substr(0, end)));
      buffer.erase(0, end + 1);
      const WatchEvent view(event);
      if (view.type() == "ERROR") return client::error_from_status(view.object());
      if (!api::metav1::PartialObjectMetadata(view.object()).metadata().json().is_object())
        return bad_request("invalid watch event");
      on_event(event);
    }
    return flush_output();
  };
  SKIFF_CO_CHECK(flush_output());
  SKIFF_CO_CHECK(co_await stream_body(s, client::path_of(ref) + "?" + query.to_string(),
                                      split_events, accept));
  if (!buffer.empty()) co_return unavailable("the watch ended within an event");
  co_return 0;
}

Task<Result<int>> run_get(Session* s) {
  SKIFF_CO_CHECK(check_get_flags(s->request));
  if (!s->request.options.raw.empty()) {
    SKIFF_CO_CHECK(co_await stream_body(s, s->request.options.raw, print_piece));
    co_return 0;
  }
  SKIFF_CO_TRY(const auto names, co_await find_requested(s));
  if (s->failed && names.empty()) co_return 1;
  if (names.empty()) {
    co_return Error{Code::bad_request, "You must specify the type of resource to get"};
  }
  if (s->request.watch || s->request.options.watch_only) {
    if (names.size() > 1) co_return bad_request("a watch needs a single resource type or object");
    co_return co_await print_and_watch(s, names.front());
  }
  if (prints_documents(s->request.output)) co_return co_await print_documents(s, names);
  SKIFF_CO_TRY(const PrintedTables printed, co_await print_tables(s, names));
  const bool quiet = s->failed || s->request.ignore_not_found;
  if (printed.tables == 0 && !quiet) {
    const bool namespaced = names.front().resource->namespaced && !s->request.all_namespaces;
    print_err("No resources found{}\n", namespaced ? fmt::format(" in {} namespace.", s->ns) : "");
  }
  co_return 0;
}

}  // namespace skiff::kubectl
