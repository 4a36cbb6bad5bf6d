// The entry point of `skiff kubectl`.

#include <algorithm>
#include <map>

#include "global_flags.hpp"
#include "output.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/program.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

const VerbEntry* verb_named(const std::string& name) {
  const auto found = std::ranges::find(verbs(), name, &VerbEntry::name);
  return found == verbs().end() ? nullptr : &*found;
}

// The first argument, or a verb further on when flags come before it (`-n x get pods`).
std::vector<std::string>::iterator find_verb(std::vector<std::string>& args) {
  if (args.empty() || !args.front().starts_with('-')) return args.begin();
  // The value of one of these may be the name of a verb: `-n logs get pods`.
  constexpr std::string_view kFlagsWithNames =
      "-n --namespace --context --kubeconfig --cluster --user --as -l --selector -c --container "
      "-f --filename --cache-dir --token";
  const auto before = std::ranges::adjacent_find(args, [&](const auto& previous, const auto& word) {
    return verb_named(word) != nullptr && !lists_verb(kFlagsWithNames, previous);
  });
  return before == args.end() ? before : before + 1;
}

// Takes effect while the flags are parsed, so that it applies to every verb.
void add_verbosity_flag(cmdutil::Flags& flags) {
  const auto set_verbosity = [](std::string_view text) -> Result<std::int64_t> {
    constexpr std::int64_t kLogsRequests = 6;
    const auto level = parse_integer(text);
    if (!level) return bad_request("expected a number");
    if (*level >= kLogsRequests) log::set_level(log::Level::debug);
    return *level;
  };
  flags.value<std::int64_t>("v", 0, "LEVEL", "from 6 on, log the method and URL of each request",
                            set_verbosity, 'v');
}

std::string usage_text() {
  std::string out = "usage: skiff kubectl VERB [ARGUMENTS] [FLAGS]\n\n";
  for (const VerbEntry& e : verbs()) out += std::string("  ") + e.usage + "\n";
  return out;
}

Error unknown_verb(const std::string& verb) {
  if (lists_verb("alpha kuberc options plugin", verb)) {
    return bad_request("skiff kubectl does not support \"" + verb + "\"; use the full kubectl");
  }
  std::vector<std::string> known;
  for (const VerbEntry& e : verbs()) known.emplace_back(e.name);
  const std::string suggestion = cmdutil::closest_match(verb, known);
  const std::string advice =
      suggestion.empty()
          ? "skiff kubectl --help lists the supported commands; use the full kubectl for others"
          : "\nDid you mean this?\n\t" + suggestion;
  return bad_request("unknown command \"" + verb + "\" for \"kubectl\"\n" + advice);
}

// Refuses the positional arguments that a verb has no use for. Other verbs check their own.
Result<void> check_arguments(const Request& r) {
  // A subcommand counts as an argument.
  constexpr std::pair<std::string_view, std::size_t> kLimits[] = {
      {"api-resources", 0}, {"api-versions", 0}, {"apply", 0},        {"attach", 2},
      {"auth whoami", 1},   {"auth can-i", 3},   {"cluster-info", 1}, {"completion", 1},
      {"diff", 0},          {"events", 0},       {"proxy", 0},        {"replace", 0},
      {"top", 2},           {"version", 0}};
  if (r.arguments.empty()) return {};
  for (const auto& [command, limit] : kLimits) {
    if (command != r.verb && command != r.verb + " " + r.arguments[0]) continue;
    if (r.arguments.size() > limit)
      return bad_request("unexpected argument \"" + r.arguments[limit] + "\"");
  }
  return {};
}

Error kustomize_unavailable() {
  return bad_request(
      "skiff kubectl does not include Kustomize; use the real kubectl, or pipe the output of "
      "`kubectl kustomize` or `kustomize build` to -f -");
}

// Checks and normalizes the parsed command line.
Result<void> prepare(Request& r) {
  if (!r.kustomization.empty()) return kustomize_unavailable();
  if (r.verb != "explain") {
    SKIFF_TRY(r.output, resolve_format(r.output, r.options.output_template));
  }
  if (r.output == "wide" && !lists_verb("api-resources get", r.verb))
    return bad_request(r.verb + " has no -o wide");
  if (r.options.list && !r.output.empty()) return bad_request("--list cannot be combined with -o");
  if (r.options.force_conflicts && !r.options.server_side)
    return bad_request("--force-conflicts needs --server-side");
  if (!r.ns.empty()) SKIFF_CHECK(check_object_name(r.ns));
  return check_arguments(r);
}

// Reads the arguments before the cursor. Returns false if the next one is not a verb, type or name.
bool prepare_completion(Request& r, std::span<const std::string> args) {
  std::string unused;
  const std::map<std::string_view, std::string*> flags = {{"-n", &r.ns},
                                                          {"--namespace", &r.ns},
                                                          {"--context", &r.context},
                                                          {"--cluster", &r.cluster},
                                                          {"--kubeconfig", &r.kubeconfig},
                                                          {"-f", &unused},
                                                          {"--filename", &unused},
                                                          {"-k", &unused},
                                                          {"--kustomize", &unused},
                                                          {"-o", &unused},
                                                          {"-l", &unused},
                                                          {"-c", &unused}};
  std::string* value = nullptr;  // of the flag before this word
  for (const std::string& argument : args) {
    if (argument == "=") continue;  // Bash splits --flag=value into three words
    const bool is_follow_flag = argument == "-f" && std::ranges::count(r.arguments, "logs") != 0;
    if (value != nullptr) {
      *std::exchange(value, nullptr) = argument;
    } else if (flags.contains(argument) && !is_follow_flag) {
      value = flags.at(argument);
    } else {
      r.arguments.push_back(argument);
    }
  }
  if (value == &r.ns) r.arguments = {"get", "namespaces"};
  return value == nullptr || value == &r.ns;
}

