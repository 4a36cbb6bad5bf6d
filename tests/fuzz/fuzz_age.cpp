// Fuzzes age decryption: any input yields either an error or exactly the encrypted data.
#include "fuzz.hpp"
#include "skiff/lib/pki/age.hpp"

using namespace skiff;
using namespace skiff::pki;

namespace {

constexpr int kWorkFactor = 1;
constexpr std::string_view kText = "what was sealed";

std::string good_file() {
  SeededRandom random(1);
  AgeEncryptor encryptor(random, "passphrase", kWorkFactor);
  std::string out = encryptor.add(kText);
  return out + encryptor.finish();
}

Result<std::string> open(std::string_view encrypted, std::size_t step) {
  AgeDecryptor opener("passphrase");
  std::string out;
  for (std::size_t at = 0; at < encrypted.size(); at += step) {
    SKIFF_TRY(const std::string part, opener.add(encrypted.substr(at, step)));
    out += part;
  }
  SKIFF_TRY(const std::string rest, opener.finish());
  return out + rest;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  // A valid header can demand seconds of key stretching, which is too slow for fuzzing.
  const std::size_t work = text.find("-> scrypt ");
  if (work != std::string_view::npos && text.substr(work).find(" 1\n") == std::string_view::npos) {
    return 0;
  }
  const auto whole = open(text, size + 1);
  const auto bits = open(text, 5);
  SKIFF_ASSERT(whole.has_value() == bits.has_value(), "how it comes does not matter");
  SKIFF_ASSERT(!whole || (*whole == kText && *bits == kText), "nothing opens that was not sealed");
  SKIFF_ASSERT(whole || !whole.error().message.empty(), "an error says what is wrong");
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static const std::string kFile = good_file();
  static const std::string_view kSeeds[] = {kFile, std::string_view(kFile).substr(0, 60),
                                            kAgeMagic};
  return kSeeds;
}
