// Tests age encryption: round trips, corruption, and the official test vectors.
#include "skiff/lib/pki/age.hpp"

#include <algorithm>
#include <catch2/catch_test_macros.hpp>
#include <fstream>
#include <sstream>

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "support/source_path.hpp"

namespace skiff::pki::age_test {
namespace {

constexpr int kLowWorkFactor = 4;  // low scrypt work factor, for speed

std::string encrypt(std::string_view text, std::size_t step = 10'000) {
  SeededRandom random(7);
  AgeEncryptor encryptor(random, "correct horse", kLowWorkFactor);
  std::string out;
  for (std::size_t at = 0; at < text.size(); at += step)
    out += encryptor.add(text.substr(at, step));
  return out + encryptor.finish();
}

Result<std::string> decrypt(std::string_view encrypted, std::string passphrase = "correct horse",
                            std::size_t step = 7'777) {
  AgeDecryptor opener(std::move(passphrase));
  std::string out;
  for (std::size_t at = 0; at < encrypted.size(); at += step) {
    SKIFF_TRY(const std::string part, opener.add(encrypted.substr(at, step)));
    out += part;
  }
  SKIFF_TRY(const std::string rest, opener.finish());
  return out + rest;
}

std::string text_of(std::size_t size) {
  std::string out(size, '\0');
  SeededRandom random(size);
  random.fill({reinterpret_cast<std::uint8_t*>(out.data()), out.size()});
  return out;
}

TEST_CASE("age encryption round-trips at any length") {
  constexpr std::size_t kChunkBytes = 64 * 1024;
  for (const std::size_t size : {std::size_t{0}, std::size_t{1}, kChunkBytes - 1, kChunkBytes,
                                 kChunkBytes + 1, 3 * kChunkBytes, 3 * kChunkBytes + 100}) {
    INFO(size);
    const std::string text = text_of(size);
    const std::string encrypted = encrypt(text);
    const auto back = decrypt(encrypted);
    REQUIRE(back.has_value());
    CHECK(*back == text);
    CHECK(*decrypt(encrypted, "correct horse", 1 << 20) == text);
    CHECK(encrypted == encrypt(text, 1 << 20));
  }
}

TEST_CASE("files encrypted by age can be decrypted") {
  // printf 'sealed by age itself\n' | age -p, with the passphrase "correct horse"
  constexpr std::string_view kFile =
      "YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IHNjcnlwdCBUcy9yZjZCTTFPVFJTejdCVkU4TlZ3IDE4Cksr"
      "OXcvUWVsU1JrQlowcXgxSlJRM2cxN1F6c3FUVDgwYzhTTlBna0k3Q00KLS0tIEpMbGNscGl6NzZVaDU1"
      "SFdsa1lNNU9Xd0F5eWhlNk0zOEtFNEJLTVlyRkUKfdTNFmDxt3ztxLveLVvdZ1qGtrSoTCtdloVNTLmM"
      "PzYFm7IXoUXrcCqkbNyR3h7h2i0mq54=";
  const auto opened = decrypt(base64_decode(kFile).value());
  REQUIRE(opened.has_value());
  CHECK(*opened == "sealed by age itself\n");
}

// One line of testdata/age.txt.
struct Vector {
  std::string name, expect, hash, passphrase, file;

