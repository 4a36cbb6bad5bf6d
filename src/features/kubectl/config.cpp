// kubectl config: shows the kubeconfig and selects the current context.
#include "config.hpp"

#include <cstdio>

#include "output.hpp"
#include "skiff/base/files.hpp"
#include "skiff/cli/kubeconfig_file.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

int fail(const std::string& message) {
  std::fprintf(stderr, "error: %s\n", message.c_str());
  return 1;
}

const Value* find_named(const Value& list, const std::string& name) {
  for (const Value& v : list.items()) {
    if (v["name"].as_string() == name) return &v;
  }
  return nullptr;
}

// Keeps one context, by default the current one, with its cluster and user.
bool minify(Value& config, std::string name) {
  if (name.empty()) name = config["current-context"].as_string();
  const Value* found = find_named(config["contexts"], name);
  if (found == nullptr) return false;
  const Value context = (*found)["context"];
  const auto keep = [&](const char* list, const std::string& wanted) {
    const Value* entry = find_named(config[list], wanted);
    config.set(list, entry != nullptr ? Value::array({*entry}) : Value());
  };
  keep("contexts", name);
  keep("clusters", context["cluster"].as_string());
  keep("users", context["user"].as_string());
  config.set("current-context", name);
  return true;
}

int print_contexts(const Value& config, const Request& r) {
  const std::string& current = config["current-context"].as_string();
  const std::vector<std::string> names(r.arguments.begin() + 1, r.arguments.end());
  for (const std::string& name : names) {
    if (find_named(config["contexts"], name) == nullptr)
      return fail("context " + name + " not found");
  }
  std::vector<Row> rows;
  if (r.output != "name" && !r.no_headers) {
    rows.push_back({"CURRENT", "NAME", "CLUSTER", "AUTHINFO", "NAMESPACE"});
  }
  for (const Value& c : config["contexts"].items()) {
    const std::string& name = c["name"].as_string();
    if (!names.empty() && std::ranges::count(names, name) == 0) continue;
    if (r.output == "name") {
      rows.push_back({name});
      continue;
    }
    const Value& fields = c["context"];
    rows.push_back({name == current ? "*" : "", name, fields["cluster"].as_string(),
                    fields["user"].as_string(), fields["namespace"].as_string()});
  }
  std::sort(rows.begin() + (rows.empty() || r.output == "name" || r.no_headers ? 0 : 1), rows.end(),
            [&](const Row& a, const Row& b) {
              return a[a.size() > 1 ? 1 : 0] < b[b.size() > 1 ? 1 : 0];
            });
  std::fputs(format_table(rows).c_str(), stdout);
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
int set_context(const std::string& path, const Value& config, const Request& r,
                bool namespace_given) {
  if (r.options.enabled("current") == (r.arguments.size() == 2))
    return fail("specify either a context name or --current");
  const std::string name =
      r.options.enabled("current") ? config["current-context"].as_string() : r.arguments[1];
  if (find_named(config["contexts"], name) == nullptr) {
    return fail("no context exists with the name: \"" + name + "\"");
  }
  const auto result = cli::change_kubeconfig(path, [&](Value& c) {
    if (!namespace_given) return false;
    for (Value& entry : c.member("contexts").mutable_items()) {
      if (entry["name"].as_string() == name) entry.member("context").set("namespace", r.ns);
    }
    return true;
  });
  if (!result) return fail(result.error().message);
  std::printf("Context \"%s\" modified.\n", name.c_str());
  return 0;
}

}  // namespace

int config_main(const Request& request, bool namespace_given) {
  const std::string path = cli::find_kubeconfig(request.kubeconfig);
  const auto text = files::read(path);
  if (!text && text.error().code == Code::not_found) {
    return fail("stat " + path + ": no such file or directory");
  }
  if (!text) return fail(text.error().message);
  auto config = api::parse_yaml(*text);
  if (!config) return fail(config.error().message);
  const std::string subcommand = request.arguments.empty() ? "" : request.arguments[0];
  if (subcommand == "get-contexts") return print_contexts(*config, request);
  if (subcommand == "current-context") {
    const std::string& current = (*config)["current-context"].as_string();
    if (current.empty()) return fail("current-context is not set");
    std::printf("%s\n", current.c_str());
    return 0;
  }
  if (subcommand == "view") {
    const bool raw = request.options.enabled("raw");
    if (request.options.enabled("minify") && !minify(*config, request.context)) {
      return fail("the context to minify does not exist");
    }
    const auto output =
        render(request.output.empty() ? "yaml" : request.output, raw ? *config : redacted(*config));
    if (!output) return fail(output.error().message);
    std::fputs(output->c_str(), stdout);
    return 0;
  }
  if ((subcommand == "use-context" || subcommand == "use") && request.arguments.size() == 2) {
    const std::string& name = request.arguments[1];
    if (find_named((*config)["contexts"], name) == nullptr) {
      return fail("no context exists with the name: \"" + name + "\"");
    }
    const auto result = cli::change_kubeconfig(path, [&](Value& c) {
      c.set("current-context", name);
      return true;
    });
    if (!result) return fail(result.error().message);
    std::printf("Switched to context \"%s\".\n", name.c_str());
    return 0;
  }
  if (subcommand == "set-context") return set_context(path, *config, request, namespace_given);
  return fail("expected config get-contexts, current-context, use-context, set-context or view");
}

}  // namespace skiff::kubectl
