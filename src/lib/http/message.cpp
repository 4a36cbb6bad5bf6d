// HTTP methods, headers, queries and URLs.
#include "skiff/lib/http/message.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/query_flag.hpp"

#include <algorithm>
#include <boost/beast/http/status.hpp>
#include "skiff/lib/base/ip_address.hpp"
#include "url_text.hpp"

namespace skiff::http {

std::string_view name_of(Method method) noexcept {
  constexpr std::string_view kNames[] = {"GET",    "HEAD",    "POST",    "PUT",  "PATCH",
                                         "DELETE", "OPTIONS", "CONNECT", "OTHER"};
  static_assert(std::size(kNames) == static_cast<std::size_t>(Method::other) + 1);
  return kNames[static_cast<std::size_t>(method)];
}

Method parse_method(std::string_view text) noexcept {
  for (const Method m : {Method::get, Method::post, Method::put, Method::patch, Method::delete_,
                         Method::head, Method::options, Method::connect}) {
    if (text == name_of(m)) return m;
  }
  return Method::other;
}

std::string_view reason_of(int status) noexcept {
  // Go's phrases, which clients of Kubernetes see, differ from Beast's for these two.
  if (status == 413) return "Request Entity Too Large";
  if (status == 414) return "Request URI Too Long";
  const auto known = boost::beast::http::int_to_status(static_cast<unsigned>(status));
  if (known == boost::beast::http::status::unknown) return "";
  const auto phrase = boost::beast::http::obsolete_reason(known);
  return {phrase.data(), phrase.size()};
}

const std::string* Headers::find(std::string_view name) const noexcept {
  for (const Field& f : fields_) {
    if (iequals(f.name, name)) return &f.value;
  }
  return nullptr;
}

std::string_view Headers::get(std::string_view name) const noexcept {
  const std::string* value = find(name);
  return value != nullptr ? std::string_view(*value) : std::string_view{};
}

std::vector<std::string_view> Headers::all(std::string_view name) const {
  std::vector<std::string_view> values;
  for (const Field& f : fields_) {
    if (iequals(f.name, name)) values.emplace_back(f.value);
  }
  return values;
}

bool Headers::has_token(std::string_view name, std::string_view token) const noexcept {
  for (const Field& f : fields_) {
    if (!iequals(f.name, name)) continue;
    std::string_view rest = f.value;
    while (!rest.empty()) {
      if (iequals(trim(next_token(rest, ',')), token)) return true;
    }
  }
  return false;
}

void Headers::set(std::string_view name, std::string value) {
  erase(name);
  add(std::string(name), std::move(value));
}

void Headers::erase(std::string_view name) {
  std::erase_if(fields_, [&](const Field& f) { return iequals(f.name, name); });
}

std::size_t total_size(const Buffers& buffers) noexcept {
  std::size_t size = 0;
  for (const Buffer& b : buffers) size += b.size();
  return size;
}

std::string join(const Buffers& buffers) {
  std::string out;
  out.reserve(total_size(buffers));
  for (const Buffer& b : buffers) out += b.bytes();
  return out;
}

namespace {

bool unreserved(char c) noexcept {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' ||
         c == '.' || c == '_' || c == '~';
}

}  // namespace

Result<std::string> percent_decode(std::string_view text, bool plus_is_space) {
  std::string out;
  out.reserve(text.size());
  for (std::size_t i = 0; i < text.size(); ++i) {
    const char c = text[i];
    if (c == '+' && plus_is_space) {
      out += ' ';
    } else if (c != '%') {
      out += c;
    } else {
      const int high = i + 2 < text.size() ? hex_digit(text[i + 1]) : -1;
      const int low = i + 2 < text.size() ? hex_digit(text[i + 2]) : -1;
      if (high < 0 || low < 0) {
        return bad_request("invalid URL escape \"" + std::string(text.substr(i, 3)) + "\"");
      }
      out += static_cast<char>(high * 16 + low);
      i += 2;
    }
  }
  return out;
}

std::string percent_encode(std::string_view text, std::string_view also_keep) {
  std::string out;
  out.reserve(text.size());
  for (const char c : text) {
    if (unreserved(c) || also_keep.find(c) != std::string_view::npos) {
      out += c;
    } else {
      constexpr std::string_view kDigits = "0123456789ABCDEF";
      const auto byte = static_cast<unsigned char>(c);
      out += {'%', kDigits[byte / 16], kDigits[byte % 16]};
    }
  }
  return out;
}

Result<Query> Query::parse(std::string_view text) {
  Query query;
  while (!text.empty()) {
    std::string_view value = next_token(text, '&');
    if (value.empty()) continue;
    if (value.find(';') != value.npos) return bad_request("invalid semicolon separator in query");
    const std::string_view key = next_token(value, '=');
    SKIFF_TRY(std::string decoded_key, percent_decode(key, true));
    SKIFF_TRY(std::string decoded_value, percent_decode(value, true));
    query.add(std::move(decoded_key), std::move(decoded_value));
  }
  return query;
}

const std::string* Query::find(std::string_view key) const noexcept {
  for (const auto& [k, v] : pairs_) {
    if (k == key) return &v;
  }
  return nullptr;
}

std::string_view Query::get(std::string_view key) const noexcept {
  const std::string* value = find(key);
  return value != nullptr ? std::string_view(*value) : std::string_view{};
}

std::vector<std::string_view> Query::all(std::string_view key) const {
  std::vector<std::string_view> values;
  for (const auto& [k, v] : pairs_) {
    if (k == key) values.emplace_back(v);
  }
  return values;
}

bool is_on(const Query& query, std::string_view name) noexcept {
  const std::string* value = query.find(name);
  return value != nullptr && *value != "0" && !iequals(*value, "false");
}

std::string Query::to_string() const {
  std::string out;
  for (const auto& [k, v] : pairs_) {
    if (!out.empty()) out += '&';
    out += percent_encode(k);
    out += '=';
    out += percent_encode(v);
  }
  return out;
}

Result<Url> Url::parse(std::string_view text) {
  const auto refuse = [&](std::string_view reason) {
    return bad_request("\"" + std::string(text) + "\" is not a valid URL: " + std::string(reason));
  };
  Url url;
  std::string_view rest = text;
  const std::size_t scheme_end = rest.find("://");
  if (scheme_end == std::string_view::npos) {
    return refuse("it must start with http:// or https://");
  }
  const std::string_view scheme = rest.substr(0, scheme_end);
  if (!iequals(scheme, "http") && !iequals(scheme, "https")) {
    return refuse("only http and https are supported");
  }
  url.tls = iequals(scheme, "https");
  rest.remove_prefix(scheme_end + 3);
  rest = rest.substr(0, rest.find('#'));
  const std::size_t authority_end = std::min(rest.find_first_of("/?"), rest.size());
  std::string_view authority = rest.substr(0, authority_end);
  rest.remove_prefix(authority_end);
  if (authority.find('@') != std::string_view::npos) return refuse("it contains user information");

  std::string_view port;
  if (authority.starts_with('[')) {
    const std::size_t close = authority.find(']');
    if (close == std::string_view::npos) return refuse("the address has no closing bracket");
    url.host = authority.substr(1, close - 1);
    port = authority.substr(close + 1);
    if (!port.empty() && port.front() != ':') return refuse("the port must follow a colon");
  } else {
    const std::size_t colon = std::min(authority.find(':'), authority.size());
    url.host = authority.substr(0, colon);
    port = authority.substr(colon);
  }
  if (url.host.empty()) return refuse("the host is missing");
  if (url.host.find_first_of(" \t\r\n%") != std::string::npos) return refuse("the host is invalid");
  url.port = url.tls ? 443 : 80;
  if (port.size() > 1) {
    url.port = parse_integer<std::uint16_t>(port.substr(1)).value_or(0);
    if (url.port == 0) return refuse("the port must be a number from 1 to 65535");
  }
  for (const char c : rest) {
    if (c <= ' ' || c == '\x7f') return refuse("it contains spaces or control characters");
  }
  url.target = rest.starts_with('/') ? std::string(rest) : "/" + std::string(rest);
  return url;
}

std::string Url::authority() const {
  std::string out = bracket_host(host);
  if (port != (tls ? 443 : 80)) out += fmt::format(":{}", port);
  return out;
}

std::string_view written_authority(std::string_view url) {
  const std::size_t scheme_end = url.find("://");
  if (scheme_end == std::string_view::npos) return {};
  url.remove_prefix(scheme_end + 3);
  url = url.substr(0, url.find_first_of("/?#"));
  if (url.ends_with(':')) url.remove_suffix(1);
  return url;
}

std::string bearer_token(const Request& request) {
  std::string_view header = request.headers.get("Authorization");
  return iequals(next_token(header, ' '), "bearer") ? std::string(next_token(header, ' ')) : "";
}

}  // namespace skiff::http
