#include "settings.hpp"

#include <algorithm>
#include <filesystem>

#include "k3s_directory.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/daemon/k3s_flags.hpp"
#include "skiff/program/server/upstream_flags.hpp"

namespace skiff::migrate {
namespace {

bool is_one_of(std::string_view name, std::string_view names) {
  return std::ranges::count(split(names, ' '), name) != 0;
}

// Flags that have the same name and meaning.
constexpr std::string_view kSameScalars =
    "advertise-address bind-address cluster-domain container-runtime-endpoint "
    "image-credential-provider-bin-dir image-credential-provider-config service-node-port-range "
    "default-local-storage-path disable-default-registry-endpoint helm-job-image resolv-conf "
    "write-kubeconfig write-kubeconfig-group write-kubeconfig-mode";
constexpr std::string_view kSameLists =
    "cluster-cidr cluster-dns node-external-ip node-ip node-label node-taint service-cidr tls-san";
// Flags whose effect the imported data or skiff's defaults have.
constexpr std::string_view kWithoutEffect =
    "config data-dir disable-cloud-controller node-name prefer-bundled-bin secrets-encryption "
    "secrets-encryption-provider with-node-id";

bool translate_component_flag(std::string_view argument, Settings& out) {
  std::string_view value =
      argument.substr(std::min(argument.find_first_not_of('-'), std::size_t{2}));
  const std::string name(next_token(value, '='));
  if (!server::check_upstream_flag(name, value)) return false;
  out.values[name] = value;
  return true;
}

bool translate_flag(const std::string& name, const std::string& value, Settings& out) {
  if (name == "kube-apiserver-arg" || name == "kube-proxy-arg") {
    return translate_component_flag(value, out);
  }
  if (is_one_of(name, kSameScalars)) {
    out.values[name] = value;
    return true;
  }
  if (is_one_of(name, kSameLists)) {
    out.append(name, value);
    return true;
  }
  if (name == "disable") {
    if (!is_one_of(value, "coredns local-storage metrics-server servicelb traefik")) return false;
    out.append(name, value == "traefik" ? "ingress" : value);
    return true;
  }
  if (const auto own = daemon::translate_k3s_flag(name, value)) {
    if (own->key != "disable" && !is_one_of(own->key, kSameLists)) out.values.erase(own->key);
    out.append(own->key, own->value);
    return true;
  }
  return is_one_of(name, kWithoutEffect) || (name.starts_with("disable-") && value == "false");
}

void add_flag(K3sFlags& flags, const std::string& name, const std::string& value) {
  if (name != "disable" && name != "node-label") return void(flags.emplace(name, value));
  for (const std::string_view part : split_nonempty(value, ", ")) flags.emplace(name, part);
}

}  // namespace

K3sFlags k3s_flags_of(api::corev1::Node node) {
  K3sFlags out;
  // ["server", "--disable", "traefik", "--cluster-init"]
  if (const auto arguments = api::parse_json(node.annotations()["k3s.io/node-args"])) {
    for (std::size_t i = 0; i < arguments->items().size(); ++i) {
      const auto& argument_text = (*arguments)[i].as_string();
      if (!argument_text.starts_with('-')) continue;
      std::string name(trim(argument_text, "-"));
      if (name == "d") name = "data-dir";
      const api::Value& next = (*arguments)[i + 1];
      const bool has_value =
          next.is_string() && (name.ends_with("-arg") || !next.as_string().starts_with('-'));
      std::string value = has_value ? next.as_string() : "true";
      if (has_value) ++i;
      // k3s splits each "--NAME=VALUE" in two, even if it is the value of --kube-apiserver-arg.
      const api::Value& rest = (*arguments)[i + 1];
      if (value.starts_with("--") && rest.is_string() && !rest.as_string().starts_with('-')) {
        value += "=" + rest.as_string();
      }
      add_flag(out, name, value);
    }
  }
  // k3s sets K3S_DATA_DIR itself, to the directory of its unpacked programs.
  if (const auto variables = api::parse_json(node.annotations()["k3s.io/node-env"])) {
    for (const api::Member& variable : variables->members()) {
      if (!variable.name.starts_with("K3S_") || variable.name == "K3S_DATA_DIR") continue;
      std::string name = lower(variable.name.substr(4));
      std::ranges::replace(name, '_', '-');
      if (name == "kubeconfig-mode" || name == "kubeconfig-group") name.insert(0, "write-");
      if (name == "kubeconfig-output") name = "write-kubeconfig";
      if (!out.contains(name)) add_flag(out, name, variable.value.as_string());
    }
  }
  std::erase_if(out, [&](const auto& flag) {
    std::string_view value = flag.second;
    const std::string_view key = next_token(value, '=');
    return flag.first == "node-label" &&
           (!node.labels().contains(key) || node.labels()[key] != value);
  });
  return out;
}

bool runs_k3s_server(api::corev1::Node node) {
  const auto arguments = api::parse_json(node.annotations()["k3s.io/node-args"]);
  return arguments && (*arguments)[std::size_t{0}].as_string() == "server";
}

std::string data_dir_of(const K3sFlags& flags) {
  const auto [first, end] = flags.equal_range("data-dir");  // the last one counts
  std::string directory = first == end ? "" : std::prev(end)->second;
  if (directory.empty()) directory = kK3sDataDir;
  return std::filesystem::path(directory + "/").lexically_normal();
}

void Settings::append(const std::string& name, std::string_view element) {
  std::string& list = values[name];
  if (std::ranges::count(split(list, ','), element) != 0) return;
  list += (list.empty() ? "" : ",") + std::string(element);
}

std::vector<std::string> Settings::to_flags() const {
  std::vector<std::string> out;
  for (const auto& [name, value] : values) out.push_back("--" + name + "=" + value);
  return out;
}

Settings translate_flags(const K3sFlags& flags) {
  Settings out;
  for (const auto& [name, value] : flags) {
    // Uninstalling k3s would delete the new volumes.
    const bool in_k3s =
        name == "default-local-storage-path" && value.starts_with(data_dir_of(flags));
    if (!in_k3s && translate_flag(name, value, out)) continue;
    const std::string advice = daemon::advice_for_k3s_flag(name);
    out.not_carried.push_back(
        fmt::format("--{} {}{}{}", name, value, advice.empty() ? "" : ": ", advice));
  }
  // skiff must not write to k3s' directory. Its default is a file in its own.
  const auto audit_log = out.values.find("audit-log-path");
  if (audit_log != out.values.end() && audit_log->second.starts_with(data_dir_of(flags))) {
    out.not_carried.push_back("--kube-apiserver-arg audit-log-path=" + audit_log->second);
    out.values.erase(audit_log);
  }
  return out;
}

}  // namespace skiff::migrate
