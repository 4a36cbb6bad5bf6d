#include "passphrase.hpp"

#include <fmt/format.h>

#include "skiff/api/config_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::backup {
namespace {

constexpr std::size_t kMinPassphrase = 12;
constexpr std::string_view kUtf8Mark = "\xEF\xBB\xBF";

std::string passphrase_line(std::string_view text) {
  return std::string(trim(text.substr(0, text.find('\n')), "\r"));
}

}  // namespace

std::string Passphrase::alternative() const {
  return file_bytes.empty() || file_bytes == text ? std::string(kUtf8Mark) + text : file_bytes;
}

Result<Passphrase> read_passphrase(const std::string& file, bool for_encryption) {
  SKIFF_TRY(const auto bytes, annotate(files::read(file), "failed to read passphrase"));
  const Result<std::string> text = api::decode_text(bytes);  // random bytes are a passphrase too
  Passphrase out{passphrase_line(text ? *text : bytes), passphrase_line(bytes)};
  if (out.text.empty())
    return bad_request("invalid passphrase: the first line of " + file + " is empty");
  if (for_encryption && out.text.size() < kMinPassphrase) {
    return bad_request(
        fmt::format("the passphrase in {} is too short: expected {} characters or more; generate "
                    "one with \"openssl rand -base64 24\"",
                    file, kMinPassphrase));
  }
  return out;
}

}  // namespace skiff::backup
