// kubectl config: shows the kubeconfig and selects the current context.
#include "verbs.hpp"

#include "output.hpp"
#include "skiff/api/editors/clientcmd.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/program/cmdutil/kubeconfig_file.hpp"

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

// set-context NAME|--current --namespace=NS
Result<int> set_context(const client::Kubeconfig& config, const Request& r, bool namespace_given) {
  if (r.options.current == (r.arguments.size() == 2))
    return bad_request("specify either a context name or --current");
  const std::string name =
      r.options.current ? clientcmdv1::Config(config.merged()).current_context() : r.arguments[1];
  const std::string path = config.file_of_context(name);
  if (path.empty()) {
    return bad_request("no context exists with the name: \"" + name + "\"");
  }
  SKIFF_CHECK(cmdutil::change_kubeconfig(path, [&](Value& c) {
    if (!namespace_given) return false;
    for (const auto entry : api::edit<clientcmdv1::Config>(c).contexts().items()) {
      if (entry.view().name() == name) entry.context().set_namespace(r.ns);
    }
    return true;
  }));
  print_out("Context \"{}\" modified.\n", name);
  return 0;
}

}  // namespace

Result<cmdutil::ClusterTarget> select_cluster(const Request& r) {
  return cmdutil::ClusterSelector{r.cluster, r.context, r.kubeconfig, r.data_dir}
      .select_for_kubectl();
}

Result<int> config_main(const Request& request, bool namespace_given) {
  SKIFF_TRY(const cmdutil::ClusterTarget target, select_cluster(request));
  SKIFF_TRY(const client::Kubeconfig loaded, client::Kubeconfig::load(target.kubeconfig));
  Value config = loaded.merged();
  const std::string subcommand = request.arguments.empty() ? "" : request.arguments[0];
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
    SKIFF_TRY(const std::string output, render(format, raw ? config : redacted(config)));
    print_out("{}", output);
    return 0;
  }
  if ((subcommand == "use-context" || subcommand == "use") && request.arguments.size() == 2) {
    const std::string& name = request.arguments[1];
    if (find_named(clientcmdv1::Config(config).contexts(), name) == nullptr) {
      return bad_request("no context exists with the name: \"" + name + "\"");
    }
    SKIFF_CHECK(cmdutil::change_kubeconfig(target.kubeconfig.file_to_change(), [&](Value& c) {
      api::edit<clientcmdv1::Config>(c).set_current_context(name);
      return true;
    }));
    print_out("Switched to context \"{}\".\n", name);
    return 0;
  }
  if (subcommand == "set-context") return set_context(loaded, request, namespace_given);
  return bad_request(
      "expected config get-contexts, current-context, use-context, set-context or view");
}

}  // namespace skiff::kubectl