  explicit Vector(const std::string& line) {
    std::istringstream words(line);
    words >> name >> expect >> hash >> passphrase;
    for (std::string word; words >> word;) {
      const std::size_t star = word.find('*');
      if (star == std::string::npos) {
        file += base64_decode(word).value();
      } else {
        file.append(std::stoul(word.substr(star + 1)),
                    static_cast<char>(std::stoi(word, nullptr, 16)));
      }
    }
  }
};

// The key of the file, which is the same in all vectors, and zeros.
class VectorRandom final : public Random {
  void fill(std::span<std::uint8_t> out) override {
    constexpr std::string_view kKey = "YELLOW SUBMARINE";
    std::fill(out.begin(), out.end(), std::uint8_t{0});
    std::copy(kKey.begin(), kKey.end(), out.begin());
  }
};

// The payload vectors are encrypted to a public key, which skiff does not support, so replace the
// header with one that wraps the same file key with a passphrase.
void rewrap_with_passphrase(Vector& vector) {
  constexpr std::size_t kNonce = 16;
  vector.passphrase = "passphrase";
  VectorRandom random;
  AgeEncryptor encryptor(random, vector.passphrase, 1);
  const std::string begin = encryptor.add("");
  const std::size_t text = vector.file.find('\n', vector.file.find("\n--- ") + 1) + 1;
  vector.file = begin.substr(0, begin.size() - kNonce) + vector.file.substr(text);
}

TEST_CASE("age's test vectors") {
  std::ifstream in(test::source_path("tests/unit/lib/pki/testdata/age.txt"));
  int count = 0;
  for (std::string line; std::getline(in, line);) {
    if (line.starts_with('#')) continue;
    Vector vector(line);
    if (vector.passphrase == "-") rewrap_with_passphrase(vector);
    const auto opened = decrypt(vector.file, vector.passphrase);
    INFO(vector.name);
    CHECK(opened.has_value() == (vector.expect == "success"));
    if (opened) CHECK(sha256_hex(*opened) == vector.hash);
    ++count;
  }
  CHECK(count == 51);
}

TEST_CASE("a wrong passphrase fails") {
  const auto opened = decrypt(encrypt("text"), "correct house");
  REQUIRE_FALSE(opened.has_value());
  CHECK(opened.error().code == Code::unauthorized);
}

TEST_CASE("truncated files are rejected") {
  const std::string encrypted = encrypt(text_of(130'000));
  const std::size_t header = encrypted.find("\n--- ") + 5 + 43 + 1 + 16;
  for (const std::size_t left :
       {std::size_t{0}, std::size_t{10}, std::size_t{60}, header - 1, header, header + 1,
        header + 65'552, header + 65'553, encrypted.size() - 1}) {
    INFO(left);
    CHECK_FALSE(decrypt(std::string_view(encrypted).substr(0, left)).has_value());
  }
  const auto at_a_border = decrypt(std::string_view(encrypted).substr(0, header + 65'552));
  CHECK(at_a_border.error().message.find("truncated") != std::string::npos);
}

TEST_CASE("modified, reordered or extended files are rejected") {
  const std::string encrypted = encrypt(text_of(200'000));
  const std::size_t header = encrypted.find("\n--- ") + 5 + 43 + 1 + 16;
  for (std::size_t at = 0; at < encrypted.size(); at += at < header ? 1 : 9'973) {
    std::string other = encrypted;
    other[at] = static_cast<char>(other[at] ^ 1);
    INFO(at);
    CHECK_FALSE(decrypt(other).has_value());
  }
  CHECK_FALSE(decrypt(encrypted + "x").has_value());
  std::string swapped = encrypted;
  std::swap_ranges(swapped.begin() + static_cast<std::ptrdiff_t>(header),
                   swapped.begin() + static_cast<std::ptrdiff_t>(header + 65'552),
                   swapped.begin() + static_cast<std::ptrdiff_t>(header + 65'552));
  CHECK_FALSE(decrypt(swapped).has_value());
}

TEST_CASE("excessive or unsupported headers are rejected") {
  const auto problem = [](std::string_view text) { return decrypt(text).error().message; };
  const std::string rest = "\nAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA\n--- " +
                           std::string(43, 'A') + "\n" + std::string(40, 'x');
  const std::string salt = "age-encryption.org/v1\n-> scrypt AAAAAAAAAAAAAAAAAAAAAA ";
  CHECK(problem(salt + "30" + rest).find("memory") != std::string::npos);
  CHECK(problem(salt + "99" + rest).find("memory") != std::string::npos);
  CHECK(problem(salt + "0" + rest).find("corrupt") != std::string::npos);
  CHECK(problem("age-encryption.org/v1\n-> X25519 abc" + rest).find("key") != std::string::npos);
  CHECK(problem("skiffsnp and more").find("not a passphrase-encrypted") != std::string::npos);
  CHECK(problem("age-encryption.org/v1\n" + std::string(5000, 'a')).find("corrupt") !=
        std::string::npos);
}

}  // namespace
}  // namespace skiff::pki::age_test
