#include "verbs.hpp"
#include "kinds.hpp"

namespace skiff::kubectl {
namespace {

constexpr VerbEntry kVerbs[] = {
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
    {"debug", run_debug, "debug [-it] POD|node/NAME --image=IMAGE [--copy-to=NAME] [-- COMMAND]"},
    {"proxy", run_proxy, "proxy [--port=PORT]"},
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

enum class FlagType : std::uint8_t { text, list, number, boolean };

// A flag that only some verbs have; its value is in Request::options.
struct VerbFlag {
  const char* verbs;  // with a space after each
  const char* name;
  FlagType type;
  const char* value_name;
  const char* help;
  char short_name = '\0';
  const char* default_value = "";  // default value, as text
};

constexpr VerbFlag kVerbFlags[] = {
    {"get ", "sort-by", FlagType::text, "PATH", "JSONPath to sort by, such as .metadata.name"},
    {"get ", "label-columns", FlagType::list, "LABEL,...", "labels to show as additional columns",
     'L'},
    {"get ", "show-kind", FlagType::boolean, "", "prefix each name with its resource type"},
    {"get ", "raw", FlagType::text, "PATH", "request this API path and print the raw response"},
    {"get ", "watch-only", FlagType::boolean, "", "watch for changes without listing first"},
    {"get ", "output-watch-events", FlagType::boolean, "",
     "with --watch, show the type of each event"},
    {"get patch auth ", "subresource", FlagType::text, "NAME",
     "subresource to use, such as status or scale"},
    {"get apply create edit ", "show-managed-fields", FlagType::boolean, "",
     "include managedFields in JSON and YAML output"},
    {"apply diff ", "server-side", FlagType::boolean, "", "use server-side apply"},
    {"apply diff ", "force-conflicts", FlagType::boolean, "",
     "with --server-side, take ownership of conflicting fields"},
    {"apply create label annotate patch replace scale set edit expose run autoscale diff taint ",
     "field-manager", FlagType::text, "NAME", "manager name to record in managedFields"},
    {"delete ", "now", FlagType::boolean, "", "use a grace period of one second"},
    {"delete ", "cascade", FlagType::text, "background|foreground|orphan",
     "how to delete dependent objects (default background)", '\0', "background"},
    {"label annotate taint ", "overwrite", FlagType::boolean, "",
     "allow existing values to be replaced"},
    {"label annotate set ", "list", FlagType::boolean, "",
     "print the current values without changing them"},
    {"create run set ", "image", FlagType::list, "IMAGE", "container image"},
    {"create run expose ", "port", FlagType::number, "PORT", "port to expose"},
    {"create ", "from-literal", FlagType::list, "KEY=VALUE",
     "key and value to add to a ConfigMap or Secret"},
    {"create ", "from-file", FlagType::list, "[KEY=]FILE", "file to add to a ConfigMap or Secret"},
    {"create ", "from-env-file", FlagType::list, "FILE",
     "file of KEY=VALUE lines to add to a ConfigMap or Secret"},
    {"create expose patch ", "type", FlagType::text, "TYPE",
     "Secret type, Service type, or patch type (strategic, json, merge)"},
    {"create ", "cert", FlagType::text, "FILE", "PEM certificate for a TLS Secret"},
    {"create ", "key", FlagType::text, "FILE", "PEM private key for a TLS Secret"},
    {"create ", "docker-server", FlagType::text, "HOST",
     "registry server for a docker-registry Secret", '\0', "https://index.docker.io/v1/"},
    {"create ", "docker-username", FlagType::text, "NAME",
     "user name for a docker-registry Secret"},
    {"create ", "docker-password", FlagType::text, "TEXT", "password for a docker-registry Secret"},
    {"create ", "docker-email", FlagType::text, "TEXT",
     "email address for a docker-registry Secret"},
    {"create ", "from", FlagType::text, "cronjob/NAME", "CronJob to create the Job from"},
    {"create ", "rule", FlagType::list, "HOST/PATH=SERVICE:PORT[,tls=SECRET]",
     "routing rule of an Ingress"},
    {"create ", "class", FlagType::text, "NAME", "IngressClass of an Ingress"},
    {"create ", "schedule", FlagType::text, "CRON", "schedule of a CronJob, in cron format"},
    {"create run ", "restart", FlagType::text, "POLICY",
     "restart policy: Always, OnFailure or Never"},
    {"create ", "tcp", FlagType::list, "PORT[:TARGET]", "TCP port and target port of a Service"},
    {"create ", "node-port", FlagType::number, "PORT", "node port of a NodePort Service"},
    {"create ", "clusterip", FlagType::text, "ADDR",
     "IP address of a ClusterIP Service; None for headless"},
    {"create ", "external-name", FlagType::text, "NAME", "DNS name of an ExternalName Service"},
    {"create ", "verb", FlagType::list, "VERB,...", "verbs that a Role or ClusterRole allows"},
    {"create ", "resource", FlagType::list, "TYPE,...",
     "resources that a Role or ClusterRole applies to"},
    {"create ", "resource-name", FlagType::list, "NAME,...",
     "object names that a Role or ClusterRole is limited to"},
    {"create ", "non-resource-url", FlagType::list, "PATH,...",
     "non-resource URLs that a ClusterRole allows"},
    {"create ", "role", FlagType::text, "NAME", "Role that a RoleBinding grants"},
    {"create ", "clusterrole", FlagType::text, "NAME",
     "ClusterRole that a RoleBinding or ClusterRoleBinding grants"},
    {"create ", "user", FlagType::list, "NAME", "user to bind to the role"},
    {"create ", "group", FlagType::list, "NAME", "group to bind to the role"},
    {"create set ", "serviceaccount", FlagType::list, "NS:NAME",
     "ServiceAccount to bind to the role"},
    {"create ", "hard", FlagType::text, "NAME=AMOUNT,...", "hard limits of a ResourceQuota"},
    {"create ", "min-available", FlagType::text, "N", "minAvailable of a PodDisruptionBudget"},
    {"create ", "max-unavailable", FlagType::text, "N", "maxUnavailable of a PodDisruptionBudget"},
    {"create ", "value", FlagType::number, "N", "priority value of a PriorityClass"},
    {"create ", "global-default", FlagType::boolean, "", "make the PriorityClass the default"},
    {"create ", "description", FlagType::text, "TEXT", "description of a PriorityClass"},
    {"create ", "preemption-policy", FlagType::text, "POLICY",
     "preemption policy of a PriorityClass"},
    {"create ", "duration", FlagType::text, "DURATION", "lifetime of a ServiceAccount token"},
    {"run ", "command", FlagType::boolean, "", "use the arguments as the container's command"},
    {"run debug ", "env", FlagType::list, "NAME=VALUE",
     "environment variable to set in the container"},
    {"run expose ", "labels", FlagType::text, "KEY=VALUE,...", "labels for the new object", 'l'},
    {"run debug ", "image-pull-policy", FlagType::text, "POLICY",
     "image pull policy: Always, IfNotPresent or Never"},
    {"run ", "rm", FlagType::boolean, "", "with -i, delete the pod when it exits"},
    {"run exec attach debug ", "stdin", FlagType::boolean, "",
     "pass standard input to the container", 'i'},
    {"run exec attach debug ", "tty", FlagType::boolean, "", "allocate a terminal", 't'},
    {"expose autoscale ", "name", FlagType::text, "NAME", "name of the new object"},
    {"expose ", "target-port", FlagType::text, "PORT",
     "container port that the Service forwards to"},
    {"expose ", "protocol", FlagType::text, "TCP|UDP|SCTP", "protocol of the Service port"},
    {"expose ", "cluster-ip", FlagType::text, "ADDR",
     "cluster IP of the Service; None for headless"},
    {"expose ", "session-affinity", FlagType::text, "None|ClientIP",
     "session affinity of the Service"},
    {"autoscale ", "min", FlagType::number, "N", "minimum number of replicas", '\0', "-1"},
    {"autoscale ", "max", FlagType::number, "N", "maximum number of replicas", '\0', "-1"},
    {"autoscale ", "cpu-percent", FlagType::number, "N",
     "target average CPU utilization, in percent of the request", '\0', "-1"},
    {"autoscale ", "cpu", FlagType::text, "N%|QUANTITY", "target average CPU utilization or usage"},
    {"autoscale ", "memory", FlagType::text, "N%|QUANTITY",
     "target average memory utilization or usage"},
    {"set ", "limits", FlagType::text, "cpu=N,...", "resource limits, for set resources"},
    {"set ", "requests", FlagType::text, "cpu=N,...", "resource requests, for set resources"},
    {"scale ", "current-replicas", FlagType::number, "N",
     "scale only if the current number of replicas is N", '\0', "-1"},
    {"patch ", "patch", FlagType::text, "DOCUMENT", "patch to apply", 'p'},
    {"patch ", "patch-file", FlagType::text, "FILE", "file with the patch to apply"},
    {"logs ", "all-containers", FlagType::boolean, "",
     "print the logs of all containers in the pod"},
    {"logs ", "prefix", FlagType::boolean, "", "prefix each line with the pod and container name"},
    {"port-forward proxy ", "address", FlagType::text, "ADDR",
     "address to listen on (default localhost)"},
    {"get apply create run expose autoscale label annotate patch replace scale set config ",
     "template", FlagType::text, "TEMPLATE", "template for -o jsonpath"},
    {"diff ", "show-secrets", FlagType::boolean, "", "do not mask the data of Secrets"},
    {"debug ", "image", FlagType::text, "IMAGE", "image of the debug container"},
    {"debug ", "target", FlagType::text, "NAME",
     "container whose processes the debug container sees"},
    {"debug ", "profile", FlagType::text, "NAME",
     "privileges: general (the default), baseline, restricted, netadmin or sysadmin", '\0',
     "general"},
    {"debug ", "attach", FlagType::boolean, "",
     "wait for the container and attach to it; implied by -i"},
    {"debug ", "arguments-only", FlagType::boolean, "",
     "pass the arguments to the image's entrypoint"},
    {"debug ", "quiet", FlagType::boolean, "", "omit informational messages", 'q'},
    {"debug ", "copy-to", FlagType::text, "NAME", "debug a copy of the pod with this name"},
    {"debug ", "set-image", FlagType::list, "CONTAINER=IMAGE,...",
     "with --copy-to, images to change; * means all containers"},
    {"debug ", "share-processes", FlagType::boolean, "",
     "with --copy-to, share the process namespace (default true)", '\0', "true"},
    {"debug ", "same-node", FlagType::boolean, "", "with --copy-to, run the copy on the same node"},
    {"debug ", "replace", FlagType::boolean, "", "with --copy-to, delete the original pod"},
    {"debug ", "keep-labels", FlagType::boolean, "", "with --copy-to, keep the labels"},
    {"debug ", "keep-annotations", FlagType::boolean, "", "with --copy-to, keep the annotations"},
    {"debug ", "keep-liveness", FlagType::boolean, "", "with --copy-to, keep the liveness probes"},
    {"debug ", "keep-readiness", FlagType::boolean, "",
     "with --copy-to, keep the readiness probes"},
    {"debug ", "keep-startup", FlagType::boolean, "", "with --copy-to, keep the startup probes"},
    {"debug ", "keep-init-containers", FlagType::boolean, "",
     "with --copy-to, keep the init containers (default true)", '\0', "true"},
    {"proxy ", "port", FlagType::number, "PORT", "port to listen on; 0 picks one (default 8001)",
     'p', "8001"},
    {"proxy ", "api-prefix", FlagType::text, "PATH", "path to serve the API under (default /)",
     '\0', "/"},
    {"proxy ", "accept-hosts", FlagType::text, "REGEX,...",
     "Host headers to accept (default: localhost and its addresses)", '\0',
     R"(^localhost$,^127\.0\.0\.1$,^\[::1\]$)"},
    {"proxy ", "accept-paths", FlagType::text, "REGEX,...", "paths to accept (default: all)", '\0',
     "^.*"},
    {"proxy ", "reject-paths", FlagType::text, "REGEX,...",
     "paths to reject (default: exec and attach)", '\0',
     "^/api/.*/pods/.*/exec,^/api/.*/pods/.*/attach"},
    {"proxy ", "reject-methods", FlagType::text, "REGEX,...",
     "HTTP methods to reject (default: none)"},
    {"proxy ", "disable-filter", FlagType::boolean, "",
     "accept all requests, including those of web pages"},
    {"wait events ", "for", FlagType::text, "WHAT",
     "state to wait for (condition=NAME, delete, ...), or TYPE/NAME whose events to show"},
    {"events ", "types", FlagType::list, "TYPE,...", "event types to show: Normal, Warning"},
    {"top ", "sort-by", FlagType::text, "cpu|memory", "resource to sort by, in descending order"},
    {"top ", "containers", FlagType::boolean, "", "show usage per container"},
    {"describe ", "show-events", FlagType::text, "true|false",
     "include the object's events (default true)", '\0', "true"},
    {"explain ", "recursive", FlagType::boolean, "", "show nested fields"},
    {"drain ", "ignore-daemonsets", FlagType::boolean, "", "skip pods managed by a DaemonSet"},
    {"drain ", "delete-emptydir-data", FlagType::boolean, "",
     "also evict pods with emptyDir volumes, whose data is lost"},
    {"drain ", "pod-selector", FlagType::text, "LABELS",
     "evict only pods that match this label selector"},
    {"drain ", "force", FlagType::boolean, "", "also evict pods that have no controller"},
    {"api-resources ", "namespaced", FlagType::text, "true|false",
     "list only namespaced (true) or cluster-scoped (false) resources"},
    {"api-resources ", "api-group", FlagType::text, "GROUP",
     "list only resources in this API group"},
    {"config ", "current", FlagType::boolean, "", "with set-context, modify the current context"},
    {"config ", "raw", FlagType::boolean, "", "with view, include private keys and tokens"},
    {"config ", "minify", FlagType::boolean, "",
     "with view, show only what the current context uses"},
    {"apply create replace ", "validate", FlagType::text, "strict|warn|ignore",
     "what to do about unknown fields (default strict)", '\0', "strict"},
    {"create replace run expose ", "save-config", FlagType::boolean, "",
     "record the object for a later apply"},
    {"run ", "overrides", FlagType::text, "JSON", "merge patch for the generated pod"},
    {"run ", "annotations", FlagType::list, "KEY=VALUE", "annotation for the pod"},
    {"logs ", "since-time", FlagType::text, "TIME", "print only lines after this RFC 3339 time"},
    {"logs ", "limit-bytes", FlagType::number, "N", "print at most N bytes"},
    {"rollout ", "revision", FlagType::number, "N",
     "with history, show this revision's pod template"},
    {"api-resources ", "verbs", FlagType::text, "VERB,...",
     "list only resources with all these verbs"},
    {"auth ", "as", FlagType::text, "USER", "user to impersonate"},
    {"auth ", "as-group", FlagType::list, "GROUP", "group to impersonate"},
    {"version ", "client", FlagType::boolean, "", "do not contact the server"},
};

// "label " is part of "label annotate ", but not of "unlabel ".
bool lists_verb(const char* verbs, const std::string& verb) {
  const std::string all = std::string(" ") + verbs;
  return all.find(" " + verb + " ") != std::string::npos;
}

void add_verb_flags(cmdutil::Flags& f, Request& r) {
  for (const VerbFlag& flag : kVerbFlags) {
    if (!lists_verb(flag.verbs, r.verb)) continue;
    const auto add = [&](auto* target) {
      cmdutil::Flags::Flag& added =
          f.add(flag.name, target, flag.value_name, flag.help, flag.short_name);
      added.keep_commas();
      if (flag.name == std::string_view("validate")) added.imply("strict");
    };
    if (flag.type == FlagType::text) add(r.options.add_text(flag.name, flag.default_value));
    if (flag.type == FlagType::list) add(r.options.add_list(flag.name));
    if (flag.type == FlagType::boolean)
      add(r.options.add_switch(flag.name, *flag.default_value != '\0'));
    if (flag.type == FlagType::number)
      add(r.options.add_number(flag.name, std::atoll(flag.default_value)));
  }
}

}  // namespace

std::span<const VerbEntry> verbs() { return kVerbs; }

void add_flags(cmdutil::Flags& f, Request& r) {
  const auto is_verb = [&](const char* verbs) { return lists_verb(verbs, r.verb); };
  f.add("kubeconfig", &r.kubeconfig, "FILE",
        "kubeconfig file (default: $KUBECONFIG, then skiff's own, then ~/.kube/config)");
  f.add("context", &r.context, "NAME", "kubeconfig context to use");
  f.add("namespace", &r.ns, "NS", "namespace to use (default: from the kubeconfig context)", 'n');
  f.add("output", &r.output, "FORMAT",
        "output format: json, yaml, name, wide, jsonpath=..., "
        "custom-columns=...",
        'o');
  add_verb_flags(f, r);
  if (!is_verb("run expose ")) f.add("selector", &r.selector, "LABELS", "label selector", 'l');
  if (is_verb("expose ")) f.add("selector", &r.selector, "LABELS", "pod selector of the Service");
  f.add("all-namespaces", &r.all_namespaces, "", "act on all namespaces", 'A');
  f.add("field-selector", &r.field_selector, "FIELDS", "field selector");
  if (is_verb("logs ")) {
    f.add("follow", &r.follow, "", "stream new log lines", 'f');
    f.add("previous", &r.previous, "", "print the logs of the previous container instance", 'p');
    f.add("timestamps", &r.timestamps, "", "prefix each line with its timestamp");
    f.add("tail", &r.tail, "N", "print only the last N lines");
    f.add("since", &r.since, "DURATION", "print only lines newer than this duration, such as 5m");
  } else if (!is_verb(
                 "exec attach cp top explain port-forward events auth config version proxy ")) {
    f.add("filename", &r.files, "FILE", "manifest file or directory; - for standard input", 'f');
    f.add("recursive", &r.recursive, "", "read the directories given with -f recursively", 'R');
    f.add("kustomize", &r.kustomization, "DIRECTORY", "not supported; use the real kubectl", 'k');
  }
  if (is_verb("logs exec attach cp set debug "))
    f.add("container", &r.container, "NAME", "container name", 'c');
  f.add("dry-run", &r.dry_run, "none|client|server",
        "show the result without persisting it (default none)")
      .imply("client");
  if (!is_verb("drain "))
    f.add("force", &r.force, "", "delete immediately, without graceful termination");
  f.add("grace-period", &r.grace_period, "SECONDS",
        "termination grace period in seconds (default: the object's own)");
  f.add("all", &r.all, "", "select all objects of the resource type");
  f.add("ignore-not-found", &r.ignore_not_found, "", "do not fail if an object does not exist");
  f.add("no-headers", &r.no_headers, "", "omit the header line");
  f.add("show-labels", &r.show_labels, "", "show labels as the last column");
  // `rollout status` watches by default; get and events only with --watch.
  f.add("watch", is_verb("rollout ") ? &r.wait : &r.watch, "", "watch for changes", 'w');
  if (!is_verb("rollout "))
    f.add("wait", &r.wait, "", "wait until deletion completes (default true)");
  if (is_verb("scale create ")) f.add("replicas", &r.replicas, "N", "number of replicas");
  if (is_verb("wait ")) r.timeout = "30s";
  f.add("timeout", &r.timeout, "DURATION", "maximum time to wait, such as 30s");
  if (is_verb("rollout "))
    f.add("to-revision", &r.to_revision, "N",
          "revision for rollout undo (default: the previous one)");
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
    for (const VerbEntry& e : kVerbs) std::printf("%s\n", e.name);
    co_return 0;
  }
  if (arguments[0] == "proxy") co_return 0;
  const bool takes_pod = lists_verb("logs exec attach port-forward cp debug ", arguments[0]);
  if (arguments.size() == 1 && !takes_pod) {
    SKIFF_CO_CHECK(co_await discover_resources(s));
    for (const api::Resource& r : api::resources())
      std::printf("%s\n", std::string(r.plural).c_str());
    for (const api::Resource& r : s->discovered_resources)
      std::printf("%s\n", std::string(r.plural).c_str());
    co_return 0;
  }
  const std::string type_name = takes_pod ? "pods" : arguments[1];
  SKIFF_CO_TRY(const auto names, co_await find_name(s, type_name));
  const client::ListOptions all;
  SKIFF_CO_TRY(const auto list, co_await s->client.list(s->ref_of(*names[0].resource), all));
  for (const auto& object : list.items) std::printf("%s\n", object->name().c_str());
  co_return 0;
}

}  // namespace skiff::kubectl
