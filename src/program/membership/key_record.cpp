#include "key_record.hpp"

#include <fmt/format.h>

#include "skiff/api/codec.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/storage/store/data_keys.hpp"

namespace skiff::membership {
namespace {

KeyRecord::Resources parse_resources(const api::Value& list) {
  KeyRecord::Resources out;
  for (const api::Value& resource : list.items()) out.insert(resource.as_string());
  return out;
}

api::Value resources_value(const KeyRecord::Resources& resources) {
  api::Value out = api::Value::array();
  for (const std::string& resource : resources) out.push_back(resource);
  return out;
}

}  // namespace

Result<KeyRecord> KeyRecord::parse(std::string_view json) {
  constexpr const char* kCorrupt = "the record of the data keys is corrupt";
  const auto parsed = api::parse_json(json);
  if (!parsed) return invalid(kCorrupt);
  const api::Value& document = *parsed;
  KeyRecord out;
  out.data_key = document["dataKey"].as_string();
  out.root_key = document["rootKey"].as_string();
  out.next_root_key = document["nextRootKey"].as_string();
  for (const api::Member& m : document["wrapped"].members()) {
    out.wrapped[m.name] = m.value.as_string();
  }
  for (const api::Member& m : document["retired"].members()) {
    out.retired[m.name] = m.value.as_string();
  }
  out.resources = parse_resources(document["resources"]);
  out.rewriting = parse_resources(document["rewriting"]);
  out.rotation_requested = document["rotationRequested"].as_bool();
  for (const api::Member& m : document["servers"].members()) {
    out.servers[m.name] = {parse_resources(m.value["resources"]),
                           m.value["nextRootKey"].as_string()};
  }
  if (!out.needs(out.root_key)) return invalid(kCorrupt);
  return out;
}

Result<KeyRecord> KeyRecord::read(const store::Store& store) {
  SKIFF_TRY(const store::ItemPtr item, store.get(store::kDataKeysKey));
  SKIFF_TRY(KeyRecord out, parse(item->value));
  out.revision = item->modified;
  return out;
}

std::string KeyRecord::to_json() const {
  api::Value out = api::Value::object({{"dataKey", data_key},
                                       {"rootKey", root_key},
                                       {"nextRootKey", next_root_key},
                                       {"resources", resources_value(resources)},
                                       {"rewriting", resources_value(rewriting)},
                                       {"rotationRequested", rotation_requested}});
  for (const auto& [root, keys] : wrapped) out.member("wrapped").set(root, keys);
  for (const auto& [root, time] : retired) out.member("retired").set(root, time);
  for (const auto& [name, server] : servers) {
    api::Value& entry = out.member("servers").member(name);
    entry.set("resources", resources_value(server.resources));
    entry.set("nextRootKey", server.next_root_key);
  }
  return api::to_json(out);
}

Result<pki::EncryptionKeys> KeyRecord::unwrap(const pki::EncryptionKeys& roots,
                                              const std::string& origin) const {
  for (const auto& [root, keys] : wrapped) {
    if (!roots.contains(root)) continue;
    SKIFF_TRY(const std::string encrypted, base64_decode(keys));
    SKIFF_TRY(const std::string text, roots.decrypt(store::kDataKeysKey, encrypted));
    return pki::EncryptionKeys::parse(text);
  }
  return make_error(
      Code::not_found, store::kUnreadableKeys,
      fmt::format("the root key {} is missing in {}; copy it from a server of the cluster or from "
                  "a backup, or set --encryption-keys or --encryption-keys-command",
                  root_key, origin));
}

Result<void> KeyRecord::wrap(Random& random, const pki::EncryptionKeys& data_keys,
                             const pki::EncryptionKeys& roots) {
  data_key = data_keys.ids().front();
  wrapped.clear();
  for (const std::string& id : {root_key, next_root_key}) {
    if (id.empty()) continue;
    SKIFF_TRY(const pki::EncryptionKeys root, roots.select(id));
    wrapped[id] = base64_encode(root.encrypt(random, store::kDataKeysKey, data_keys.to_text()));
  }
  return {};
}

Task<Result<void>> commit_key_record(store::Store* store, std::string json,
                                     store::Revision expect) {
  std::vector<store::Op> ops(1);
  ops[0].key = store::kDataKeysKey;
  ops[0].value = std::move(json);
  ops[0].expect = expect;
  ops[0].author = encryption_author();
  const auto results = co_await store->commit(std::move(ops));
  if (!results.front()) co_return results.front().error();
  co_return Result<void>();
}

store::Author encryption_author() {
  static const auto kAuthor = std::make_shared<const std::string>("system:skiff/encryption");
  return kAuthor;
}

std::string resource_prefix(std::string_view resource) {
  const std::size_t dot = resource.find('.');
  const std::string_view group = dot == std::string_view::npos ? "" : resource.substr(dot + 1);
  return fmt::format("/{}/{}/", group.empty() ? "core" : group, resource.substr(0, dot));
}

}  // namespace skiff::membership
