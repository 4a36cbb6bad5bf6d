#include "skiff/program/membership/encryption.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "key_record.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/storage/store/format.hpp"

namespace skiff::membership {
namespace {

constexpr Duration kCommandTimeout = 30s;

constexpr std::string_view kFileHeader =
    "# Root keys for encryption at rest, newest first. Older snapshots need the older ones.\n"
    "# Anyone with this file and the database can read the Secrets. Keep a copy with your "
    "backups.\n";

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

// A key that the user has just written may be the only one that opens the store a moment later.
Result<void> sync_key_file(const std::string& path) {
  std::error_code ec;
  const std::string target = std::filesystem::canonical(path, ec);
  if (ec || !std::filesystem::is_regular_file(target, ec)) return {};  // such as a pipe
  const UniqueFd file(::open(target.c_str(), O_RDONLY | O_CLOEXEC));
  if (file && ::fsync(file.get()) == 0) return files::sync_parent_directory(target);
  const int code = errno;
  if (code == EINVAL || code == EROFS) return {};  // read-only media
  return errno_error(code, "failed to sync " + path);
}

class RootKeyEncryptor final : public store::Encryptor {
 public:
  RootKeyEncryptor(Random& random, pki::EncryptionKeys keys)
      : random_(random), keys_(std::move(keys)) {}

  bool covers(std::string_view /*key*/) const override { return true; }
  std::string encrypt(std::string_view key, std::string_view value) const override {
    return keys_.encrypt(random_, key, value);
  }
  Result<std::string> decrypt(std::string_view key, std::string_view encrypted) const override {
    return keys_.decrypt(key, encrypted);
  }

 private:
  Random& random_;
  pki::EncryptionKeys keys_;
};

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
    Result<std::string> value = known_->load()->decrypt(key, encrypted);
    if (value || !encryption_.root_keys().contains(pki::encrypted_with(encrypted).value_or(""))) {
      return value;
    }
    return make_error(Code::method_not_allowed, store::kUnreadableKeys,
                      store::obsolete_format(std::string(key)).message);
  }

  Result<store::EncryptorPtr> with_keys(std::string_view json) const override {
    SKIFF_TRY(const KeyRecord record, KeyRecord::parse(json));
    // A record has all keys of its earlier versions, so those need no root key once it is loaded.
    if (!known_->load()->contains(record.data_key)) {
      SKIFF_TRY(const auto keys, record.unwrap(encryption_.root_keys(), encryption_.origin()));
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

Result<std::unique_ptr<Encryption>> Encryption::open(Env env,
                                                     const daemon::ServerOptions& options) {
  Encryption out;
  out.clock_ = env.clock;
  out.random_ = env.random;
  out.node_name_ = options.node_name;
  if (options.encrypt != std::vector<std::string>{"none"}) {
    out.resources_.insert(options.encrypt.begin(), options.encrypt.end());
  }
  for (const std::string& resource : out.resources_) SKIFF_CHECK(check_can_be_encrypted(resource));
  if (!options.encryption_keys.empty()) {
    out.location_ = options.encryption_keys;
  } else if (!options.encryption_keys_command.empty()) {
    out.source_ = Source::command;
    out.location_ = options.encryption_keys_command;
  } else {
    out.source_ = Source::generated;
    out.location_ = options.data_dir + "/pki/encryption.keys";
  }
  SKIFF_TRY(pki::EncryptionKeys keys, out.read_root_keys());
  out.set_root_keys(std::move(keys));
  return std::make_unique<Encryption>(std::move(out));
}

store::EncryptorPtr Encryption::decryptor(pki::EncryptionKeys root_keys, std::string origin) {
  Encryption encryption;
  encryption.location_ = std::move(origin);
  encryption.set_root_keys(std::move(root_keys));
  return encryption.encryptor();
}

store::EncryptorPtr Encryption::encryptor() const {
  return std::make_shared<StoreEncryptor>(*this);
}

Result<store::EncryptorPtr> Encryption::root_key_encryptor() const {
  SKIFF_TRY(pki::EncryptionKeys keys, get_or_generate_root_keys());
  return store::EncryptorPtr(std::make_shared<RootKeyEncryptor>(*random_, std::move(keys)));
}

Result<std::string> Encryption::create_record(std::string_view previous,
                                              const std::string& server) const {
  SKIFF_TRY(const pki::EncryptionKeys roots, get_or_generate_root_keys());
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
  while (!store->get(store::kDataKeysKey)) {
    // The local copy may be behind, and a Raft member may not have found its leader yet.
    const Result<store::Revision> current = co_await store->barrier();
    if (!current) {
      co_await clock_->sleep_for(100ms);
    } else if (!store->get(store::kDataKeysKey)) {
      SKIFF_CO_TRY(std::string record, create_record("", node_name_));
      const Result<void> created = co_await commit_key_record(store, std::move(record), 0);
      if (!created && created.error().code != Code::already_exists) co_return created;
    }
  }
  co_return Result<void>();
}

std::string Encryption::origin() const {
  return source_ == Source::command ? "--encryption-keys-command" : location_;
}

void Encryption::set_root_keys(pki::EncryptionKeys keys) const {
  root_keys_->store(std::make_shared<const pki::EncryptionKeys>(std::move(keys)));
}

Result<pki::EncryptionKeys> Encryption::read_root_keys() const {
  const Result<std::string> text = source_ == Source::command
                                       ? run_key_command(location_, kCommandTimeout)
                                       : files::read(location_);
  if (!text && text.error().code == Code::not_found && source_ == Source::generated) {
    return pki::EncryptionKeys();
  }
  if (!text) return annotate(text.error(), "encryption keys");
  auto keys = pki::EncryptionKeys::parse(*text);
  if (!keys) return annotate(keys.error(), "encryption keys of " + origin());
  if (source_ == Source::file) SKIFF_CHECK(sync_key_file(location_));
  return keys;
}

Result<void> Encryption::add_root_keys(const pki::EncryptionKeys& keys) const {
  SKIFF_ENSURE(source_ == Source::generated, "the user's key file must not be written");
  SKIFF_TRY(const pki::EncryptionKeys stored, read_root_keys());
  pki::EncryptionKeys all = root_keys().with(stored).with(keys);
  SKIFF_CHECK(files::write_private(location_, std::string(kFileHeader) + all.to_text()));
  set_root_keys(std::move(all));
  return {};
}

Result<pki::EncryptionKeys> Encryption::get_or_generate_root_keys() const {
  if (root_keys().size() == 0) SKIFF_CHECK(add_root_keys(pki::EncryptionKeys::generate(*random_)));
  return root_keys();
}

std::string Encryption::generated_keys() const {
  return source_ == Source::generated ? root_keys().to_text() : "";
}

std::string Encryption::keys_for_snapshot() const {
  return source_ == Source::command ? "" : root_keys().to_text();
}

Result<std::string> run_key_command(const std::string& command, Duration limit) {
  const std::string what = "the key command";  // its text may contain credentials
  auto result = sys::run_program({.argv = {"sh", "-c", command}, .timeout = limit});
  if (!result && result.error().code == Code::timeout) {
    return Error{Code::unavailable, what + " timed out"};
  }
  if (!result && result.error().code == Code::too_large) {
    return Error{Code::unavailable, what + " exceeded the output size limit"};
  }
  if (!result) return result.error();
  if (result->status == 0) return std::move(result->output);
  const std::string output_note =
      result->errors.empty() ? "" : " printed \"" + result->errors + "\" and";
  return Error{Code::unavailable, what + output_note + " failed"};
}

}  // namespace skiff::membership
