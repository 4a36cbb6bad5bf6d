// skiff history: the changes of an object, a kind or a namespace, as a readable diff.

#include "commands.hpp"
#include "diff.hpp"
#include "history_reads.hpp"
#include "skiff/api/view.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::history {
namespace {

using Output = HistoryOptions::Output;

using api::Value;

constexpr const char* kHistoryUsage =
    "usage: skiff history                                   show changes in the whole cluster\n"
    "       skiff history -n NAMESPACE                      show changes in a namespace\n"
    "       skiff history TYPE NAME | TYPE/NAME | TYPE      show changes to an object or a "
    "resource type\n"
    "       skiff history secret NAME --erase               erase a deleted Secret's values\n\n"
    "Changes that only affect status or system metadata are hidden; --all shows them. Times are "
    "in UTC.\n";
constexpr const char* kUndoUsage =
    "usage: skiff undo TYPE NAME | TYPE/NAME   revert an object's last change; repeat to go "
    "further back\n"
    "       skiff undo -n NAMESPACE --to 10m   roll back all objects in a namespace to a time or "
    "revision\n"
    "       skiff undo namespace NAME          restore a deleted namespace with its objects and "
    "volumes\n\n"
    "For revisions and times, see skiff history. An undo is a new write, which "
    "--before-revision can revert.\n";

// The flags that both commands have. They write to `request`.
void add_connection_flags(cmdutil::Flags& flags, Request& request) {
  flags.add("kubeconfig", &request.kubeconfig, "FILE",
            "kubeconfig file (default: $KUBECONFIG, then skiff's own, then ~/.kube/config)");
  flags.add("data-dir", &request.data_dir, "DIR",
            "use the kubeconfig in this server data directory", 'd');
  flags.add("cluster", &request.cluster, "NAME", "local cluster to use");
  flags.add("context", &request.context, "NAME", "kubeconfig context to use");
  flags.add("namespace", &request.ns, "NS",
            "namespace to use (default: from the kubeconfig context)", 'n');
}

// A parser for the flags that take a time, which returns one `end` of its span.
auto past_time(WallTime TimeSpan::*end) {
  return [end](std::string_view text) -> Result<WallTime> {
    SKIFF_TRY(const TimeSpan span, parse_past_time(std::string(text), RealClock().wall()));
    return span.*end;
  };
}

// "2026-11-24T10:00:00.123456Z" as "2026-11-24 10:00:00 UTC".
std::string short_time(const std::string& time) {
  if (time.size() < 19) return "(time not known)       ";
  return time.substr(0, 10) + " " + time.substr(11, 8) + " UTC";
}

// Formats the diff of a change, without status and system metadata unless `show_all`. Returns ""
// for a change that is listed without a diff, and nullopt if nothing else changed.
std::optional<std::string> changes_text(const Change& c, bool show_all) {
  if (c.verb == "modified" && c.previous.is_null())
    return "  (the previous version has been compacted)\n";
  const std::optional<ComparedStates> states = compared_states(c, show_all);
  if (!states) return "";
  const auto found = differences(states->before, states->after);
  if (found.empty() && c.verb == "modified") return std::nullopt;
  return diff_text(found, c.resource->is("", "secrets"));
}

std::string name_of(const Change& c, bool with_namespace) {
  const api::ObjectView object(c.object);
  std::string name = shown_name(*c.resource, object.name());
  const auto& ns = object.ns();
  if (with_namespace && !ns.empty()) name += " in " + ns;
  return name;
}

// Collects the text of the newest changes, which it receives newest first.
class DiffListing {
 public:
  // With `users_first`, changes by controllers are shown only if there are no others, which they
  // would outnumber.
  DiffListing(const HistoryOptions& options, bool users_first, bool with_namespace)
      : options_(options), users_first_(users_first), with_namespace_(with_namespace) {}

  // Returns whether there is room for more.
  bool add(const Change& c) {
    ++seen_;
    std::vector<std::string>& blocks =
        users_first_ && is_by_system_component(c) ? by_controllers_ : preferred_;
    if (is_full(blocks)) return true;
    const bool requests_deletion = c.verb == "modified" && starts_deletion(c);
    const auto text = changes_text(c, options_.show_all);
    if (!text) return true;
    std::string heading = fmt::format("revision {}  {}", c.revision, short_time(c.time));
    heading +=
        "  " + (c.author.empty() ? std::string("(unknown author)") : one_word(c.author)) + "  ";
    heading += c.verb == "kept"    ? "last changed before the retained history: "
               : requests_deletion ? "requested the deletion of "
                                   : c.verb + " ";
    blocks.push_back(heading + name_of(c, with_namespace_) + "\n" + *text);
    return !is_full(preferred_);
  }

