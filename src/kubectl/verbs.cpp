#include "verbs.hpp"
#include "kinds.hpp"

namespace skiff::kubectl {
namespace {

constexpr Entry kVerbs[] = {
    {"get", run_get,
     "get TYPE[,TYPE...] [NAME...] | TYPE/NAME...  [-o FORMAT] [-A] [-l LABELS] [-w]"},
    {"describe", run_describe, "describe TYPE [NAME...] | TYPE/NAME"},
    {"apply", run_apply, "apply -f FILE|DIRECTORY|-  [--server-side]"},
    {"diff", run_diff, "diff -f FILE"},
    {"create", run_create, "create -f FILE | TYPE NAME [FLAGS]"},
    {"run", run_run, "run NAME --image=IMAGE [-- ARGUMENTS]"},
    {"expose", run_expose, "expose TYPE NAME --port=PORT"},
    {"delete", run_delete, "delete TYPE NAME... | TYPE/NAME... | -f FILE | TYPE --all|-l LABELS"},
    {"edit", run_edit, "edit TYPE/NAME"},
    {"patch", run_patch, "patch TYPE NAME -p PATCH"},
    {"replace", run_replace, "replace -f FILE"},
    {"label", run_label, "label TYPE NAME KEY=VALUE... KEY-..."},
    {"annotate", run_annotate, "annotate TYPE NAME KEY=VALUE... KEY-..."},
    {"set", run_set, "set image|env|resources|serviceaccount TYPE/NAME CHANGE..."},
    {"scale", run_scale, "scale TYPE/NAME --replicas=N"},
    {"autoscale", run_autoscale, "autoscale TYPE/NAME --max=N"},
    {"rollout", run_rollout, "rollout status|history|undo|restart|pause|resume TYPE/NAME"},
    {"logs", run_logs, "logs POD|TYPE/NAME [CONTAINER] [-f] [-p] [--tail N] [--since 5m]"},
    {"exec", run_exec, "exec [-it] POD|TYPE/NAME -- COMMAND"},
    {"attach", run_attach, "attach [-it] POD"},
    {"cp", run_cp, "cp FILE POD:PATH | POD:PATH FILE"},
    {"port-forward", run_port_forward, "port-forward POD|TYPE/NAME [LOCAL:]REMOTE..."},
    {"wait", run_wait, "wait --for=condition=READY|delete|create|jsonpath=... TYPE/NAME"},
    {"events", run_events, "events [--for TYPE/NAME] [-w]"},
    {"top", run_top, "top node|pod [NAME]"},
    {"explain", run_explain, "explain TYPE[.FIELD...]"},
    {"cordon", run_cordon, "cordon NODE"},
    {"uncordon", run_uncordon, "uncordon NODE"},
    {"drain", run_drain, "drain NODE [--ignore-daemonsets] [--delete-emptydir-data]"},
    {"taint", run_taint, "taint nodes NAME KEY=VALUE:EFFECT | KEY-"},
    {"api-resources", run_api_resources, "api-resources"},
    {"api-versions", run_api_versions, "api-versions"},
    {"auth", run_auth, "auth can-i VERB TYPE | whoami"},
    {"version", run_version, "version"},
    {"cluster-info", run_cluster_info, "cluster-info"},
    {"config", nullptr, "config get-contexts|use-context|current-context|set-context|view"},
    {"completion", nullptr, "completion bash|zsh|fish"},
};

enum class Kind : std::uint8_t { text, list, number, on };

// A flag that only some verbs have; its value is in Request::options.
struct VerbEntry {
  const char* verbs;  // with a space after each
  const char* name;
  Kind kind;
  const char* value_name;
  const char* help;
  char short_name = '\0';
  const char* standard = "";  // of numbers too
};

constexpr VerbEntry kRows[] = {
    {"get ", "sort-by", Kind::text, "PATH", "order, such as .metadata.name"},
    {"get ", "label-columns", Kind::list, "LABEL,...", "a column for each", 'L'},
    {"get ", "show-kind", Kind::on, "", "TYPE/ before names"},
    {"get ", "raw", Kind::text, "PATH", "what the server answers there"},
    {"get ", "watch-only", Kind::on, "", "changes alone"},
    {"get ", "output-watch-events", Kind::on, "", "what kind of change it was"},
    {"get patch auth ", "subresource", Kind::text, "NAME", "of the object: status, scale"},
    {"get apply create edit ", "show-managed-fields", Kind::on, "", "in json and yaml"},
    {"apply diff ", "server-side", Kind::on, "", "the server merges"},
    {"apply diff ", "force-conflicts", Kind::on, "", "with --server-side: win conflicts"},
    {"apply create label annotate patch replace scale set edit expose run autoscale diff taint ",
     "field-manager", Kind::text, "NAME", "who is said to have changed it"},
    {"delete ", "now", Kind::on, "", "one second to end in"},
    {"delete ", "cascade", Kind::text, "background|foreground|orphan", "what it owns", '\0',
     "background"},
    {"label annotate taint ", "overwrite", Kind::on, "", "values that are there"},
    {"label annotate set ", "list", Kind::on, "", "show, change nothing"},
    {"create run set ", "image", Kind::list, "IMAGE", "of the container"},
    {"create run expose ", "port", Kind::number, "PORT", "that it listens on"},
    {"create ", "from-literal", Kind::list, "KEY=VALUE", "configmap, secret"},
    {"create ", "from-file", Kind::list, "[KEY=]FILE", "configmap, secret"},
    {"create ", "from-env-file", Kind::list, "FILE", "configmap, secret"},
    {"create expose patch ", "type", Kind::text, "TYPE", "secret, service; patch: json, merge"},
    {"create ", "cert", Kind::text, "FILE", "secret tls"},
    {"create ", "key", Kind::text, "FILE", "secret tls"},
    {"create ", "docker-server", Kind::text, "HOST", "secret docker-registry", '\0',
     "https://index.docker.io/v1/"},
    {"create ", "docker-username", Kind::text, "NAME", "secret docker-registry"},
    {"create ", "docker-password", Kind::text, "TEXT", "secret docker-registry"},
    {"create ", "docker-email", Kind::text, "TEXT", "secret docker-registry"},
    {"create ", "from", Kind::text, "cronjob/NAME", "job"},
    {"create ", "rule", Kind::list, "HOST/PATH=SERVICE:PORT[,tls=SECRET]", "ingress"},
    {"create ", "class", Kind::text, "NAME", "ingress"},
    {"create ", "schedule", Kind::text, "CRON", "cronjob"},
    {"create run ", "restart", Kind::text, "POLICY", "Always, OnFailure, Never"},
    {"create ", "tcp", Kind::list, "PORT[:TARGET]", "service"},
    {"create ", "node-port", Kind::number, "PORT", "service nodeport"},
    {"create ", "clusterip", Kind::text, "ADDR", "service clusterip; None: headless"},
    {"create ", "external-name", Kind::text, "NAME", "service externalname"},
    {"create ", "verb", Kind::list, "VERB,...", "role, clusterrole"},
    {"create ", "resource", Kind::list, "TYPE,...", "role, clusterrole"},
    {"create ", "resource-name", Kind::list, "NAME,...", "role, clusterrole"},
    {"create ", "non-resource-url", Kind::list, "PATH,...", "clusterrole"},
    {"create ", "role", Kind::text, "NAME", "rolebinding"},
    {"create ", "clusterrole", Kind::text, "NAME", "rolebinding, clusterrolebinding"},
    {"create ", "user", Kind::list, "NAME", "rolebinding, clusterrolebinding"},
    {"create ", "group", Kind::list, "NAME", "rolebinding, clusterrolebinding"},
    {"create set ", "serviceaccount", Kind::list, "NS:NAME", "rolebinding, clusterrolebinding"},
    {"create ", "hard", Kind::text, "NAME=AMOUNT,...", "quota"},
    {"create ", "min-available", Kind::text, "N", "poddisruptionbudget"},
    {"create ", "max-unavailable", Kind::text, "N", "poddisruptionbudget"},
    {"create ", "value", Kind::number, "N", "priorityclass"},
    {"create ", "global-default", Kind::on, "", "priorityclass"},
    {"create ", "description", Kind::text, "TEXT", "priorityclass"},
    {"create ", "preemption-policy", Kind::text, "POLICY", "priorityclass"},
    {"create ", "duration", Kind::text, "SPAN", "token"},
    {"run ", "command", Kind::on, "", "arguments are the command"},
    {"run ", "env", Kind::list, "NAME=VALUE", "environment"},
    {"run expose ", "labels", Kind::text, "KEY=VALUE,...", "of what is made", 'l'},
    {"run ", "image-pull-policy", Kind::text, "POLICY", "Always, IfNotPresent, Never"},
    {"run ", "rm", Kind::on, "", "with -i: delete it afterwards"},
    {"run exec attach ", "stdin", Kind::on, "", "pass standard input", 'i'},
    {"run exec attach ", "tty", Kind::on, "", "a terminal", 't'},
    {"expose autoscale ", "name", Kind::text, "NAME", "of what is made"},
    {"expose ", "target-port", Kind::text, "PORT", "where pods listen"},
    {"expose ", "protocol", Kind::text, "TCP|UDP|SCTP", "of the port"},
    {"expose ", "cluster-ip", Kind::text, "ADDR", "None: headless"},
    {"expose ", "session-affinity", Kind::text, "None|ClientIP", "of clients"},
    {"autoscale ", "min", Kind::number, "N", "replicas at least", '\0', "-1"},
    {"autoscale ", "max", Kind::number, "N", "replicas at most", '\0', "-1"},
    {"autoscale ", "cpu-percent", Kind::number, "N", "of the request, on average", '\0', "-1"},
    {"set ", "limits", Kind::text, "cpu=N,...", "set resources"},
    {"set ", "requests", Kind::text, "cpu=N,...", "set resources"},
    {"scale ", "current-replicas", Kind::number, "N", "only when it has so many", '\0', "-1"},
    {"patch ", "patch", Kind::text, "DOCUMENT", "what changes", 'p'},
    {"patch ", "patch-file", Kind::text, "FILE", "what changes"},
    {"logs ", "all-containers", Kind::on, "", "of the pod"},
    {"logs ", "prefix", Kind::on, "", "pod and container before each line"},
    {"port-forward ", "address", Kind::text, "ADDR", "where to listen (default localhost)"},
    {"wait events ", "for", Kind::text, "WHAT", "condition=NAME, delete, ...; events: TYPE/NAME"},
    {"events ", "types", Kind::list, "TYPE,...", "Normal, Warning"},
    {"top ", "sort-by", Kind::text, "cpu|memory", "most first"},
    {"top ", "containers", Kind::on, "", "of pods, each"},
    {"describe ", "show-events", Kind::text, "true|false", "with its events", '\0', "true"},
    {"explain ", "recursive", Kind::on, "", "fields of fields"},
    {"drain ", "ignore-daemonsets", Kind::on, "", "leave their pods"},
    {"drain ", "delete-emptydir-data", Kind::on, "", "pods with local storage too"},
    {"drain ", "pod-selector", Kind::text, "LABELS", "only these pods"},
    {"drain ", "force", Kind::on, "", "pods that nobody will replace, too"},
    {"api-resources ", "namespaced", Kind::text, "true|false", "only those"},
    {"api-resources ", "api-group", Kind::text, "GROUP", "only those of the group"},
    {"config ", "current", Kind::on, "", "set-context: the current one"},
    {"config ", "raw-secrets", Kind::on, "", "view: with keys and tokens"},
};

// "label " is part of "label annotate ", but not of "unlabel ".
bool has(const char* verbs, const std::string& verb) {
  const std::string all = std::string(" ") + verbs;
  return all.find(" " + verb + " ") != std::string::npos;
}

void add_rows(Flags& f, Request& r) {
  for (const VerbEntry& row : kRows) {
    if (!has(row.verbs, r.verb)) continue;
    Flags::Target target;
    if (row.kind == Kind::text) target = r.options.add_text(row.name, row.standard);
    if (row.kind == Kind::list) target = r.options.add_list(row.name);
    if (row.kind == Kind::on) target = r.options.add_switch(row.name);
    if (row.kind == Kind::number) target = r.options.add_number(row.name, std::atoll(row.standard));
    f.add(row.name, target, row.value_name, row.help, row.short_name);
  }
}

}  // namespace

std::span<const Entry> verbs() { return kVerbs; }

void add_flags(Flags& f, Request& r, bool* show_help) {
  const auto is = [&](const char* verbs) { return has(verbs, r.verb); };
  f.add("kubeconfig", &r.kubeconfig, "FILE",
        "default: $KUBECONFIG, else skiff's own, else ~/.kube/config");
  f.add("context", &r.context, "NAME", "context of the kubeconfig");
  f.add("namespace", &r.ns, "NS", "namespace", 'n');
  f.add("output", &r.output, "FORMAT", "json, yaml, name, wide, jsonpath=..., custom-columns=...",
        'o');
  add_rows(f, r);
  if (!is("run expose ")) f.add("selector", &r.selector, "LABELS", "label selector", 'l');
  if (is("expose ")) f.add("selector", &r.selector, "LABELS", "whom the service leads to");
  f.add("all-namespaces", &r.all_namespaces, "", "all namespaces", 'A');
  f.add("field-selector", &r.field_selector, "FIELDS", "field selector");
  if (is("logs ")) {
    f.add("follow", &r.follow, "", "keep reading", 'f');
    f.add("previous", &r.previous, "", "the instance before", 'p');
    f.add("timestamps", &r.timestamps, "", "show when");
    f.add("tail", &r.tail, "N", "only the last N lines");
    f.add("since", &r.since, "DURATION", "only what is newer");
  } else if (!is("exec attach cp top explain port-forward events auth config version ")) {
    f.add("filename", &r.files, "FILE", "file, directory or - for standard input", 'f');
    f.add("recursive", &r.recursive, "", "directories with all below", 'R');
  }
  if (is("logs exec attach cp set ")) f.add("container", &r.container, "NAME", "container", 'c');
  f.add("dry-run", &r.dry_run, "none|client|server", "show what would be, change nothing");
  f.imply("dry-run", "client");
  if (!is("drain ")) f.add("force", &r.force, "", "at once, without grace");
  f.add("grace-period", &r.grace_period, "SECONDS", "time to end in");
  f.add("all", &r.all, "", "all of the type");
  f.add("ignore-not-found", &r.ignore_not_found, "", "absent things are no error");
  f.add("no-headers", &r.no_headers, "", "no header line");
  f.add("show-labels", &r.show_labels, "", "labels as last column");
  // `rollout status` watches unless told otherwise; get and events only when told.
  f.add("watch", is("rollout ") ? &r.wait : &r.watch, "", "then show changes", 'w');
  if (!is("rollout ")) f.add("wait", &r.wait, "", "until it is gone (default true)");
  if (is("scale create ")) f.add("replicas", &r.replicas, "N", "how many");
  if (is("wait ")) r.timeout = "30s";
  f.add("timeout", &r.timeout, "DURATION", "give up after");
  if (is("rollout ")) f.add("to-revision", &r.to_revision, "N", "undo: that revision");
  f.add("help", show_help, "", "show this", 'h');
}

std::string completion_script(const std::string& shell) {
  if (shell == "bash") {
    return "# source <(skiff kubectl completion bash)\n"
           "_skiff_kubectl() {\n"
           "  local cur=${COMP_WORDS[COMP_CWORD]} first=1\n"
           "  [ \"${COMP_WORDS[0]##*/}\" = skiff ] && first=2\n"
           "  mapfile -t COMPREPLY < <(compgen -W \"$(\"${COMP_WORDS[@]:0:first}\" __complete "
           "\"${COMP_WORDS[@]:first:COMP_CWORD-first}\" 2>/dev/null)\" -- \"$cur\")\n"
           "}\n"
           "complete -o default -F _skiff_kubectl kubectl skiff\n";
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
  std::vector<std::string> words;
  for (const std::string& word : s->request.words) {
    if (!word.starts_with('-')) words.push_back(word);
  }
  if (words.empty()) {
    for (const Entry& e : kVerbs) std::printf("%s\n", e.name);
    co_return 0;
  }
  const bool pods = has("logs exec attach port-forward cp ", words[0]);
  if (words.size() == 1 && !pods) {
    SKIFF_CO_CHECK(co_await learn_kinds(s));
    for (const api::Resource& r : api::resources())
      std::printf("%s\n", std::string(r.plural).c_str());
    for (const api::Resource& r : learned_kinds())
      std::printf("%s\n", std::string(r.plural).c_str());
    co_return 0;
  }
  const std::string kind = pods ? "pods" : words[1];
  SKIFF_CO_TRY(const auto names, co_await find_name(s, kind));
  const client::ListOptions all;
  SKIFF_CO_TRY(const auto list, co_await s->client.list(s->ref_of(*names[0].resource), all));
  for (const auto& object : list.items) std::printf("%s\n", object->name().c_str());
  co_return 0;
}

}  // namespace skiff::kubectl
