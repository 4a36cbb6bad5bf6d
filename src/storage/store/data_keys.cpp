#include "skiff/storage/store/data_keys.hpp"

namespace skiff::store {

Result<void> load_data_keys(const Encryptor* encryptor, const Item& item) {
  if (item.key != kDataKeysKey) return {};
  if (const auto* source = DataKeyEncryptor::from(encryptor)) {
    SKIFF_CHECK(source->with_keys(item.value));
  }
  return {};
}

Result<void> use_data_keys(EncryptorPtr& encryptor, const Item& item) {
  if (item.key != kDataKeysKey) return {};
  if (const auto* source = DataKeyEncryptor::from(encryptor.get())) {
    SKIFF_TRY(encryptor, source->with_keys(item.value));
  }
  return {};
}

}  // namespace skiff::store