  void print() const {
    const std::vector<std::string>& blocks = preferred_.empty() ? by_controllers_ : preferred_;
    if (is_full(blocks)) print_out("(only the last {} changes; see --limit)\n", blocks.size());
    for (auto block = blocks.rbegin(); block != blocks.rend(); ++block) {
      print_out("{}", *block);
    }
    if (seen_ == blocks.size()) return;
    print_out("({} status-only changes{} hidden; --all shows them)\n", seen_ - blocks.size(),
              users_first_ ? " and changes by controllers" : "");
  }

 private:
  bool is_full(const std::vector<std::string>& blocks) const {
    return options_.limit > 0 && std::ssize(blocks) == options_.limit;
  }

  const HistoryOptions& options_;
  bool users_first_;
  bool with_namespace_;
  std::size_t seen_ = 0;
  std::vector<std::string> preferred_;
  std::vector<std::string> by_controllers_;
};

// As with kubectl get, only a command that names Secrets prints their values.
Value change_document(const Change& c, const NamedResource& named) {
  const bool hidden = c.resource->is("", "secrets") && named.resource == nullptr;
  return Value::object({{"revision", c.revision},
                        {"time", c.time},
                        {"author", c.author},
                        {"verb", c.verb},
                        {"object", hidden ? with_hidden_values(c.object) : c.object}});
}

void print_documents(std::vector<Value> newest_first, const HistoryOptions& options) {
  Value list = Value::array();
  for (auto d = newest_first.rbegin(); d != newest_first.rend(); ++d) list.push_back(std::move(*d));
  print_out("{}{}", options.output == Output::json ? api::to_json(list, 4) : api::to_yaml(list),
            options.output == Output::json ? "\n" : "");
}

Error nothing_found(const Session& s, const NamedResource& named, std::int64_t compacted) {
  const std::string retained =
      fmt::format("revision {} onward{}", compacted, missing_history_note(compacted));
  if (named.resource == nullptr) {
    const std::string scope = s.request.all_namespaces ? "the cluster" : "namespace " + s.ns;
    return {Code::not_found, "nothing changed in " + scope + " from " + retained};
  }
  if (!named.name) {
    return {Code::not_found,
            "no " + std::string(named.resource->plural) + " changed from " + retained};
  }
  const std::string where = named.resource->namespaced ? " in namespace " + s.ns : "";
  return {Code::not_found, shown_name(*named.resource, named.name.value()) + " does not exist" +
                               where + ", and has no history from " + retained};
}

}  // namespace

Result<int> history_main(cmdutil::CommandLine& line) {
  Request request{.verb = "history"};
  HistoryOptions options;
  add_connection_flags(line, request);
  line.add("all-namespaces", &request.all_namespaces, "",
           "show the resource type in all namespaces", 'A');
  line.add("since", &options.since, "TIME",
           "show only changes since a time, given as an age (10m), in RFC 3339 or as shown",
           past_time(&TimeSpan::first));
  line.add("output", &options.output, "FORMAT", "output format: diff (default), yaml or json",
           cmdutil::Choice<Output>{
               {"diff", Output::diff}, {"yaml", Output::yaml}, {"json", Output::json}},
           'o');
  line.add("limit", &options.limit, "N",
           "number of most recent changes to show; 0 for all (default 20, or all with --since)",
           cmdutil::AtLeast<std::int64_t>{0});
  line.add("all", &options.show_all, "",
           "include changes to status and system metadata, and changes by controllers and nodes");
  line.add("erase", &options.erase, "",
           "remove a deleted Secret from the history of all servers; this cannot be undone");
  line.add("yes", &options.assume_yes, "",
           "with --erase and etcd, accept that the history of all objects is discarded", 'y');
  SKIFF_TRY(request.arguments, line.parse(kHistoryUsage, {0, cmdutil::CommandLine::kUnlimited}));
  if (options.assume_yes && !options.erase) return bad_request("--yes needs --erase");
  if (options.erase) {
    for (const char* flag : {"all-namespaces", "since", "output", "limit", "all"}) {
      if (line.given(flag)) return bad_request(fmt::format("--erase excludes --{}", flag));
    }
    if (request.arguments.empty()) return line.usage_error();
    return kubectl::run_verb(std::move(request), [&](Session* s) { return run_erase(s, options); });
  }
  if (request.arguments.empty() && request.ns.empty()) request.all_namespaces = true;
  if (line.given("since") && !line.given("limit")) options.limit = 0;
  return kubectl::run_verb(std::move(request), [&](Session* s) { return run_history(s, options); });
}

