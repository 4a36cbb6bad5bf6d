#include "node_kubeconfig.hpp"

#include <algorithm>

namespace skiff::daemon {
namespace {

struct OwnEntry {
  const char* list;
  const char* body;
  const char* name_on_server;
};

constexpr OwnEntry kOwnEntries[] = {{"clusters", "cluster", "skiff"},
                                    {"users", "user", "skiff-admin"}};
constexpr const char* kCredentialFields[] = {"certificate-authority-data",
                                             "client-certificate-data", "client-key-data"};

api::Value entry_named(const api::Value& list, std::string_view name) {
  for (const api::Value& entry : list.items()) {
    if (entry["name"].as_string() == name) return entry;
  }
  return {};
}

// Null if there is none. Agents name theirs "node".
api::Value own_body(const api::Value& config, const OwnEntry& own) {
  api::Value entry = entry_named(config[own.list], own.name_on_server);
  if (entry.is_null()) entry = entry_named(config[own.list], "node");
  return entry[own.body];
}

bool has_same_credentials(const api::Value& one, const api::Value& other) {
  return std::ranges::all_of(kCredentialFields,
                             [&](const char* field) { return one[field] == other[field]; });
}

// Applies the changes from `previous` to `current` to `next`.
api::Value with_edits(api::Value next, const api::Value& previous, const api::Value& current) {
  for (const auto& [field, value] : previous.members()) {
    if (!current.has(field)) next.erase(field);
  }
  for (const auto& [field, value] : current.members()) {
    if (value != previous[field]) next.set(field, value);
  }
  return next;
}

// skiff's commands expect their entries first.
void put_first(api::Value& config, const char* list, api::Value entry) {
  if (!config[list].is_array()) config.set(list, api::Value::array());
  std::vector<api::Value>& entries = config.member(list).mutable_items();
  std::erase_if(entries, [&](const api::Value& other) { return other["name"] == entry["name"]; });
  entries.insert(entries.begin(), std::move(entry));
}

}  // namespace

api::Value parse_node_kubeconfig(std::string_view text) {
  const Result<api::Value> config = api::parse_yaml(text);
  return config && config->is_object() ? *config : api::Value();
}

std::vector<std::string> own_credentials(const api::Value& config) {
  std::vector<std::string> out;
  for (const OwnEntry& own : kOwnEntries) {
    const api::Value body = own_body(config, own);
    for (const char* field : kCredentialFields) {
      if (!body[field].as_string().empty()) out.emplace_back(body[field].as_string());
    }
  }
  return out;
}

bool has_same_own_entries(const api::Value& one, const api::Value& other) {
  return std::ranges::all_of(
      kOwnEntries, [&](const OwnEntry& own) { return own_body(one, own) == own_body(other, own); });
}

MergedKubeconfig merge_kubeconfig(std::string_view current, std::string_view previous,
                                  std::string_view generated) {
  const api::Value now = parse_node_kubeconfig(current), before = parse_node_kubeconfig(previous),
                   next = parse_node_kubeconfig(generated);
  if (now.is_null()) return {std::string(generated), std::string(generated), !current.empty()};
  MergedKubeconfig out;
  api::Value copy = now;
  for (const auto& [field, value] : next.members()) {
    if (copy[field].is_null()) copy.set(field, value);
  }
  api::Value merged = copy;
  for (const OwnEntry& own : kOwnEntries) {
    api::Value entry = next[own.list].items().front();
    put_first(copy, own.list, entry);
    const api::Value body = own_body(now, own), written = own_body(before, own);
    if (body.is_object() && written.is_object()) {
      if (has_same_credentials(body, written) || has_same_credentials(body, entry[own.body])) {
        entry.set(own.body, with_edits(entry[own.body], written, body));
      } else {
        out.drops_edit = true;
      }
    }
    put_first(merged, own.list, std::move(entry));
  }
  const auto text_of = [&](const api::Value& config) {
    if (config == now) return std::string(current);  // with its comments
    return config == next ? std::string(generated) : api::to_yaml(config);
  };
  out.text = text_of(merged);
  out.copy = text_of(copy);
  return out;
}

}  // namespace skiff::daemon
