#include "skiff/program/membership/encryption.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "key_record.hpp"
#include "skiff/api/schema.hpp"
#include "startup_retry.hpp"

namespace skiff::membership {
namespace {

Result<void> check_can_be_encrypted(const std::string& resource) {
  const std::size_t dot = resource.find('.');
  const std::string plural = resource.substr(0, dot);
  const std::string group = dot == std::string::npos ? "" : resource.substr(dot + 1);
  const auto all = api::resources();
  const auto found = std::find_if(all.begin(), all.end(), [&](const api::Resource& r) {
    return r.plural == plural && r.group == group;
  });
  if (found != all.end() && !found->is_volatile) return {};
  return bad_request(fmt::format("--encrypt {}: {}", resource,
                                 found != all.end()
                                     ? "Leases and Events are not encrypted"
                                     : "unknown resource; use plural names with their API group, "
                                       "such as secrets or deployments.apps"));
}

}  // namespace

class Encryption::StoreEncryptor final : public store::DataKeyEncryptor {
 public:
  explicit StoreEncryptor(Encryption encryption) : encryption_(std::move(encryption)) {
    // This server's flag applies at once, before the leader has recorded it.
    for (const std::string& r : encryption_.resources_) prefixes_.insert(resource_prefix(r));
  }

  bool covers(std::string_view key) const override {
    return std::ranges::any_of(prefixes_, [&](const std::string& p) { return key.starts_with(p); });
  }

  std::string encrypt(std::string_view key, std::string_view value) const override {
    return active_.encrypt(*encryption_.random_, key, value);
  }

  Result<std::string> decrypt(std::string_view key, std::string_view encrypted) const override {
    return known_->load()->decrypt(key, encrypted);
  }

  Result<store::EncryptorPtr> with_keys(std::string_view json) const override {
    SKIFF_TRY(const KeyRecord record, KeyRecord::parse(json));
    // A record has all keys of its earlier versions, so those need no root key once it is loaded.
    if (!known_->load()->contains(record.data_key)) {
      SKIFF_TRY(const auto keys,
                record.unwrap(encryption_.decryption_keys(), encryption_.origin()));
      known_->store(std::make_shared<const pki::EncryptionKeys>(known_->load()->with(keys)));
    }
    auto out = std::make_shared<StoreEncryptor>(encryption_);
    out->known_ = known_;
    SKIFF_TRY(out->active_, known_->load()->select(record.data_key));
    for (const std::string& r : record.resources) out->prefixes_.insert(resource_prefix(r));
    return store::EncryptorPtr(std::move(out));
  }

  store::EncryptorPtr without_keys() const override { return encryption_.encryptor(); }

  Result<std::string> create_keys(std::string_view previous) const override {
    return encryption_.create_record(previous, "");
  }

 private:
  Encryption encryption_;
  std::set<std::string> prefixes_;
  pki::EncryptionKeys active_;
  std::shared_ptr<SharedKeys> known_ =
      std::make_shared<SharedKeys>(std::make_shared<const pki::EncryptionKeys>());
};

Result<void> EncryptionOptions::check_source() const {
  if (keys_file.empty() || keys_command.empty()) return {};
  return bad_request("--encryption-keys and --encryption-keys-command are mutually exclusive");
}

Result<void> EncryptionOptions::check_resources() const {
  if (resources.empty()) return bad_request("--encrypt: expected resources, or none");
  if (resources == std::vector<std::string>{"none"}) return {};
  for (const std::string& resource : resources) SKIFF_CHECK(check_can_be_encrypted(resource));
  return {};
}

Result<std::unique_ptr<Encryption>> Encryption::open(Env env, const EncryptionOptions& options) {
  SKIFF_CHECK(options.check_source());
  SKIFF_CHECK(options.check_resources());
  SKIFF_TRY(RootKeyring keyring,
            RootKeyring::open(options.data_dir, options.keys_file, options.keys_command));
  Encryption out(std::move(keyring));
  out.clock_ = env.clock;
  out.random_ = env.random;
  out.node_name_ = options.node_name;
  out.resources_.insert(options.resources.begin(), options.resources.end());
  out.resources_.erase("none");
  return std::make_unique<Encryption>(std::move(out));
}

store::EncryptorPtr Encryption::decryptor(pki::EncryptionKeys root_keys, std::string origin) {
  return Encryption(RootKeyring(std::move(root_keys), std::move(origin))).encryptor();
}

store::EncryptorPtr Encryption::encryptor() const {
  return std::make_shared<StoreEncryptor>(*this);
}

Result<std::string> Encryption::create_record(std::string_view previous,
                                              const std::string& server) const {
  SKIFF_TRY(const pki::EncryptionKeys roots, get_or_generate_root_keys(*random_));
  KeyRecord record;
  if (!previous.empty()) {
    SKIFF_TRY(const KeyRecord old, KeyRecord::parse(previous));
    record.resources = old.resources;
    record.retired = old.retired;
  }
  record.resources.insert(resources_.begin(), resources_.end());
  record.root_key = roots.ids().front();
  record.retired.erase(record.root_key);
  if (!server.empty()) record.servers[server].resources = resources_;
  SKIFF_CHECK(record.wrap(*random_, pki::EncryptionKeys::generate(*random_), roots));
  return record.to_json();
}

Task<Result<void>> Encryption::initialize(store::Store* store) const {
  StartupRetry retry(*clock_, "create the data keys");
  while (!store->get(store::kDataKeysKey)) {
    // The local copy may be behind, and a Raft member may not have found its leader yet.
    if (const Result<store::Revision> current = co_await store->barrier(); !current) {
      SKIFF_CO_CHECK(co_await retry.wait(current.error()));
    } else if (!store->get(store::kDataKeysKey)) {
      SKIFF_CO_TRY(std::string record, create_record("", node_name_));
      const Result<void> created = co_await commit_key_record(store, std::move(record), 0);
      if (created || created.error().code == Code::already_exists) continue;
      // If only etcd's response was lost, the next barrier finds the keys.
      SKIFF_CO_CHECK(co_await retry.wait_for_store(store, created.error()));
    }
  }
  co_return Result<void>();
}

std::string Encryption::generated_keys() const {
  return source() == Source::generated ? root_keys().to_text() : "";
}

std::string Encryption::keys_for_snapshot() const {
  return source() == Source::command ? "" : root_keys().to_text();
}

}  // namespace skiff::membership
