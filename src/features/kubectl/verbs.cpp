#include "verbs.hpp"
#include "skiff/lib/base/print.hpp"

namespace skiff::kubectl {
namespace {

constexpr VerbEntry kVerbs[] = {
    {"get", run_get,
     "get TYPE[,TYPE...] [NAME...] | TYPE/NAME...  [-o FORMAT] [-A] [-l LABELS] [-w]"},
    {"describe", run_describe, "describe TYPE [NAME...] | TYPE/NAME"},
    {"apply", run_apply, "apply -f FILE|DIRECTORY|URL|-  [--server-side]"},
    {"diff", run_diff, "diff -f FILE"},
    {"create", run_create, "create -f FILE | TYPE NAME [FLAGS]"},
    {"run", run_run, "run NAME --image=IMAGE [-- ARGUMENTS]"},
    {"expose", run_expose, "expose TYPE NAME --port=PORT"},
    {"delete", run_delete, "delete TYPE NAME... | TYPE/NAME... | -f FILE | TYPE --all|-l LABELS"},
    {"edit", run_edit, "edit TYPE/NAME"},
    {"patch", run_patch, "patch TYPE NAME -p PATCH"},
    {"replace", run_replace, "replace -f FILE"},
    {"label", run_label_or_annotate, "label TYPE NAME KEY=VALUE... KEY-..."},
    {"annotate", run_label_or_annotate, "annotate TYPE NAME KEY=VALUE... KEY-..."},
    {"set", run_set, "set image|env|resources|serviceaccount TYPE/NAME CHANGE..."},
    {"scale", run_scale, "scale TYPE/NAME --replicas=N"},
    {"autoscale", run_autoscale, "autoscale TYPE/NAME --max=N"},
    {"rollout", run_rollout, "rollout status|history|undo|restart|pause|resume TYPE/NAME"},
    {"logs", run_logs, "logs POD|TYPE/NAME [CONTAINER] [-f] [-p] [--tail N] [--since 5m]"},
    {"exec", run_exec, "exec [-it] POD|TYPE/NAME -- COMMAND"},
    {"attach", run_attach, "attach [-it] POD"},
    {"cp", run_cp, "cp FILE POD:PATH | POD:PATH FILE"},
    {"port-forward", run_port_forward, "port-forward POD|TYPE/NAME [LOCAL:]REMOTE..."},
    {"debug", run_debug, "debug [-it] POD|node/NAME --image=IMAGE [--copy-to=NAME] [-- COMMAND]"},
    {"proxy", run_proxy, "proxy [--port=PORT]"},
    {"wait", run_wait, "wait --for=condition=READY|delete|create|jsonpath=... TYPE/NAME"},
    {"events", run_events, "events [--for TYPE/NAME] [-w]"},
    {"top", run_top, "top node|pod [NAME]"},
    {"explain", run_explain, "explain TYPE[.FIELD...]"},
    {"cordon", run_cordon_or_uncordon, "cordon NODE"},
    {"uncordon", run_cordon_or_uncordon, "uncordon NODE"},
    {"drain", run_drain, "drain NODE [--ignore-daemonsets] [--delete-emptydir-data]"},
    {"taint", run_taint, "taint nodes NAME KEY=VALUE:EFFECT | KEY-"},
    {"certificate", run_certificate, "certificate approve|deny NAME..."},
    {"api-resources", run_api_resources, "api-resources"},
    {"api-versions", run_api_versions, "api-versions"},
    {"auth", run_auth, "auth can-i VERB TYPE | whoami"},
    {"version", run_version, "version"},
    {"cluster-info", run_cluster_info, "cluster-info [dump]"},
    {"config", nullptr, "config view|get-contexts|use-context|set-context|set-cluster|unset|..."},
    {"completion", nullptr, "completion bash|zsh|fish"},
};

// A verb has only the flags that it acts on. Without a verb, the help shows all.
bool takes_flag(const Request& r, const char* verbs) {
  return r.verb.empty() || lists_verb(verbs, r.verb);
}

void add_selection_flags(cmdutil::Flags& f, Request& r) {
  // A blank selector must count as none, because it would match everything.
  const auto trimmed = [](std::string_view text) { return Result<std::string>(trim(text)); };
  if (takes_flag(r,
                 "annotate apply cordon create delete describe diff drain get label logs rollout "
                 "scale set taint top uncordon wait"))
    f.add("selector", &r.selector, "LABELS", "label selector", trimmed, 'l');
  if (takes_flag(r, "annotate auth cluster-info delete describe events get label top wait"))
    f.add("all-namespaces", &r.all_namespaces, "", "act on all namespaces", 'A');
  if (takes_flag(r, "annotate delete get label top wait"))
    f.add("field-selector", &r.field_selector, "FIELDS", "field selector", trimmed);
  if (takes_flag(r, "annotate apply delete label scale set taint wait"))
    f.add("all", &r.all, "", "select all objects of the resource type");
  if (takes_flag(r, "delete get"))
    f.add("ignore-not-found", &r.ignore_not_found, "", "do not fail if an object does not exist");
  if (takes_flag(r, "api-resources auth events get top"))
    f.add("no-headers", &r.no_headers, "", "omit the header line");
  if (takes_flag(r, "get"))
    f.add("show-labels", &r.show_labels, "", "show labels as the last column");
  // `rollout status` watches by default; get and events only with --watch.
  if (takes_flag(r, "events get rollout"))
    f.add("watch", r.verb == "rollout" ? &r.wait : &r.watch, "", "watch for changes", 'w');
}

void add_write_flags(cmdutil::Flags& f, Request& r) {
  const cmdutil::Choice<DryRun> dry_runs{
      {"none", DryRun::none}, {"client", DryRun::client}, {"server", DryRun::server}};
  if (takes_flag(r,
                 "annotate apply autoscale cordon create delete drain expose label patch replace "
                 "rollout run scale set taint uncordon")) {
    f.add("dry-run", &r.dry_run, "none|client|server",
          "show the result without persisting it (default {})", dry_runs)
        .imply("client");
  }
  if (takes_flag(r, "apply delete replace run")) {
    f.add("force", &r.force, "",
          "delete: skip graceful termination; apply, replace: delete and create again");
    f.add("wait", &r.wait, "", "wait until deletion completes (default true)");
  }
  if (takes_flag(r, "apply delete drain replace run")) {
    f.add("grace-period", &r.grace_period, "SECONDS",
          "termination grace period in seconds (default: the object's own)");
  }
  if (r.verb == "wait") r.timeout = 30s;
  if (takes_flag(r, "apply delete drain replace rollout run scale wait")) {
    f.add("timeout", &r.timeout, "DURATION", "maximum time to wait, such as 30s",
          api::parse_go_duration);
  }
  if (lists_verb("create scale", r.verb))
    f.add("replicas", &r.replicas, "N", "number of replicas", cmdutil::AtLeast<std::int64_t>{0});
  if (r.verb == "rollout") {
    f.add("to-revision", &r.to_revision, "N",
          "revision for rollout undo (default: the previous one)");
  }
}

}  // namespace

bool lists_verb(std::string_view verbs, std::string_view verb) {
  return std::ranges::count(split_nonempty(verbs, " "), verb) != 0;
}

Options::Options() : Options(nullptr, "") {}
Options::Options(cmdutil::Flags* flags, std::string verb_name)
    : VerbFlags(flags, std::move(verb_name)) {}

std::span<const VerbEntry> verbs() { return kVerbs; }

void add_flags(cmdutil::Flags& f, Request& r) {
  const auto is_verb = [&](const char* verbs) { return lists_verb(verbs, r.verb); };
  f.add("kubeconfig", &r.kubeconfig, "FILE",
        "kubeconfig file (default: $KUBECONFIG, then skiff's own, then ~/.kube/config)");
  f.add("context", &r.context, "NAME", "kubeconfig context to use");
  f.add("namespace", &r.ns, "NS", "namespace to use (default: from the kubeconfig context)", 'n');
  if (!is_verb("api-versions attach cordon cp describe diff drain exec logs port-forward proxy top "
               "uncordon"))
    f.add("output", &r.output, "FORMAT",
          "output format: json, yaml, kyaml, name, wide, jsonpath=..., "
          "custom-columns=...",
          'o');
  if (is_verb("apply create edit replace taint")) {
    r.field_validation = "Strict";
    const cmdutil::Choice<std::string> levels{{"strict", "Strict"},
                                              {"warn", ""},
                                              {"ignore", "Ignore"},
                                              {"true", "Strict"},
                                              {"false", "Ignore"}};
    f.add("validate", &r.field_validation, "strict|warn|ignore",
          "what to do about unknown fields (default {})", levels)
        .imply("strict");
  }
  if (is_verb("logs")) {
    f.add("follow", &r.follow, "", "stream new log lines", 'f');
    f.add("previous", &r.previous, "", "print the logs of the previous container instance", 'p');
    f.add("timestamps", &r.timestamps, "", "prefix each line with its timestamp");
    f.add("tail", &r.tail, "N", "print only the last N lines");
    f.add("since", &r.since, "DURATION", "print only lines newer than this duration, such as 5m",
          api::parse_go_duration);
  } else if (!is_verb("exec attach cp top explain port-forward events auth config version proxy "
                      "cordon uncordon drain taint run")) {
    f.add("filename", &r.files, "FILE", "manifest file, directory or URL; - for standard input",
          'f');
    f.add("recursive", &r.recursive, "", "read the directories given with -f recursively", 'R');
    f.add("kustomize", &r.kustomization, "DIRECTORY", "not supported; use the real kubectl", 'k');
  }
  if (is_verb("logs exec attach cp debug"))
    f.add("container", &r.container, "NAME", "container name", 'c');
  add_selection_flags(f, r);
  add_write_flags(f, r);
}

std::string completion_script(const std::string& shell) {
  if (shell == "bash") {
    // Other users choose the names of objects, so they must not reach `compgen -W`, which runs
    // command substitutions, or the command line without quotes.
    return R"sh(# source <(skiff kubectl completion bash)
_skiff_kubectl() {
  local cur=${COMP_WORDS[COMP_CWORD]} first=1 name
  COMPREPLY=()
  if [[ ${COMP_WORDS[0]##*/} == skiff ]]; then
    first=2
    if [[ $COMP_CWORD == 1 || ${COMP_WORDS[1]} != kubectl ]]; then
      declare -F _skiff >/dev/null && _skiff
      return 0
    fi
  fi
  while IFS= read -r name; do
    [[ $name == "$cur"* ]] && printf -v name %q "$name" && COMPREPLY+=("$name")
  done < <("${COMP_WORDS[@]:0:first}" __complete \
    "${COMP_WORDS[@]:first:COMP_CWORD-first}" 2>/dev/null)
  return 0
}
# For an alias: complete -o default -F __start_kubectl k
__start_kubectl() { COMP_WORDS[0]=kubectl; _skiff_kubectl; }
complete -o default -F _skiff_kubectl kubectl skiff
)sh";
  }
  if (shell == "zsh") {
    return "#compdef kubectl\n"
           "_skiff_kubectl() {\n"
           "  compadd -- $(${words[1]} __complete ${words[2,CURRENT-1]} 2>/dev/null)\n"
           "}\n"
           "compdef _skiff_kubectl kubectl\n";
  }
  if (shell == "fish") {
    return "complete -c kubectl -f -a '(kubectl __complete (commandline -opc)[2..-1] "
           "2>/dev/null)'\n";
  }
  return "";
}

Task<Result<int>> run_complete(Session* s) {
  std::vector<std::string> arguments;
  for (const std::string& word : s->request.arguments) {
    if (!word.starts_with('-')) arguments.push_back(word);
  }
  if (arguments.empty()) {
    for (const VerbEntry& e : kVerbs) print_out("{}\n", e.name);
    co_return 0;
  }
  if (arguments[0] == "proxy") co_return 0;
  const bool takes_pod = lists_verb("logs exec attach port-forward cp debug", arguments[0]);
  if (arguments.size() == 1 && !takes_pod) {
    SKIFF_CO_CHECK(co_await discover_resources(s));
    for (const api::Resource& r : api::resources()) print_out("{}\n", r.plural);
    for (const api::Resource& r : s->discovered_resources) print_out("{}\n", r.plural);
    co_return 0;
  }
  const std::string type_name = takes_pod ? "pods" : arguments[1];
  SKIFF_CO_TRY(const auto names, co_await find_name(s, type_name));
  SKIFF_CO_TRY(const auto list, co_await s->client.list(s->ref_of(*names[0].resource), {}));
  for (const auto& object : list.items) print_out("{}\n", object->name());
  co_return 0;
}

}  // namespace skiff::kubectl
