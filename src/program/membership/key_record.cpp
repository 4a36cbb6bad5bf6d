#include "key_record.hpp"

#include <fmt/format.h>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/storage/store/data_keys.hpp"

namespace skiff::membership {

static void json_fields(api::JsonFields& f, KeyRecord::Server& server) {
  f("resources", server.resources);
  f("nextRootKey", server.next_root_key);
}

static void json_fields(api::JsonFields& f, KeyRecord& record) {
  f("dataKey", record.data_key);
  f("rootKey", record.root_key);
  f("nextRootKey", record.next_root_key);
  f("resources", record.resources);
  f("rewriting", record.rewriting);
  f("rotationRequested", record.rotation_requested);
  f.omit_empty("wrapped", record.wrapped);
  f.omit_empty("retired", record.retired);
  f.omit_empty("servers", record.servers);
}

Result<KeyRecord> KeyRecord::parse(std::string_view json) {
  constexpr const char* kCorrupt = "the record of the data keys is corrupt";
  auto out = api::parse_record<KeyRecord>(json);
  if (!out) return annotate(invalid(out.error().message), kCorrupt);
  if (!out->needs(out->root_key)) return invalid(kCorrupt);
  return out;
}

Result<KeyRecord> KeyRecord::read(const store::Store& store) {
  SKIFF_TRY(const store::ItemPtr item, store.get(store::kDataKeysKey));
  SKIFF_TRY(KeyRecord out, parse(item->value));
  out.revision = item->modified;
  return out;
}

std::string KeyRecord::to_json() const { return api::record_json(*this); }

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
  SKIFF_CO_CHECK(co_await store->commit_one({.key = std::string(store::kDataKeysKey),
                                             .value = std::move(json),
                                             .expect = expect,
                                             .author = encryption_author()}));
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
