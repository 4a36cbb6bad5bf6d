#include "config_edits.hpp"

#include <algorithm>
#include <filesystem>

#include "skiff/api/editors/clientcmd.hpp"
#include "skiff/api/patch.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/kubeconfig_file.hpp"

namespace skiff::kubectl {
namespace {

namespace fs = std::filesystem;
using api::Value;

// Each has a second form, FIELD-data, with the file's content.
constexpr std::string_view kFileFields[] = {"certificate-authority", "client-certificate",
                                            "client-key"};

// The entries of all three lists have their name in the same field.
std::string entry_name(const Value& entry) { return api::clientcmdv1::NamedContext(entry).name(); }

bool has_entry(const Value& config, const std::string& kind, const std::string& name) {
  return std::ranges::count(config[kind + "s"].items(), name, entry_name) != 0;
}

bool is_entry_field(const std::string& kind, std::string_view field) {
  const char* fields = "cluster user namespace";
  if (kind == "cluster") {
    fields =
        "server tls-server-name insecure-skip-tls-verify certificate-authority "
        "certificate-authority-data proxy-url disable-compression";
  } else if (kind == "user") {
    fields =
        "client-certificate client-certificate-data client-key client-key-data token tokenFile "
        "username password auth-provider exec";
  }
  return field == "extensions" || std::ranges::count(split(fields, ' '), field) != 0;
}

// Relative if `path` is below the kubeconfig's directory, so that both can be moved together.
std::string path_in_kubeconfig(const std::string& path, const std::string& kubeconfig) {
  std::error_code ec;
  const fs::path absolute = fs::absolute(path, ec).lexically_normal();
  const std::string relative =
      absolute.lexically_relative(fs::absolute(kubeconfig, ec).lexically_normal().parent_path());
  return relative.starts_with("../") ? absolute.string() : relative;
}

}  // namespace

Result<std::string> ConfigEditor::file_of(const std::string& kind, const std::string& name) const {
  for (const std::string& path : files_.paths) {
    const Result<Value> config = client::read_kubeconfig_file(path);
    if (!config && config.error().code != Code::not_found) return config.error();
    if (config && has_entry(*config, kind, name)) return path;
  }
  return files_.file_to_change();
}

Result<void> ConfigEditor::patch_entry(const std::string& kind, const std::string& name,
                                       Value patch) const {
  if (name.empty()) return bad_request(fmt::format("you must specify a non-empty {} name", kind));
  SKIFF_TRY(const std::string path, file_of(kind, name));
  for (const std::string_view field : kFileFields) {
    if (patch[field].is_string())
      patch.set(field, path_in_kubeconfig(patch[field].as_string(), path));
  }
  return cmdutil::change_kubeconfig(path, [&](Value& config) {
    api::edit<api::clientcmdv1::Config>(config).set_api_version("v1").set_kind("Config");
    std::vector<Value>& entries = config.member(kind + "s").mutable_items();
    auto entry = std::ranges::find(entries, name, entry_name);
    if (entry == entries.end()) entry = entries.insert(entry, Value::object({{"name", name}}));
    api::merge_patch(entry->member(kind), patch);
    return true;
  });
}

Result<void> ConfigEditor::remove_entry(const std::string& kind, const std::string& name) const {
  if (!has_entry(merged_, kind, name)) return {};
  SKIFF_TRY(const std::string path, file_of(kind, name));
  return cmdutil::change_kubeconfig(path, [&](Value& config) {
    return std::erase_if(config.member(kind + "s").mutable_items(),
                         [&](const Value& entry) { return entry_name(entry) == name; }) > 0;
  });
}

bool ConfigEditor::has_value(const std::string& field) const {
  return !flags_.fields.at(field).value_or("").empty();
}

Result<Value> ConfigEditor::patch_of(std::initializer_list<std::string> fields) const {
  Value patch = Value::object();
  bool embedded = false;
  for (const std::string& field : fields) {
    const std::optional<std::string>& value = flags_.fields.at(field);
    if (!value) continue;
    patch.set(field, value->empty() ? Value() : Value(*value));
    if (value->empty() || std::ranges::count(kFileFields, field) == 0) continue;
    patch.set(field + "-data", nullptr);
    if (!flags_.embed_certs) continue;
    SKIFF_TRY(const std::string content, files::read(*value));
    patch.set(field + "-data", base64_encode(content));
    patch.set(field, nullptr);
    embedded = true;
  }
  if (flags_.embed_certs && !embedded)
    return bad_request("--embed-certs needs a certificate or key file");
  return patch;
}

Result<void> ConfigEditor::set_current_context(const std::string& name) const {
  std::string file = files_.file_to_change();
  // It is cleared where it is set.
  for (const std::string& path : files_.paths) {
    const Result<Value> config = client::read_kubeconfig_file(path);
    if (!name.empty() || !config || api::clientcmdv1::Config(*config).current_context().empty())
      continue;
    file = path;
    break;
  }
  return cmdutil::change_kubeconfig(file, [&](Value& config) {
    api::edit<api::clientcmdv1::Config>(config).set_current_context(name);
    return true;
  });
}

Result<void> ConfigEditor::use_context(const std::string& name) const {
  if (name.empty()) return bad_request("empty context names are not allowed");
  if (!has_entry(merged_, "context", name)) {
    return bad_request(fmt::format("no context exists with the name: \"{}\"", name));
  }
  SKIFF_CHECK(set_current_context(name));
  print_out("Switched to context \"{}\".\n", name);
  return {};
}

Result<void> ConfigEditor::set_context(std::string name) const {
  if (flags_.current != name.empty())
    return bad_request("specify either a context name or --current");
  if (flags_.current) name = api::clientcmdv1::Config(merged_).current_context();
  if (name.empty()) return bad_request("no current context is set");
  SKIFF_TRY(Value patch, patch_of({"cluster", "user", "namespace"}));
  SKIFF_CHECK(patch_entry("context", name, std::move(patch)));
  print_out("Context \"{}\" {}.\n", name,
            has_entry(merged_, "context", name) ? "modified" : "created");
  return {};
}

Result<void> ConfigEditor::set_cluster(const std::string& name) const {
  SKIFF_TRY(Value patch,
            patch_of({"server", "tls-server-name", "proxy-url", "certificate-authority"}));
  const bool has_authority = has_value("certificate-authority");
  if (flags_.fields.at("server") && !has_value("tls-server-name"))
    patch.set("tls-server-name", nullptr);
  if (flags_.insecure == true) {
    if (has_authority)
      return bad_request("--certificate-authority cannot be used with --insecure-skip-tls-verify");
    patch.set("insecure-skip-tls-verify", true);
    patch.set("certificate-authority", nullptr);
    patch.set("certificate-authority-data", nullptr);
  } else if (has_authority || flags_.insecure == false) {
    patch.set("insecure-skip-tls-verify", nullptr);
  }
  SKIFF_CHECK(patch_entry("cluster", name, std::move(patch)));
  print_out("Cluster \"{}\" set.\n", name);
  return {};
}

Result<void> ConfigEditor::set_credentials(const std::string& name) const {
  SKIFF_TRY(Value patch,
            patch_of({"client-certificate", "client-key", "token", "username", "password"}));
  if (has_value("username") || has_value("password")) {
    if (has_value("token"))
      return bad_request("--token cannot be used with --username or --password");
    patch.set("token", nullptr);
  } else if (has_value("token")) {
    for (const char* field : {"username", "password"}) patch.set(field, nullptr);
  }
  SKIFF_CHECK(patch_entry("user", name, std::move(patch)));
  print_out("User \"{}\" set.\n", name);
  return {};
}

Result<void> ConfigEditor::unset_in_list(const std::string& kind, const std::string& path) const {
  // A name may have dots. It ends before the first part that is a field.
  for (std::size_t dot = path.find('.'); dot != path.npos; dot = path.find('.', dot + 1)) {
    const std::string name = path.substr(0, dot);
    const std::string field = path.substr(dot + 1);
    if (!is_entry_field(kind, field.substr(0, field.find('.')))) continue;
    if (!is_entry_field(kind, field)) return bad_request("use the real kubectl to unset " + field);
    if (!has_entry(merged_, kind, name))
      return bad_request(fmt::format("there is no {} \"{}\"", kind, name));
    return patch_entry(kind, name, Value::object({{field, Value()}}));
  }
  return remove_entry(kind, path);
}

Result<void> ConfigEditor::unset(const std::string& property) const {
  const std::string list = property.substr(0, property.find('.'));
  const std::string kind = list.substr(0, list.size() - 1);
  if (property == "current-context") {
    SKIFF_CHECK(set_current_context(""));
  } else if (list != "clusters" && list != "users" && list != "contexts") {
    return bad_request(fmt::format("unknown property \"{}\"", property));
  } else if (list == property) {
    for (const Value& entry : merged_[list].items())
      SKIFF_CHECK(remove_entry(kind, entry_name(entry)));
  } else {
    SKIFF_CHECK(unset_in_list(kind, property.substr(list.size() + 1)));
  }
  print_out("Property \"{}\" unset.\n", property);
  return {};
}

}  // namespace skiff::kubectl
