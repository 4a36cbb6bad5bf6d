// skiff history: the changes of an object, a kind or a namespace, as a readable diff.
#include <cstdio>

#include "commands.hpp"
#include "diff.hpp"
#include "skiff/api/view.hpp"
#include "skiff/cli/flags.hpp"

namespace skiff::history {
namespace {

using api::Value;

constexpr const char* kHistoryUsage =
    "usage: skiff history TYPE NAME | TYPE/NAME | TYPE      show changes to an object or a "
    "resource type\n"
    "       skiff history -n NAMESPACE                      show changes to all objects in a "
    "namespace\n\n"
    "Changes that only affect status or system metadata are hidden; --all shows them.\n\n"
    "Flags:\n";
constexpr const char* kUndoUsage =
    "usage: skiff undo TYPE NAME | TYPE/NAME [--to-revision N]   revert an object's last change, "
    "or roll back to revision N\n"
    "       skiff undo -n NAMESPACE --to-revision N              roll back all objects in a "
    "namespace\n"
    "       skiff undo namespace NAME                            restore a deleted namespace with "
    "its "
    "objects and volumes\n\n"
    "An undo is a new write and can itself be undone. skiff history shows the revisions.\n\n"
    "Flags:\n";

// The flags that both commands have. They write to `request`.
cli::Flags connection_flags(Request& request) {
  cli::Flags flags;
  flags.add("kubeconfig", &request.kubeconfig, "FILE",
            "kubeconfig file (default: $KUBECONFIG, then skiff's own, then ~/.kube/config)");
  flags.add("data-dir", &request.data_dir, "DIR",
            "use the kubeconfig in this server data directory", 'd');
  flags.add("cluster", &request.cluster, "NAME", "local cluster to use");
  flags.add("context", &request.context, "NAME", "kubeconfig context to use");
  flags.add("namespace", &request.ns, "NS",
            "namespace to use (default: from the kubeconfig context)", 'n');
  return flags;
}

// Adds --help to `flags` and parses `args`. Returns the exit code if the command is not to be run.
std::optional<int> parse_command_line(cli::Flags& flags, const std::vector<std::string>& args,
                                      const char* usage, Request& request) {
  bool help = false;
  flags.add("help", &help, "", "show this help", 'h');
  auto arguments = flags.parse(args);
  if (!arguments) {
    std::fprintf(stderr, "error: %s\n", arguments.error().message.c_str());
    return 1;
  }
  request.arguments = std::move(*arguments);
  if (!help && (!request.arguments.empty() || !request.ns.empty())) return std::nullopt;
  std::fputs((usage + flags.help()).c_str(), help ? stdout : stderr);
  return help ? 0 : 1;
}

// "2026-11-24T10:00:00.123456Z" as "2026-11-24 10:00:00".
std::string short_time(const std::string& time) {
  if (time.size() < 19) return "(time not known)   ";
  return time.substr(0, 10) + " " + time.substr(11, 8);
}

// Formats the diff of a change, without status and system metadata unless `show_all`. Returns ""
// for a change that is listed without a diff, and nullopt if nothing else changed.
std::optional<std::string> changes_text(const Change& c, bool show_all) {
  const bool secret = c.resource->is("", "secrets");
  const Value after = show_all ? c.object : without_status_and_versions(c.object);
  if (c.verb == "deleted" || c.verb == "kept") return "";
  if (c.verb == "created") {
    // Show a new object as a diff against an empty one.
    Value content = Value::object();
    for (const api::Member& m : after.members()) {
      if (m.name != "kind" && m.name != "apiVersion" && m.name != "metadata") {
        content.set(m.name, m.value);
      }
    }
    const Value empty = Value::object();
    const auto found = differences(empty, content);
    return diff_text(found, secret);
  }
  if (c.previous.is_null()) return "  (the previous version has been compacted)\n";
  const Value before = show_all ? c.previous : without_status_and_versions(c.previous);
  const auto found = differences(before, after);
  if (found.empty()) return std::nullopt;
  return diff_text(found, secret);
}

std::string name_of(const Change& c, bool with_namespace) {
  const api::ObjectView object(c.object);
  std::string name = display_name(*c.resource, object.name());
  const std::string& ns = object.ns();
  if (with_namespace && !ns.empty()) name += " in " + ns;
  return name;
}

void print_diffs(const History& h, const Request& r, const HistoryOptions& options) {
  std::size_t hidden = 0;
  std::int64_t printed = 0;
  std::vector<std::string> blocks;
  // For a whole namespace, changes by controllers would outnumber changes by users.
  const bool users_only = !options.show_all && r.arguments.empty() &&
                          !std::ranges::all_of(h.changes, is_by_system_component);
  for (auto c = h.changes.rbegin(); c != h.changes.rend(); ++c) {
    if (options.limit > 0 && printed == options.limit) break;
    const bool requests_deletion = c->verb == "modified" && starts_deletion(*c);
    const auto text =
        requests_deletion ? std::optional(std::string()) : changes_text(*c, options.show_all);
    if (!text || (users_only && is_by_system_component(*c))) {
      ++hidden;
      continue;
    }
    ++printed;
    std::string heading = "revision " + std::to_string(c->revision) + "  " + short_time(c->time);
    heading += "  " + (c->author.empty() ? std::string("(unknown author)") : c->author) + "  ";
    heading += c->verb == "kept"   ? "last changed before the retained history: "
               : requests_deletion ? "requested the deletion of "
                                   : c->verb + " ";
    blocks.push_back(heading + name_of(*c, r.all_namespaces) + "\n" + *text);
  }
  for (auto block = blocks.rbegin(); block != blocks.rend(); ++block) {
    std::fputs(block->c_str(), stdout);
  }
  if (hidden > 0) {
    std::printf("(%zu status-only changes%s hidden; --all shows them)\n", hidden,
                users_only ? " and changes by controllers" : "");
  }
}

void print_documents(const History& h, const HistoryOptions& options) {
  Value list = Value::array();
  const std::size_t limit =
      options.limit > 0 ? static_cast<std::size_t>(options.limit) : h.changes.size();
  const std::size_t first = h.changes.size() - std::min(limit, h.changes.size());
  for (std::size_t i = first; i < h.changes.size(); ++i) {
    const Change& c = h.changes[i];
    Value entry = Value::object({{"revision", c.revision}, {"time", c.time}, {"author", c.author}});
    entry.set("verb", c.verb);
    entry.set("object", c.object);
    list.push_back(std::move(entry));
  }
  std::printf("%s%s",
              options.output == "json" ? api::to_json(list, 4).c_str() : api::to_yaml(list).c_str(),
              options.output == "json" ? "\n" : "");
}

Error nothing_found(const Session& s, const NamedResource& named, std::int64_t compacted) {
  const std::string retained = "revision " + std::to_string(compacted) + " onward";
  if (named.resource == nullptr) {
    return {Code::not_found, "nothing changed in namespace " + s.ns + " from " + retained};
  }
  if (named.name.empty()) {
    return {Code::not_found,
            "no " + std::string(named.resource->plural) + " changed from " + retained};
  }
  const std::string where = named.resource->namespaced ? " in namespace " + s.ns : "";
  return {Code::not_found, display_name(*named.resource, named.name) + " does not exist" + where +
                               ", and has no history from " + retained +
                               " (older revisions are compacted)"};
}

}  // namespace

bool starts_deletion(const Change& c) {
  return api::ObjectView(c.object).deleting() && !c.previous.is_null() &&
         !api::ObjectView(c.previous).deleting();
}

bool is_by_system_component(const Change& c) {
  static constexpr std::string_view kComponents[] = {
      "system:kube-", "system:node:", "system:apiserver", "system:serviceaccount:kube-system:"};
  if (c.author == "system:admin/skiff-supervisor") return true;  // of a local cluster
  return std::any_of(std::begin(kComponents), std::end(kComponents),
                     [&](std::string_view name) { return c.author.starts_with(name); });
}

int history_main(std::vector<std::string> args, ClusterResolver resolver) {
  Request request;
  request.verb = "history";
  request.resolver = resolver;
  HistoryOptions options;
  cli::Flags flags = connection_flags(request);
  flags.add("all-namespaces", &request.all_namespaces, "",
            "show the resource type in all namespaces", 'A');
  flags.add("output", &options.output, "FORMAT", "output format: diff (default), yaml or json",
            'o');
  flags.add("limit", &options.limit, "N",
            "number of most recent changes to show; 0 for all (default 20)");
  flags.add("all", &options.show_all, "",
            "include changes to status and system metadata, and changes by controllers and nodes");
  if (const auto code = parse_command_line(flags, args, kHistoryUsage, request)) return *code;
  return kubectl::run_verb(std::move(request), [&](Session* s) { return run_history(s, options); });
}

int undo_main(std::vector<std::string> args, ClusterResolver resolver) {
  Request request;
  request.verb = "undo";
  request.resolver = resolver;
  UndoOptions options;
  cli::Flags flags = connection_flags(request);
  flags.add("to-revision", &options.to_revision, "N",
            "revision to roll back to (default: the one before the last change)");
  flags.add("allow-empty-volumes", &options.allow_empty_volumes, "",
            "recreate PersistentVolumeClaims even if their data cannot be restored");
  flags.add("partial", &options.partial, "",
            "roll back a namespace even if some of its objects cannot be restored");
  flags.add("yes", &options.assume_yes, "", "do not ask before deleting PersistentVolumeClaims",
            'y');
  flags.add("dry-run", &options.dry_run, "",
            "print the changes and validate them on the server without applying them");
  if (const auto code = parse_command_line(flags, args, kUndoUsage, request)) return *code;
  return kubectl::run_verb(std::move(request), [&](Session* s) { return run_undo(s, options); });
}

Result<NamedResource> parse_single_name(const std::vector<std::string>& arguments,
                                        bool allow_type_only) {
  SKIFF_TRY(const std::vector<NamedResource> names, kubectl::parse_names(arguments));
  const bool is_single = names.size() == 1 && (allow_type_only || !names[0].name.empty());
  if (!is_single) return Error{Code::bad_request, "specify one object: TYPE NAME or TYPE/NAME"};
  return names[0];
}

Task<Result<History>> fetch_history(Session* s, NamedResource named, std::int64_t limit) {
  http::Query query;
  if (named.resource != nullptr) {
    query.add("group", std::string(named.resource->group));
    query.add("version", std::string(named.resource->version));
    query.add("resource", std::string(named.resource->plural));
    if (!named.name.empty()) query.add("name", named.name);
  }
  const bool namespaced = named.resource == nullptr || named.resource->namespaced;
  const bool all_namespaces = named.name.empty() && s->request.all_namespaces;
  if (namespaced && !all_namespaces) query.add("namespace", s->ns);
  query.add("limit", std::to_string(limit));
  SKIFF_CO_TRY(const auto response,
               co_await s->get("/skiff/v1/history?" + query.to_string(), "application/json"));
  if (response.status >= 400) co_return client::error_from_response(response.status, response.body);
  const api::ParseLimits limits{.max_bytes = SIZE_MAX, .max_depth = 1000};
  SKIFF_CO_TRY(const Value doc, api::parse_json(response.body, limits));
  const auto is_custom = [](const Value& v) {
    return api::find_resource(v["group"].as_string(), v["version"].as_string(),
                              v["resource"].as_string()) == nullptr;
  };
  const bool has_custom = std::ranges::any_of(doc["changes"].items(), is_custom);
  if (has_custom) SKIFF_CO_CHECK(co_await discover_kinds(s));
  History out;
  out.revision = doc["revision"].as_int();
  out.compacted = doc["compacted"].as_int();
  std::map<std::string, Value> last;  // each object's state after its previous change
  for (const Value& v : doc["changes"].items()) {
    Change c;
    c.revision = v["revision"].as_int();
    c.time = v["time"].as_string();
    c.author = v["author"].as_string();
    c.verb = v["verb"].as_string();
    c.resource = api::find_resource(v["group"].as_string(), v["version"].as_string(),
                                    v["resource"].as_string());
    for (const api::Resource& r : kubectl::discovered_kinds()) {
      const bool same = r.is(v["group"].as_string(), v["resource"].as_string());
      if (c.resource == nullptr && same) c.resource = &r;
    }
    if (c.resource == nullptr) continue;  // its CRD has been deleted
    c.object = v["object"];
    const api::ObjectView object(c.object);
    const std::string key = std::string(c.resource->group) + "/" + std::string(c.resource->plural) +
                            "/" + object.ns() + "/" + object.name();
    if (const Value* previous = v.find("previous")) {
      c.previous = *previous;
    } else if (const auto found = last.find(key); found != last.end() && c.verb != "created") {
      c.previous = found->second;
    }
    last[key] = c.object;
    out.changes.push_back(std::move(c));
  }
  co_return out;
}

Task<Result<int>> run_history(Session* s, HistoryOptions options) {
  const Request& r = s->request;
  const bool documents = options.output == "json" || options.output == "yaml";
  if (!documents && !options.output.empty() && options.output != "diff") {
    co_return Error{Code::bad_request,
                    "unknown output \"" + options.output + "\": diff, yaml or json"};
  }
  if (options.limit < 0) co_return Error{Code::bad_request, "--limit: expected 0 or more"};
  NamedResource named;
  if (!r.arguments.empty()) {
    SKIFF_CO_CHECK(co_await find_names(s, r.arguments));  // discovers custom resources
    SKIFF_CO_TRY(named, parse_single_name(r.arguments, true));
  }
  // Changes are filtered on the client, so request more than the limit.
  const std::int64_t fetch_limit =
      documents ? options.limit : options.limit * (r.arguments.empty() ? 100 : 10);
  SKIFF_CO_TRY(History h, co_await fetch_history(s, named, fetch_limit));
  if (r.arguments.empty()) {
    // The Namespace object is cluster-scoped, so the user may lack permission for its history.
    const NamedResource namespace_object{api::find_resource("", "v1", "namespaces"), s->ns};
    const Result<History> namespace_history =
        co_await fetch_history(s, namespace_object, fetch_limit);
    for (const Change& c : namespace_history ? namespace_history->changes : std::vector<Change>()) {
      if (c.verb != "kept") h.changes.push_back(c);
    }
    std::ranges::stable_sort(h.changes, {}, &Change::revision);
  }
  if (h.changes.empty()) co_return nothing_found(*s, named, h.compacted);
  if (documents) {
    print_documents(h, options);
  } else {
    print_diffs(h, r, options);
  }
  co_return 0;
}

}  // namespace skiff::history