Result<client::ClusterAccess> find_access(const Request& r) {
  SKIFF_TRY(const cmdutil::ClusterTarget target, select_cluster(r));
  const bool works_offline =
      r.dry_run == DryRun::client || r.verb == "version" || r.verb == "explain";
  if (target.managed && !works_offline) SKIFF_CHECK(target.managed->require_running());
  return target.access();
}

// Whether the command only prints an object that it makes from its flags.
bool needs_no_cluster(const Request& r) {
  return r.dry_run == DryRun::client && lists_verb("create run", r.verb) && r.files.empty() &&
         r.options.from.empty() && r.kubeconfig.empty() && r.context.empty();
}

Result<client::ClusterAccess> choose_access(const Request& r, const ConnectionFlags& connection) {
  Result<client::ClusterAccess> access = find_access(r);
  const bool needs_no_kubeconfig =
      !connection.server.empty() && r.kubeconfig.empty() && r.context.empty();
  if (!access && (needs_no_cluster(r) || needs_no_kubeconfig)) access = client::ClusterAccess();
  if (access) SKIFF_CHECK(connection.apply(*access));
  return access;
}

using VerbFunction = std::function<Task<Result<int>>(Session*)>;

// The server must answer within `limit`, which also ends a watch or a log stream. 0: no limit.
Task<Result<int>> run_within(Session* session, Duration limit, VerbFunction verb) {
  const Request& r = session->request;
  if (limit <= Duration::zero() || r.dry_run == DryRun::client) co_return co_await verb(session);
  const auto answer = co_await session->client.request({.url = "/version", .timeout = limit});
  if (!answer) co_return unavailable(answer.error().message);
  if (!r.watch && !r.follow) co_return co_await verb(session);
  const auto ended = co_await race_for(verb(session), session->env.clock->sleep_for(limit));
  co_return ended.value_or(0);
}

Task<void> run(Env env, Request request, ConnectionFlags connection, VerbFunction verb,
               int* exit_code) {
  auto access = choose_access(request, connection);
  Result<int> result = 1;
  const int failure_code =
      request.verb == "diff" ? 2 : 1;  // for diff, 1 means that something differs
  if (access) {
    Session session(env, std::move(*access), std::move(request));
    result = co_await run_within(&session, connection.request_timeout, verb);
    if (result && session.failed) result = failure_code;
    if (const Result<void> written = flush_output(); result && !written) result = written.error();
  } else {
    result = bad_request(access.error().message);  // not an "Error from server"
  }
  if (result) {
    *exit_code = *result;
    co_return;
  }
  print_err("{}\n", error_line(result.error()));
  *exit_code = failure_code;
}

int run_connected(Request request, const ConnectionFlags& connection, const VerbFunction& verb) {
  int exit_code = 1;
  run_standalone(
      [&](Env env) { return run(env, std::move(request), connection, verb, &exit_code); });
  return exit_code;
}

}  // namespace

Result<int> kubectl_main(cmdutil::CommandLine& line) {
  line.set_name("error");
  // Each verb treats them as kubectl does.
  line.allow_empty_arguments();
  line.allow_empty_values();
  std::vector<std::string> after_dashes = line.take_after_dashes();
  std::vector<std::string>& args = line.args();
  if (!args.empty() && args.front() == "__complete") {
    Request request;
    if (!prepare_completion(request, std::span(args).subspan(1))) return 0;
    return run_verb(std::move(request), run_complete);
  }
  std::string verb;
  if (const auto found = find_verb(args); found != args.end()) {
    verb = *found;
    args.erase(found);
  }
  Request request{.verb = verb, .after_dashes = std::move(after_dashes), .options = {&line, verb}};
  if (request.verb == "kustomize") return kustomize_unavailable();
  add_verbosity_flag(line);
  if (request.verb == "config") return config_main(line, std::move(request));
  const VerbEntry* entry = verb_named(verb);
  if (entry == nullptr && !request.verb.empty() && !request.verb.starts_with('-')) {
    return unknown_verb(request.verb);
  }
  add_flags(line, request);
  ConnectionFlags connection;
  connection.add_to(line);
  add_compatibility_flags(line);
  SKIFF_TRY(request.arguments, line.parse(usage_text(), {0, cmdutil::CommandLine::kUnlimited}));
  if (entry == nullptr) return line.usage_error();
  // For verbs that take no command line, "--" only ends the flags.
  if (!lists_verb("exec run create debug", verb)) {
    request.arguments.insert(request.arguments.end(), request.after_dashes.begin(),
                             request.after_dashes.end());
  }
  SKIFF_CHECK(check_subcommand_flags(line, request));
  SKIFF_CHECK(prepare(request));
  if (request.options.client) {
    if (!request.output.empty()) return bad_request("--client has no output formats");
    print_out("Client Version: skiff\n");
    return 0;
  }
  if (entry->run != nullptr) return run_connected(std::move(request), connection, entry->run);
  const std::string script =
      completion_script(request.arguments.empty() ? "" : request.arguments[0]);
  print_to(script.empty() ? stderr : stdout, "{}",
           script.empty() ? "expected completion bash|zsh|fish\n" : script);
  return script.empty() ? 1 : 0;
}

int run_verb(Request request, const std::function<Task<Result<int>>(Session*)>& verb) {
  return run_connected(std::move(request), {}, verb);
}

}  // namespace skiff::kubectl