Result<int> undo_main(cmdutil::CommandLine& line) {
  Request request{.verb = "undo"};
  UndoOptions options;
  add_connection_flags(line, request);
  line.add("steps", &options.steps, "N", "number of changes of the object to revert (default 1)",
           cmdutil::AtLeast<std::int64_t>{1});
  line.add("before-revision", &options.before_revision, "N",
           "revert the change with this revision, and all later ones",
           cmdutil::AtLeast<std::int64_t>{2});
  line.add("to-revision", &options.to_revision, "N",
           "keep the change with this revision, and revert all later ones",
           cmdutil::AtLeast<std::int64_t>{1});
  line.add("to", &options.to_time, "TIME",
           "revert all changes after a time, given as an age (10m), in RFC 3339 or as skiff "
           "history shows it",
           past_time(&TimeSpan::last));
  line.add("allow-empty-volumes", &options.allow_empty_volumes, "",
           "recreate PersistentVolumeClaims even if their data cannot be restored");
  line.add("partial", &options.partial, "",
           "roll back a namespace even if some of its objects cannot be restored");
  line.add("yes", &options.assume_yes, "", "do not ask before deleting objects", 'y');
  line.add("plan", &options.plan, "ID",
           "change nothing unless the changes are those of the --dry-run that printed this ID");
  line.add("dry-run", &options.dry_run, "",
           "print the changes and validate them on the server without applying them");
  SKIFF_TRY(request.arguments, line.parse(kUndoUsage, {0, cmdutil::CommandLine::kUnlimited}));
  if (request.arguments.empty() && request.ns.empty()) return line.usage_error();
  if (line.given("plan") && options.plan.empty()) return bad_request("--plan: expected an ID");
  const int targets = line.given("steps") + line.given("before-revision") +
                      line.given("to-revision") + line.given("to");
  if (targets > 1) {
    return bad_request("specify only one of --steps, --before-revision, --to-revision and --to");
  }
  return kubectl::run_verb(std::move(request), [&](Session* s) { return run_undo(s, options); });
}

Result<NamedResource> single_name(const std::vector<NamedResource>& names, bool allow_type_only) {
  const bool is_single = names.size() == 1 && (allow_type_only || names[0].name);
  if (!is_single) return Error{Code::bad_request, "specify one object: TYPE NAME or TYPE/NAME"};
  return names[0];
}

Task<Result<int>> run_history(Session* s, HistoryOptions options) {
  const Request& r = s->request;
  const bool documents = options.output != Output::diff;
  NamedResource named;
  if (!r.arguments.empty()) {
    SKIFF_CO_TRY(const auto names, co_await find_names(s, r.arguments));
    SKIFF_CO_TRY(named, single_name(names, true));
  }
  const std::optional<WallTime>& since = options.since;
  DiffListing listing(options, !options.show_all && r.arguments.empty(), r.all_namespaces);
  std::vector<Value> newest_first;
  bool has_history = false;
  bool has_changes = false;
  const std::function<bool(const Change&)> collect = [&](const Change& c) {
    has_history = true;
    const Result<WallTime> time = parse_clamped_time(c.time);
    if (since && (c.verb == "kept" || (time && *time < *since))) return false;
    has_changes = true;
    if (!documents) return listing.add(c);
    newest_first.push_back(change_document(c, named));
    return std::ssize(newest_first) != options.limit;
  };
  SKIFF_CO_TRY(const std::int64_t compacted, co_await visit_history(s, named, collect));
  if (!has_history) co_return nothing_found(*s, named, compacted);
  if (documents) {
    print_documents(std::move(newest_first), options);
  } else if (has_changes) {
    listing.print();
  } else {
    print_out("no changes since {}\n", format_time(*since));
  }
  co_return 0;
}

}  // namespace skiff::history
