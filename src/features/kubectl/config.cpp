// kubectl config: the command line, and the subcommands that show the kubeconfig.
#include "verbs.hpp"

#include "config_edits.hpp"
#include "global_flags.hpp"
#include "output.hpp"
#include "skiff/api/editors/clientcmd.hpp"
#include "skiff/lib/base/print.hpp"

namespace skiff::kubectl {
namespace {

namespace clientcmdv1 = api::clientcmdv1;
using api::Value;

template <class Named>
const Value* find_named(api::ListView<Named> list, const std::string& name) {
  const Named found = list.find_if([&](Named entry) { return entry.name() == name; });
  return found.is_set() ? &found.json() : nullptr;
}

// Keeps one context, by default the current one, with its cluster and user.
bool minify(Value& config, std::string name) {
  if (name.empty()) name = clientcmdv1::Config(config).current_context();
  const Value* found = find_named(clientcmdv1::Config(config).contexts(), name);
  if (found == nullptr) return false;
  const api::Document<clientcmdv1::Context> context(clientcmdv1::NamedContext(*found).context());
  const auto keep = [&](const char* list, const Value* entry) {
    config.set(list, entry != nullptr ? Value::array({*entry}) : Value());
  };
  keep("contexts", found);
  keep("clusters", find_named(clientcmdv1::Config(config).clusters(), context->cluster()));
  keep("users", find_named(clientcmdv1::Config(config).users(), context->user()));
  api::edit<clientcmdv1::Config>(config).set_current_context(name);
  return true;
}

Result<int> print_contexts(const Value& config, const Request& r) {
  if (!r.output.empty() && r.output != "name")
    return bad_request("get-contexts supports only -o name");
  const auto& current = clientcmdv1::Config(config).current_context();
  const std::vector<std::string> names(r.arguments.begin() + 1, r.arguments.end());
  for (const std::string& name : names) {
    if (find_named(clientcmdv1::Config(config).contexts(), name) == nullptr)
      return bad_request("context " + name + " not found");
  }
  std::vector<Row> rows;
  for (const auto c : clientcmdv1::Config(config).contexts()) {
    const auto& name = c.name();
    if (!names.empty() && std::ranges::count(names, name) == 0) continue;
    const auto fields = c.context();
    rows.push_back(
        {name == current ? "*" : "", name, fields.cluster(), fields.user(), fields.namespace_()});
  }
  std::ranges::sort(rows, {}, [](const Row& row) { return row[1]; });
  if (r.output == "name") {
    for (Row& row : rows) row = {row[1]};
  } else if (!r.no_headers) {
    rows.insert(rows.begin(), {"CURRENT", "NAME", "CLUSTER", "AUTHINFO", "NAMESPACE"});
  }
  print_out("{}", format_table(rows));
  return 0;
}

// Secrets are not shown.
Value redacted(Value config) {
  for (Value& user : config.member("users").mutable_items()) {
    for (const char* key : {"client-key-data", "client-certificate-data", "token", "password"}) {
      Value& fields = user.member("user");
      if (!fields.has(key)) continue;
      fields.set(key, std::string(key).ends_with("data") ? "DATA+OMITTED" : "REDACTED");
    }
  }
  for (Value& cluster : config.member("clusters").mutable_items()) {
    Value& fields = cluster.member("cluster");
    if (fields.has("certificate-authority-data")) {
      fields.set("certificate-authority-data", "DATA+OMITTED");
    }
  }
  return config;
}

// As kubectl shows it: sorted by name, and with the fields that it never omits.
Value normalized(Value config) {
  const std::string current = clientcmdv1::Config(config).current_context();
  const auto editor = api::edit<clientcmdv1::Config>(config);
  editor.set_api_version("v1").set_kind("Config").set_current_context(current);
  for (const auto entry : editor.clusters().items()) {
    if (entry.view().cluster().server().empty()) entry.cluster().set_server("");
  }
  for (const auto entry : editor.contexts().items()) {
    if (entry.view().context().cluster().empty()) entry.context().set_cluster("");
    if (entry.view().context().user().empty()) entry.context().set_user("");
  }
  for (const char* list : {"clusters", "contexts", "users"}) {
    std::ranges::sort(config.member(list).mutable_items(), {}, [](const Value& entry) {
      return std::string(clientcmdv1::NamedContext(entry).name());
    });
    if (config[list].empty()) config.set(list, nullptr);
  }
  return config;
}

constexpr const char* kConfigUsage =
    "usage: skiff kubectl config SUBCOMMAND [FLAGS]\n\n"
    "  view | current-context | get-contexts [NAME...] | use-context NAME\n"
    "  set-context NAME|--current | set-cluster NAME | set-credentials NAME | unset PROPERTY\n\n"
    "For other subcommands, use the real kubectl.\n";

Result<void> parse_config_command(cmdutil::CommandLine& line, Request& r, ConfigFlags& flags) {
  line.add("kubeconfig", &r.kubeconfig, "FILE", "kubeconfig file");
  line.add("context", &r.context, "NAME", "context for --minify");
  line.add("output", &r.output, "FORMAT", "output format", 'o');
  line.add("no-headers", &r.no_headers, "", "omit the header line");
  const auto field = [&](const char* name, auto... more) {
    line.add(name, &flags.fields[name], more...);
  };
  line.add("current", &flags.current, "", "change the current context");
  field("namespace", "NS", "namespace of the context", 'n');
  field("cluster", "NAME", "cluster of the context");
  field("user", "NAME", "user of the context");
  field("server", "URL", "address of the cluster");
  field("tls-server-name", "NAME", "name to verify in the cluster's certificate");
  field("proxy-url", "URL", "proxy for the cluster");
  field("certificate-authority", "FILE", "CA certificate of the cluster");
  line.add("insecure-skip-tls-verify", &flags.insecure, "",
           "do not verify the cluster's certificate");
  field("client-certificate", "FILE", "certificate of the user");
  field("client-key", "FILE", "private key of the user");
  field("token", "TOKEN", "bearer token of the user");
  field("username", "NAME", "name for basic authentication");
  field("password", "TEXT", "password for basic authentication");
  line.add("embed-certs", &flags.embed_certs, "",
           "store the content of the files, not their paths");
  add_compatibility_flags(line);
  const std::vector<cmdutil::CommandLine::Subcommand> subcommands = {
      {"view", {0}, {"output", "template", "raw", "minify"}},
      {"current-context"},
      {"get-contexts", {0, cmdutil::CommandLine::kUnlimited}, {"output", "no-headers"}},
      {"use-context", {1}},
      {"use", {1}},
      {"set-context", {0, 1}, {"current", "cluster", "user"}},
      {"set-cluster",
       {1},
       {"server", "tls-server-name", "proxy-url", "certificate-authority",
        "insecure-skip-tls-verify", "embed-certs"}},
      {"set-credentials",
       {1},
       {"client-certificate", "client-key", "token", "username", "password", "embed-certs"}},
      {"unset", {1}}};
  auto arguments = line.parse_subcommand(kConfigUsage, subcommands);
  line.set_name("error");
  SKIFF_TRY(r.arguments, std::move(arguments));
  SKIFF_TRY(r.output, resolve_format(r.output, r.options.output_template));
  return {};
}

Result<client::KubeconfigFiles> config_files(const Request& r) {
  const bool may_create = r.arguments[0].starts_with("set-");
  if (may_create && !r.kubeconfig.empty()) return client::KubeconfigFiles{{r.kubeconfig}};
  SKIFF_TRY(const cmdutil::ClusterTarget target, select_cluster(r));
  return target.kubeconfig;
}

// Reading skips what has the wrong type, but editing cannot.
Result<void> check_shape(const std::string& path) {
  const Result<Value> read = client::read_kubeconfig_file(path);
  if (!read) return {};  // missing; Kubeconfig::load() reports other errors
  const Value& config = *read;
  for (const std::string kind : {"cluster", "context", "user"}) {
    const Value& list = config[kind + "s"];
    const auto is_entry = [&](const Value& entry) {
      return entry.is_object() && (entry[kind].is_object() || entry[kind].is_null());
    };
    if (list.is_null() || (list.is_array() && std::ranges::all_of(list.items(), is_entry)))
      continue;
    return bad_request(fmt::format("{}: {}s is not a list of named entries", path, kind));
  }
  return {};
}

Result<void> edit_config(const ConfigEditor& editor, const std::vector<std::string>& arguments) {
  const std::string name = arguments.size() > 1 ? arguments[1] : "";
  if (arguments[0] == "set-context") return editor.set_context(name);
  if (arguments[0] == "set-cluster") return editor.set_cluster(name);
  if (arguments[0] == "set-credentials") return editor.set_credentials(name);
  if (arguments[0] == "unset") return editor.unset(name);
  return editor.use_context(name);
}

}  // namespace

Result<cmdutil::ClusterTarget> select_cluster(const Request& r) {
  return cmdutil::ClusterSelector{r.cluster, r.context, r.kubeconfig, r.data_dir}
      .select_for_kubectl();
}

Result<int> config_main(cmdutil::CommandLine& line, Request request) {
  if (!request.after_dashes.empty()) line.args().emplace_back("--");
  std::ranges::copy(request.after_dashes, std::back_inserter(line.args()));
  ConfigFlags flags;
  SKIFF_CHECK(parse_config_command(line, request, flags));
  SKIFF_TRY(const client::KubeconfigFiles files, config_files(request));
  SKIFF_TRY(const client::Kubeconfig loaded, client::Kubeconfig::load(files));
  for (const std::string& path : files.paths) SKIFF_CHECK(check_shape(path));
  Value config = loaded.merged();
  const std::string& subcommand = request.arguments[0];
  if (subcommand == "get-contexts") return print_contexts(config, request);
  if (subcommand == "current-context") {
    const auto& current = clientcmdv1::Config(config).current_context();
    if (current.empty()) return bad_request("current-context is not set");
    print_out("{}\n", current);
    return 0;
  }
  if (subcommand == "view") {
    const bool raw = request.options.raw_config;
    if (request.options.minify && !minify(config, request.context)) {
      return bad_request("the context to minify does not exist");
    }
    const std::string format = request.output.empty() ? "yaml" : request.output;
    SKIFF_TRY(const std::string output,
              render(format, normalized(raw ? config : redacted(config))));
    print_out("{}", output);
    return 0;
  }
  SKIFF_CHECK(edit_config({files, std::move(config), std::move(flags)}, request.arguments));
  return 0;
}

}  // namespace skiff::kubectl
