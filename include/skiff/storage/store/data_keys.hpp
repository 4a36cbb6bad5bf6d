// The keys that encrypt a store's values are a record in that store. A database, a log and a
// snapshot each encrypt with the newest version of that record that they contain themselves, so
// none depends on a key that it lacks. See docs/internals/store.md.
#pragma once

#include "skiff/storage/store/log.hpp"

namespace skiff::store {

// Sorts before all other keys, so that a state in key order begins with it.
inline constexpr std::string_view kDataKeysKey = "/.skiff/data-keys";

// The data is intact, but cannot be read with this server's root keys or by this build. It must not
// be replaced as damaged.
inline constexpr ErrorReason kUnreadableKeys{"UnreadableKeys"};

using EncryptorPtr = std::shared_ptr<const Encryptor>;

// An Encryptor that takes its keys from that record. Only results of with_keys() can encrypt.
class DataKeyEncryptor : public Encryptor {
 public:
  // Null if `encryptor` is null or has a fixed key.
  static const DataKeyEncryptor* from(const Encryptor* encryptor) {
    return dynamic_cast<const DataKeyEncryptor*>(encryptor);
  }

  // Returns an encryptor that encrypts with the newest key of `record`. This one and all that
  // derive from it share their decryption keys, and can then decrypt with those of `record`. Calls
  // that add keys must not overlap. Fails with kUnreadableKeys.
  virtual Result<EncryptorPtr> with_keys(std::string_view record) const = 0;
  // Returns an encryptor with the same root keys, which shares no data keys with this one.
  virtual EncryptorPtr without_keys() const = 0;
  // Returns the record for a database without history: one new key, and the settings of the record
  // `previous`, which may be empty. Blocks.
  virtual Result<std::string> create_keys(std::string_view previous) const = 0;
};

// Leaves values as they are stored, for readers that need no keys.
struct KeepEncrypted final : Encryptor {
  bool covers(std::string_view) const override { return false; }
  std::string encrypt(std::string_view, std::string_view value) const override {
    return std::string(value);
  }
  Result<std::string> decrypt(std::string_view, std::string_view encrypted) const override {
    return std::string(encrypted);
  }
};

// These do nothing unless `item` is the record of the keys, and `encryptor` a DataKeyEncryptor.

// For readers: lets `encryptor` decrypt with the keys.
Result<void> load_data_keys(const Encryptor* encryptor, const Item& item);
// For writers: also replaces `encryptor` with the one for the values that follow `item`.
Result<void> use_data_keys(EncryptorPtr& encryptor, const Item& item);

}  // namespace skiff::store
