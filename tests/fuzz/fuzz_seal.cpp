// Fuzzes the envelope and key file of encryption at rest.
#include "fuzz.hpp"
#include "skiff/lib/pki/encryption.hpp"

using namespace skiff;
using namespace skiff::pki;

namespace {

const EncryptionKeys& ring() {
  static const EncryptionKeys keys = [] {
    SeededRandom random(1);
    return EncryptionKeys::generate(random).with_new_key(random);
  }();
  return keys;
}

std::string good_envelope(std::uint64_t seed) {
  SeededRandom random(seed);
  return ring().encrypt(random, "name", "some value");
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  const auto opened = ring().decrypt("name", text);
  SKIFF_ASSERT(!opened || *opened == "some value", "nothing opens that was not sealed");
  SKIFF_ASSERT(opened || !opened.error().message.empty(), "an error says what is wrong");
  SKIFF_ASSERT(!opened || encrypted_with(text), "what opens names its key");
  if (const auto keys = EncryptionKeys::parse(text)) {
    const auto again = EncryptionKeys::parse(keys->to_text());
    SKIFF_ASSERT(again && again->ids() == keys->ids(), "keys survive their text form");
  }
  SeededRandom random(size);
  const std::string encrypted = ring().encrypt(random, text, text);
  const auto back = ring().decrypt(text, encrypted);
  SKIFF_ASSERT(back && *back == text, "what is sealed opens again");
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static const std::string kEnvelopes[] = {good_envelope(2), good_envelope(3)};
  static const std::string_view kSeeds[] = {kEnvelopes[0], kEnvelopes[1],
                                            "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\n",
                                            "# comment\n", std::string_view("\x01", 1)};
  return kSeeds;
}
