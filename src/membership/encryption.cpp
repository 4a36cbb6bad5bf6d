#include "skiff/membership/encryption.hpp"

#include <algorithm>
#include <filesystem>

#include "skiff/api/schema.hpp"
#include "skiff/base/files.hpp"
#include "skiff/base/text.hpp"
#include "skiff/linux/program.hpp"
#include "skiff/pki/certificate.hpp"

namespace skiff::membership {
namespace {

constexpr Duration kCommandTimeout = 30s;

std::string keys_path(const std::string& directory) { return directory + "/encryption.keys"; }
std::string progress_path(const std::string& directory) { return directory + "/encryption.json"; }

constexpr std::string_view kFileHeader =
    "# Encryption keys for the Secrets in state.db: the first encrypts, all decrypt.\n"
    "# Anyone with this file and the database can read the Secrets. Keep a copy with your "
    "backups.\n";

Result<void> write_keys(const std::string& directory, const pki::EncryptionKeys& keys) {
  return files::write_private(keys_path(directory), std::string(kFileHeader) + keys.to_text());
}

Result<pki::EncryptionKeys> parse_keys(const Result<std::string>& text, const std::string& where) {
  if (!text) return annotate(text.error(), "encryption keys");
  auto keys = pki::EncryptionKeys::parse(*text);
  if (!keys) return annotate(keys.error(), "encryption keys of " + where);
  return keys;
}

}  // namespace

KeyEncryptor::KeyEncryptor(Random& random, std::vector<std::string> prefixes,
                           pki::EncryptionKeys keys)
    : random_(random),
      prefixes_(std::move(prefixes)),
      keys_(std::make_shared<const pki::EncryptionKeys>(std::move(keys))) {}

bool KeyEncryptor::covers(std::string_view key) const {
  return std::any_of(prefixes_.begin(), prefixes_.end(),
                     [&](const std::string& p) { return key.starts_with(p); });
}

std::string KeyEncryptor::encrypt(std::string_view key, std::string_view value) const {
  return keys()->encrypt(random_, key, value);
}

Result<std::string> KeyEncryptor::decrypt(std::string_view key, std::string_view encrypted) const {
  return keys()->decrypt(key, encrypted);
}

void KeyEncryptor::set_keys(pki::EncryptionKeys keys) {
  keys_.store(std::make_shared<const pki::EncryptionKeys>(std::move(keys)));
}

Result<std::vector<std::string>> encryption_prefixes(const std::vector<std::string>& resources) {
  std::vector<std::string> out;
  for (const std::string& resource : resources) {
    if (resource == "none" && resources.size() == 1) break;
    const std::size_t dot = resource.find('.');
    const std::string plural = resource.substr(0, dot);
    const std::string group = dot == std::string::npos ? "" : resource.substr(dot + 1);
    const auto all = api::resources();
    const auto found = std::find_if(all.begin(), all.end(), [&](const api::Resource& r) {
      return r.plural == plural && r.group == group;
    });
    if (found == all.end() || found->is_volatile) {
      return Error{Code::bad_request,
                   "--encrypt " + resource + ": " +
                       (found != all.end() ? "Leases and Events are not encrypted"
                                           : "unknown resource; use plural names with their API "
                                             "group, such as secrets or deployments.apps")};
    }
    out.push_back("/" + (group.empty() ? "core" : group) + "/" + plural + "/");
  }
  return out;
}

Result<std::unique_ptr<Encryption>> Encryption::open(Env env,
                                                     const process::ServerOptions& options) {
  const std::string directory = options.data_dir + "/pki";
  SKIFF_TRY(auto prefixes, encryption_prefixes(options.encrypt));
  SKIFF_TRY(Progress progress, read_progress(progress_path(directory)));
  const bool from_file = !options.encryption_keys.empty();
  const bool from_command = !options.encryption_keys_command.empty();
  const auto make = [&](Source source, pki::EncryptionKeys keys) {
    auto encryptor =
        std::make_shared<KeyEncryptor>(*env.random, std::move(prefixes), std::move(keys));
    return std::unique_ptr<Encryption>(
        new Encryption(env, options, source, std::move(encryptor), std::move(progress)));
  };
  if (from_file) {
    SKIFF_TRY(auto keys, parse_keys(files::read(options.encryption_keys), options.encryption_keys));
    return make(Source::file, std::move(keys));
  }
  if (from_command) {
    const std::string& command = options.encryption_keys_command;
    SKIFF_TRY(auto keys,
              parse_keys(run_key_command(command, kCommandTimeout), "\"" + command + "\""));
    return make(Source::command, std::move(keys));
  }
  const std::string path = keys_path(directory);
  const Result<std::string> stored = files::read(path);
  if (stored || stored.error().code != Code::not_found) {
    SKIFF_TRY(auto keys, parse_keys(stored, path));
    return make(Source::generated, std::move(keys));
  }
  if (!progress.encrypted_with.empty()) {
    return Error{Code::not_found,
                 "the encryption keys are missing: this server's data is encrypted with the key " +
                     progress.encrypted_with + ", which was in " + path +
                     " or set by --encryption-keys; restore the key file"};
  }
  const pki::EncryptionKeys fresh = pki::EncryptionKeys::generate(*env.random);
  SKIFF_CHECK(write_keys(directory, fresh));
  return make(Source::generated, fresh);
}

Result<void> Encryption::adopt(const process::ServerOptions& options,
                               const std::string& keys_text) {
  SKIFF_TRY(const auto keys, pki::EncryptionKeys::parse(keys_text));
  return write_keys(options.data_dir + "/pki", keys);
}

Encryption::Encryption(Env env, const process::ServerOptions& options, Source source,
                       std::shared_ptr<KeyEncryptor> encryptor, Progress progress)
    : env_(env),
      directory_(options.data_dir + "/pki"),
      resources_(join(options.encrypt, ",")),
      origin_(source == Source::file      ? options.encryption_keys
              : source == Source::command ? options.encryption_keys_command
                                          : keys_path(directory_)),
      source_(source),
      encryptor_(std::move(encryptor)),
      progress_(std::move(progress)) {}

Result<Encryption::Progress> Encryption::read_progress(const std::string& path) {
  const Result<std::string> text = files::read(path);
  if (!text && text.error().code == Code::not_found) return Progress();
  if (!text) return text.error();
  const auto document = api::parse_json(*text);
  // The progress file only avoids repeated work, so it is safe to start over.
  if (!document) return Progress();
  Progress p;
  p.encrypted_with = (*document)["encryptedWith"].as_string();
  p.resources = (*document)["kinds"].as_string();
  p.revision = (*document)["revision"].as_int();
  p.rotating_to = (*document)["rotatingTo"].as_string();
  return p;
}

Result<void> Encryption::write_progress() const {
  api::Value document = api::Value::object({{"encryptedWith", progress_.encrypted_with},
                                            {"kinds", progress_.resources},
                                            {"revision", progress_.revision}});
  if (!progress_.rotating_to.empty()) document.set("rotatingTo", progress_.rotating_to);
  return files::write_private(progress_path(directory_), api::to_json(document) + "\n");
}

std::string Encryption::generated_keys() const {
  return source_ == Source::generated ? encryptor_->keys()->to_text() : "";
}

std::string Encryption::keys_for_snapshot() const {
  return source_ == Source::command ? "" : encryptor_->keys()->to_text();
}

Task<Result<void>> Encryption::reload() {
  const Source source = source_;
  const std::string origin = origin_;
  const auto read = [&]() -> Result<pki::EncryptionKeys> {
    if (source == Source::command)
      return parse_keys(run_key_command(origin, kCommandTimeout), origin);
    return parse_keys(files::read(origin), origin);
  };
  SKIFF_CO_TRY(pki::EncryptionKeys fresh, co_await env_.blocking->run(read));
  const std::vector<std::string> old_ids = encryptor_->keys()->ids();
  const std::vector<std::string> new_ids = fresh.ids();
  const auto lacks = [&](const std::string& id) {
    return !id.empty() && std::find(new_ids.begin(), new_ids.end(), id) == new_ids.end();
  };
  // The current encryption key must stay, as must the previous one until all objects are rewritten.
  const std::string needed = lacks(old_ids.front()) ? old_ids.front() : progress_.encrypted_with;
  if (lacks(needed)) {
    co_return Error{Code::conflict,
                    "the key " + needed + " is missing in " + origin +
                        ", and values are still encrypted with it; keep it below the new key until "
                        "skiff encryption status reports it as no longer needed"};
  }
  encryptor_->set_keys(std::move(fresh));
  log::info("membership", "encryption keys reloaded", {{"active_key", new_ids.front()}});
  schedule_rewrite();
  co_return Result<void>();
}

Task<Result<void>> Encryption::add_key(std::string key, bool encrypt) {
  if (source_ != Source::generated) {
    co_return Error{Code::conflict,
                    "the encryption keys come from " + public_origin() +
                        ": put the new key there, above the others, on every server, and run "
                        "skiff encryption reload"};
  }
  SKIFF_CO_TRY(const auto added, pki::EncryptionKeys::parse(key));
  // Other servers may encrypt with the key before this one does, so it must not be retired.
  if (added.ids().front() != encryptor_->keys()->ids().front()) {
    progress_.rotating_to = added.ids().front();
    SKIFF_CO_CHECK(write_progress());
  } else if (encrypt && progress_.rotating_to == added.ids().front()) {
    // A second activation confirms that all servers use the key. Until now, some used older ones.
    progress_.rotating_to.clear();
    if (store_) progress_.revision = store_->revision();
    co_return write_progress();
  }
  const pki::EncryptionKeys keys = encryptor_->keys()->with(added, encrypt);
  const std::string directory = directory_;
  const auto write = [&] { return write_keys(directory, keys); };
  SKIFF_CO_CHECK(co_await env_.blocking->run(write));
  encryptor_->set_keys(keys);
  log::info("membership", encrypt ? "new encryption key activated" : "new encryption key added",
            {{"key", added.ids().front()}});
  schedule_rewrite();
  co_return Result<void>();
}

// A command line may contain credentials, or the keys themselves.
std::string Encryption::public_origin() const {
  return source_ == Source::command ? "--encryption-keys-command" : origin_;
}

api::Value Encryption::status() const {
  const std::vector<std::string> ids = encryptor_->keys()->ids();
  api::Value keys = api::Value::array();
  for (const std::string& id : ids) keys.push_back(id);
  static constexpr std::string_view kSources[] = {"file", "command", "generated"};
  api::Value out = api::Value::object({{"source", kSources[static_cast<int>(source_)]},
                                       {"from", public_origin()},
                                       {"kinds", resources_},
                                       {"encrypting", ids.front()},
                                       {"rewritten", rewritten_},
                                       {"total", total_},
                                       {"done", !needs_rewrite()}});
  out.set("keys", std::move(keys));
  out.set("oldKeysNeeded", ids.size() > 1 && store_needs_other_keys());
  return out;
}

Result<std::string> run_key_command(const std::string& command, Duration limit) {
  const std::string what = "\"" + command + "\"";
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
