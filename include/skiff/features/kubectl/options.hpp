// The flags that only some of kubectl's verbs have, with kubectl's names and defaults.
#pragma once

#include "skiff/api/patch.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/features/kubectl/flag_values.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::kubectl {

// Whether `verb` is among `verbs`, which are separated by spaces.
bool lists_verb(std::string_view verbs, std::string_view verb);

// Declares flags, and owns their variables, which copies share. Each function takes the verbs that
// have the flag, and then the arguments of Flags::value(). With another verb, the variable keeps
// its default.
class VerbFlags {
 protected:
  using Text = std::string;
  using List = std::vector<std::string>;

  VerbFlags(cmdutil::Flags* flags, std::string verb) : flags_(flags), verb_(std::move(verb)) {}

  template <class T, class... More>
  T& flag(const char* verbs, const char* name, T default_value, More... more) {
    const auto variable = std::make_shared<T>(std::move(default_value));
    variables_.push_back(variable);
    if (lists_verb(verbs, verb_)) flags_->add(name, variable.get(), more...);
    return *variable;
  }
  // These are false or empty by default. items() splits at commas, and repeated() does not.
  bool& toggle(const char* verbs, const char* name, const char* help, char short_name = '\0') {
    return flag(verbs, name, false, "", help, short_name);
  }
  Text& text(const char* verbs, const char* name, auto... more) {
    return flag(verbs, name, Text(), more...);
  }
  api::Value& document(const char* verbs, const char* name, auto... more) {
    return flag(verbs, name, api::Value(), more...);
  }
  template <class T = Text>
  std::vector<T>& items(const char* verbs, const char* name, auto... more) {
    return flag(verbs, name, std::vector<T>(), more...);
  }
  template <class T = Text>
  std::vector<T>& repeated(const char* verbs, const char* name, auto... more) {
    std::vector<T>& variable = items<T>("", name, more...);
    if (lists_verb(verbs, verb_)) flags_->add(name, &variable, more...).keep_commas();
    return variable;
  }

  static Result<api::Value> parse_yaml_flag(std::string_view yaml) { return api::parse_yaml(yaml); }
  static Result<api::Value> parse_json_flag(std::string_view json) { return api::parse_json(json); }

 private:
  cmdutil::Flags* flags_;  // used only during construction
  std::string verb_;
  std::vector<std::shared_ptr<void>> variables_;
};

struct Options : private VerbFlags {
  Options();  // all defaults
  // Adds the flags of `verb_name` to `flags`, which must not be parsed after this is destroyed.
  Options(cmdutil::Flags* flags, std::string verb_name);

