#include "s3/error_response.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "s3/xml.hpp"

namespace skiff::s3 {
namespace {

constexpr std::size_t kMaxMessageLength = 200;

std::string sanitize(std::string text) {
  for (char& c : text) {
    if (static_cast<unsigned char>(c) < ' ' || c == '\x7f') c = ' ';
  }
  if (text.size() > kMaxMessageLength) text = text.substr(0, kMaxMessageLength) + "...";
  return text;
}

struct ErrorHint {
  std::string_view code;
  std::string_view text;
};
constexpr ErrorHint kErrorHints[] = {
    {"NoSuchBucket", "create the bucket first"},
    {"NoSuchKey", "list snapshots with skiff snapshot ls"},
    {"InvalidAccessKeyId", "the access key is unknown"},
    {"SignatureDoesNotMatch", "the secret key does not match the access key"},
    {"RequestTimeTooSkewed", "synchronize this machine's clock"},
    {"AccessDenied", "the credentials lack permission for this operation on the bucket"},
    {"ExpiredToken", "the session token has expired"},
};

Code code_of(int status) {
  if (status == 401) return Code::unauthorized;
  if (status == 403) return Code::forbidden;
  if (status == 404) return Code::not_found;
  return status / 100 == 5 || status == 429 ? Code::unavailable : Code::bad_request;
}

}  // namespace

bool is_transient(const Result<http::ClientResponse>& response) {
  if (!response) {
    return response.error().code == Code::unavailable || response.error().code == Code::timeout;
  }
  static constexpr int kRetryableStatuses[] = {408, 429, 500, 502, 503, 504};
  return std::find(std::begin(kRetryableStatuses), std::end(kRetryableStatuses),
                   response->status) != std::end(kRetryableStatuses);
}

Error error_from_response(int status, const std::string& body, const std::string& what) {
  std::string code;
  std::string message;
  std::string region;
  const XmlVisitor each = [&](std::string_view path, const std::string& text) {
    if (path == "Error/Code") code = sanitize(text);
    if (path == "Error/Message") message = sanitize(text);
    if (path == "Error/Region") region = sanitize(text);
  };
  const bool is_parsed = read_xml(body, each).has_value() && !code.empty();
  std::string out = what + ": ";
  if (!is_parsed) {
    out += fmt::format("the server returned {} {}", status, http::reason_of(status));
    if (status / 100 == 3)
      out += ": the bucket is at another endpoint; check --s3-region and --s3-endpoint";
    return {code_of(status), out};
  }
  out += code;
  if (!message.empty()) out += ": " + message;
  if (!region.empty()) return {code_of(status), out + " (--s3-region " + region + ")"};
  for (const ErrorHint& a : kErrorHints) {
    if (a.code == code) out += " (" + std::string(a.text) + ")";
  }
  return {code_of(status), out};
}

}  // namespace skiff::s3