  const std::optional<api::JsonPath>& sort_by = flag<std::optional<api::JsonPath>>(
      "get", "sort-by", {}, "PATH", "JSONPath to sort by, such as .metadata.name",
      parse_field_path);
  const List& label_columns =
      items("get", "label-columns", "LABEL,...", "labels to show as additional columns", 'L');
  const bool& show_kind = toggle("get", "show-kind", "prefix each name with its resource type");
  const Text& raw = text("get", "raw", "PATH", "request this API path and print the raw response");
  const std::uint32_t& chunk_size = flag<std::uint32_t>(
      "get", "chunk-size", 500, "N", "objects per request; 0 for all at once (default {})");
  const Text& output_directory =
      text("cluster-info", "output-directory", "DIR", "with dump, write files to this directory");
  const bool& watch_only = toggle("get", "watch-only", "watch for changes without listing first");
  const bool& output_watch_events =
      toggle("get", "output-watch-events", "with --watch, show the type of each event");
  const Text& subresource =
      text("get patch auth", "subresource", "NAME", "subresource to use, such as status or scale");
  const bool& show_managed_fields = toggle(
      "get apply create edit annotate autoscale expose label patch replace rollout run scale set "
      "taint wait",
      "show-managed-fields", "include managedFields in JSON and YAML output");
  const bool& server_side = toggle("apply diff", "server-side", "use server-side apply");
  const bool& force_conflicts = toggle("apply diff", "force-conflicts",
                                       "with --server-side, take ownership of conflicting fields");
  const Text& field_manager = text(
      "apply create label annotate patch replace rollout set edit expose run autoscale diff taint",
      "field-manager", "NAME", "manager name to record in managedFields");
  const bool& now = toggle("delete", "now", "use a grace period of one second");
  const Text& cascade =
      flag<Text>("apply delete replace run", "cascade", "Background",
                 "background|foreground|orphan", "how to delete dependent objects (default {})",
                 cmdutil::Choice<std::string>{{"background", "Background"},
                                              {"foreground", "Foreground"},
                                              {"orphan", "Orphan"},
                                              {"true", "Background"},
                                              {"false", "Orphan"}});
  const bool& overwrite =
      toggle("label annotate taint", "overwrite", "allow existing values to be replaced");
  const bool& list =
      toggle("label annotate set", "list", "print the current values without changing them");
  const List& image = items("create", "image", "IMAGE", "container image");
  const Text& run_image = text("run", "image", "IMAGE", "container image");
  const bool& expose = toggle("run", "expose", "also create a Service for --port");
  const std::optional<bool>& attach_after_run = flag<std::optional<bool>>(
      "run", "attach", {}, "", "wait for the pod and attach to it; implied by -i");
  const Duration& pod_running_timeout =
      flag<Duration>("run", "pod-running-timeout", 1min, "DURATION",
                     "maximum time to wait for the pod (default 1m)", api::parse_go_duration);
  const Text& container_pattern =
      flag<Text>("set", "containers", "*", "PATTERN", "containers to change (default {})", 'c');
  const api::Value& service_selector =
      document("expose", "selector", "LABELS", "pod selector of the Service", parse_key_values);
  const std::int64_t& port =
      flag<std::int64_t>("create run expose", "port", 0, "PORT", "port to expose",
                         cmdutil::Between<std::int64_t>{0, 65535});
  const std::vector<KeyValue>& from_literal = repeated<KeyValue>(
      "create", "from-literal", "KEY=VALUE", "key and value to add to a ConfigMap or Secret");
  const List& from_file =
      items("create", "from-file", "[KEY=]FILE", "file to add to a ConfigMap or Secret");
  const List& from_env_file = items("create", "from-env-file", "FILE",
                                    "file of KEY=VALUE lines to add to a ConfigMap or Secret");
  const Text& type = text("create expose", "type", "TYPE", "type of a Secret or Service");
  const api::PatchType& patch_type =
      flag("patch", "type", api::PatchType::strategic, "strategic|json|merge",
           "type of the patch (default {})",
           cmdutil::Choice<api::PatchType>{{"strategic", api::PatchType::strategic},
                                           {"json", api::PatchType::json},
                                           {"merge", api::PatchType::merge}});
  const Text& cert = text("create", "cert", "FILE", "PEM certificate for a TLS Secret");
  const Text& key = text("create", "key", "FILE", "PEM private key for a TLS Secret");
  const Text& docker_server = flag<Text>("create", "docker-server", "https://index.docker.io/v1/",
                                         "HOST", "registry server for a docker-registry Secret");
  const Text& docker_username =
      text("create", "docker-username", "NAME", "user name for a docker-registry Secret");
  const Text& docker_password =
      text("create", "docker-password", "TEXT", "password for a docker-registry Secret");
  const Text& docker_email =
      text("create", "docker-email", "TEXT", "email address for a docker-registry Secret");
  const Text& from = text("create", "from", "cronjob/NAME", "CronJob to create the Job from");
  const std::vector<RoutingRule>& rule = repeated<RoutingRule>(
      "create", "rule", "HOST/PATH=SERVICE:PORT[,tls=SECRET]", "routing rule of an Ingress");
  const Text& ingress_class = text("create", "class", "NAME", "IngressClass of an Ingress");
  const Text& schedule =
      text("create", "schedule", "CRON", "schedule of a CronJob, in cron format");
  const Text& restart =
      text("create run", "restart", "POLICY", "restart policy: Always, OnFailure or Never",
           cmdutil::OneOf{"Always", "OnFailure", "Never"});
  const std::vector<TcpPort>& tcp =
      items<TcpPort>("create", "tcp", "PORT[:TARGET]", "TCP port and target port of a Service");
  const std::int64_t& node_port =
      flag<std::int64_t>("create", "node-port", 0, "PORT", "node port of a NodePort Service",
                         cmdutil::Between<std::int64_t>{0, 65535});
  const Text& clusterip =
      text("create", "clusterip", "ADDR", "IP address of a ClusterIP Service; None for headless");
  const Text& external_name =
      text("create", "external-name", "NAME", "DNS name of an ExternalName Service");
  const List& verb = items("create", "verb", "VERB,...", "verbs that a Role or ClusterRole allows");
  const List& resource =
      items("create", "resource", "TYPE,...", "resources that a Role or ClusterRole applies to");
  const List& resource_name = repeated("create", "resource-name", "NAME",
                                       "object names that a Role or ClusterRole is limited to");
  const List& non_resource_url = items("create", "non-resource-url", "PATH,...",
                                       "non-resource URLs that a ClusterRole allows");
  const Text& role = text("create", "role", "NAME", "Role that a RoleBinding grants");
  const Text& clusterrole = text("create", "clusterrole", "NAME",
                                 "ClusterRole that a RoleBinding or ClusterRoleBinding grants");
  const List& user = repeated("create", "user", "NAME", "user to bind to the role");
  const List& group = repeated("create", "group", "NAME", "group to bind to the role");
  const std::vector<api::NamespacedName>& serviceaccount = items<api::NamespacedName>(
      "create", "serviceaccount", "NS:NAME", "ServiceAccount to bind to the role", parse_account);
  const api::Value& hard =
      flag<api::Value>("create", "hard", api::Value::object(), "NAME=AMOUNT,...",
                       "hard limits of a ResourceQuota", parse_key_values);
  const api::Value& min_available = document(
      "create", "min-available", "N", "minAvailable of a PodDisruptionBudget", parse_int_or_string);
  const api::Value& max_unavailable =
      document("create", "max-unavailable", "N", "maxUnavailable of a PodDisruptionBudget",
               parse_int_or_string);
  const std::int64_t& value =
      flag<std::int64_t>("create", "value", 0, "N", "priority value of a PriorityClass");
  const bool& global_default =
      toggle("create", "global-default", "make the PriorityClass the default");
  const Text& description = text("create", "description", "TEXT", "description of a PriorityClass");
  const Text& preemption_policy =
      text("create", "preemption-policy", "POLICY", "preemption policy of a PriorityClass");
  const std::optional<Duration>& duration =
      flag<std::optional<Duration>>("create", "duration", {}, "DURATION",
                                    "lifetime of a ServiceAccount token", api::parse_go_duration);
  const bool& command = toggle("run", "command", "use the arguments as the container's command");
  const std::vector<KeyValue>& env = repeated<KeyValue>(
      "run", "env", "NAME=VALUE", "environment variable to set in the container");
  const api::Value& labels =
      flag<api::Value>("run expose", "labels", api::Value::object(), "KEY=VALUE,...",
                       "labels for the new object", parse_key_values, 'l');
  const Text& image_pull_policy = text("run debug", "image-pull-policy", "POLICY",
                                       "image pull policy: Always, IfNotPresent or Never",
                                       cmdutil::OneOf{"Always", "IfNotPresent", "Never"});
  const bool& rm = toggle("run", "rm", "with -i, delete the pod when it exits");
  const bool& interactive =
      toggle("run exec attach debug", "stdin", "pass standard input to the container", 'i');
  const bool& tty = toggle("run exec attach debug", "tty", "allocate a terminal", 't');
  const Text& name = text("expose autoscale", "name", "NAME", "name of the new object");
  const api::Value& target_port =
      document("expose", "target-port", "PORT", "container port that the Service forwards to",
               parse_int_or_string);
  const Text& protocol = text("expose", "protocol", "TCP|UDP|SCTP", "protocol of the Service port");
  const Text& cluster_ip =
      text("expose", "cluster-ip", "ADDR", "cluster IP of the Service; None for headless");
  const Text& session_affinity =
      text("expose", "session-affinity", "None|ClientIP", "session affinity of the Service");
  const std::int64_t& min =
      flag<std::int64_t>("autoscale", "min", -1, "N", "minimum number of replicas");
  const std::int64_t& max =
      flag<std::int64_t>("autoscale", "max", -1, "N", "maximum number of replicas");
  const std::int64_t& cpu_percent =
      flag<std::int64_t>("autoscale", "cpu-percent", -1, "N",
                         "target average CPU utilization, in percent of the request");
  const api::Value& cpu =
      document("autoscale", "cpu", "N%|QUANTITY", "target average CPU utilization or usage",
               std::bind_front(parse_metric_target, "m"));
  const api::Value& memory =
      document("autoscale", "memory", "N%|QUANTITY", "target average memory utilization or usage",
               std::bind_front(parse_metric_target, "Mi"));
  const api::Value& limits =
      flag<api::Value>("set", "limits", api::Value::object(), "cpu=N,...",
                       "resource limits, for set resources", parse_key_values);
  const api::Value& requests =
      flag<api::Value>("set", "requests", api::Value::object(), "cpu=N,...",
                       "resource requests, for set resources", parse_key_values);
  const std::int64_t& current_replicas = flag<std::int64_t>(
      "scale", "current-replicas", -1, "N", "scale only if the current number of replicas is N",
      cmdutil::AtLeast<std::int64_t>{-1});
  const api::Value& patch =
      document("patch", "patch", "DOCUMENT", "patch to apply", parse_yaml_flag, 'p');
  const Text& patch_file = text("patch", "patch-file", "FILE", "file with the patch to apply");
  const bool& all_containers =
      toggle("logs", "all-containers", "print the logs of all containers in the pod");
  const std::uint32_t& max_log_requests = flag<std::uint32_t>(
      "logs", "max-log-requests", 5, "N", "maximum number of logs to follow (default {})");
  const bool& prefix = toggle("logs", "prefix", "prefix each line with the pod and container name");
  const Text& address =
      text("port-forward proxy", "address", "ADDR", "address to listen on (default localhost)");
  const Text& output_template =
      text("get apply create run expose autoscale label annotate patch replace scale set config",
           "template", "TEMPLATE", "template for -o go-template or jsonpath");
  const bool& show_secrets = toggle("diff", "show-secrets", "do not mask the data of Secrets");
  const std::vector<KeyValue>& debug_env =
      items<KeyValue>("debug", "env", "NAME=VALUE,...", "environment variables of the container");
  const Text& debug_image = text("debug", "image", "IMAGE", "image of the debug container");
  const Text& target =
      text("debug", "target", "NAME", "container whose processes the debug container sees");
  const Text& profile =
      flag<Text>("debug", "profile", "general", "NAME",
                 "privileges: general (the default), baseline, restricted, netadmin or sysadmin",
                 cmdutil::OneOf{"general", "baseline", "restricted", "netadmin", "sysadmin"});
  const bool& attach =
      toggle("debug", "attach", "wait for the container and attach to it; implied by -i");
  const bool& arguments_only =
      toggle("debug", "arguments-only", "pass the arguments to the image's entrypoint");
  const bool& quiet =
      toggle("debug exec attach run auth", "quiet", "omit informational messages", 'q');
  const Text& copy_to = text("debug", "copy-to", "NAME", "debug a copy of the pod with this name");
  const std::vector<KeyValue>& set_image =
      items<KeyValue>("debug", "set-image", "CONTAINER=IMAGE,...",
                      "with --copy-to, images to change; * means all containers");
  const bool& share_processes =
      flag<bool>("debug", "share-processes", true, "",
                 "with --copy-to, share the process namespace (default {})");
  const bool& same_node =
      toggle("debug", "same-node", "with --copy-to, run the copy on the same node");
  const bool& replace = toggle("debug", "replace", "with --copy-to, delete the original pod");
  const bool& keep_labels = toggle("debug", "keep-labels", "with --copy-to, keep the labels");
  const bool& keep_annotations =
      toggle("debug", "keep-annotations", "with --copy-to, keep the annotations");
  const bool& keep_liveness =
      toggle("debug", "keep-liveness", "with --copy-to, keep the liveness probes");
  const bool& keep_readiness =
      toggle("debug", "keep-readiness", "with --copy-to, keep the readiness probes");
  const bool& keep_startup =
      toggle("debug", "keep-startup", "with --copy-to, keep the startup probes");
  const bool& keep_init_containers =
      flag<bool>("debug", "keep-init-containers", true, "",
                 "with --copy-to, keep the init containers (default {})");
  const std::uint16_t& proxy_port = flag<std::uint16_t>(
      "proxy", "port", 8001, "PORT", "port to listen on; 0 picks one (default {})", 'p');
  const Text& api_prefix =
      flag<Text>("proxy", "api-prefix", "/", "PATH", "path to serve the API under (default {})",
                 parse_path_prefix);
  const Patterns& accept_hosts = flag(
      "proxy", "accept-hosts", Patterns::parse(R"(^localhost$,^127\.0\.0\.1$,^\[::1\]$)").value(),
      "REGEX,...", "Host headers to accept (default: localhost and its addresses)");
  const Patterns& accept_paths = flag("proxy", "accept-paths", Patterns::parse("^.*").value(),
                                      "REGEX,...", "paths to accept (default: all)");
  const Patterns& reject_paths =
      flag("proxy", "reject-paths",
           Patterns::parse("^/api/.*/pods/.*/exec,^/api/.*/pods/.*/attach").value(), "REGEX,...",
           "paths to reject (default: exec and attach)");
  const Patterns& reject_methods = flag("proxy", "reject-methods", Patterns(), "REGEX,...",
                                        "HTTP methods to reject (default: none)");
  const bool& disable_filter =
      toggle("proxy", "disable-filter", "accept all requests, including those of web pages");
  const std::vector<WaitCondition>& conditions = repeated<WaitCondition>(
      "wait", "for", "WHAT", "state to wait for (condition=NAME, delete, ...)");
  const Text& subject = text("events", "for", "TYPE/NAME", "object whose events to show");
  const List& types = items("events", "types", "TYPE,...", "event types to show: Normal, Warning",
                            cmdutil::Choice<Text>{{"Normal", "Normal"},
                                                  {"Warning", "Warning"},
                                                  {"normal", "Normal"},
                                                  {"warning", "Warning"}});
  const Text& sort_usage_by =
      flag<Text>("top", "sort-by", "", "cpu|memory", "resource to sort by, in descending order",
                 cmdutil::OneOf{"cpu", "memory"});
  const bool& containers = toggle("top", "containers", "show usage per container");
  const std::optional<bool>& show_events = flag<std::optional<bool>>(
      "describe", "show-events", {}, "", "include events (default: only for a single object)");
  const bool& recursive = toggle("explain", "recursive", "show nested fields");
  const bool& ignore_daemonsets =
      toggle("drain", "ignore-daemonsets", "skip pods managed by a DaemonSet");
  const bool& delete_emptydir_data = toggle(
      "drain", "delete-emptydir-data", "also evict pods with emptyDir volumes, whose data is lost");
  const Text& pod_selector =
      text("drain", "pod-selector", "LABELS", "evict only pods that match this label selector");
  const bool& force = toggle("drain", "force", "also evict pods that have no controller");
  const std::optional<bool>& namespaced =
      flag<std::optional<bool>>("api-resources", "namespaced", {}, "",
                                "list only namespaced (true) or cluster-scoped (false) resources");
  const std::optional<Text>& api_group = flag<std::optional<Text>>(
      "api-resources", "api-group", {}, "GROUP", "list only resources in this API group");
  const bool& raw_config = toggle("config", "raw", "with view, include private keys and tokens");
  const bool& minify =
      toggle("config", "minify", "with view, show only what the current context uses");
  const bool& save_config = toggle("autoscale create replace run expose", "save-config",
                                   "record the object for a later apply");
  const api::Value& overrides = flag<api::Value>(
      "run", "overrides", {}, "JSON", "merge patch for the generated pod", parse_json_flag);
  const std::vector<KeyValue>& annotations =
      repeated<KeyValue>("run", "annotations", "KEY=VALUE", "annotation for the pod");
  const Text& since_time =
      flag<Text>("logs", "since-time", "", "TIME", "print only lines after this RFC 3339 time",
                 cmdutil::checked_text(parse_time));
  const std::int64_t& limit_bytes =
      flag<std::int64_t>("logs", "limit-bytes", 0, "N", "print at most N bytes");
  const std::int64_t& revision = flag<std::int64_t>(
      "rollout", "revision", 0, "N", "revision to show with history, or to expect with status",
      cmdutil::AtLeast<std::int64_t>{0});
  const List& verbs =
      items("api-resources", "verbs", "VERB,...", "list only resources with all these verbs");
  const Text& as = text("auth", "as", "USER", "user to impersonate");
  const List& as_group = repeated("auth", "as-group", "GROUP", "group to impersonate");
  const bool& client = toggle("version", "client", "do not contact the server");
};

}  // namespace skiff::kubectl
