#include "nginx/reader.hpp"

#include <algorithm>
#include <boost/asio/ip/address.hpp>

#include "skiff/lib/base/text.hpp"

namespace skiff::ingress::nginx {
namespace {

constexpr std::size_t kMaxTextBytes = 4096;
constexpr std::size_t kMaxListItems = 4096;
constexpr std::size_t kMaxVariables = 16;  // each may expand to the size of a request header
constexpr std::string_view kVariables[] = {
    "host", "http_host", "best_http_host", "scheme",         "request_uri", "escaped_request_uri",
    "uri",  "args",      "is_args",        "request_method", "remote_addr", "server_port"};

std::string key_of(std::string_view name) { return std::string(kPrefix) + std::string(name); }

bool is_control(char c) { return static_cast<unsigned char>(c) < ' ' || c == '\x7f'; }

}  // namespace

bool is_word(std::string_view text, std::string_view punctuation) {
  return std::ranges::all_of(text, [&](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) != 0 || punctuation.find(c) != text.npos;
  });
}

bool is_ip_address(const std::string& text) {
  boost::system::error_code malformed;
  boost::asio::ip::make_address(text, malformed);
  return !malformed && is_word(text, ".:");  // no zone
}

Reader::Reader(networkingv1::Ingress ingress, Annotations& out)
    : annotations_(ingress.annotations()), namespace_(ingress.ns()), out_(out) {}

std::string_view Reader::peek(std::string_view name) const {
  return trim(annotations_[key_of(name)]);
}

std::string_view Reader::read(std::string_view name) {
  if (std::string key = key_of(name); annotations_.contains(key)) {
    out_.implemented.insert(std::move(key));
  }
  return peek(name);
}

void Reader::reject(std::string_view name, std::string reason) {
  out_.invalid.emplace(key_of(name), std::move(reason));
}

std::string Reader::text(std::string_view name, std::string_view fallback) {
  const std::string_view value = read(name);
  if (value.size() > kMaxTextBytes || std::ranges::any_of(value, is_control)) {
    reject(name, fmt::format("must be one line of at most {} bytes", kMaxTextBytes));
    return std::string(fallback);
  }
  return std::string(value.empty() ? fallback : value);
}

std::string Reader::word(std::string_view name, std::string_view punctuation,
                         std::string_view fallback) {
  std::string value = text(name, fallback);
  if (is_word(value, punctuation)) return value;
  reject(name, "may contain only letters, digits and \"" + std::string(punctuation) + "\"");
  return std::string(fallback);
}

std::string Reader::choice(std::string_view name, std::string_view choices,
                           std::string_view fallback) {
  const std::string_view value = read(name);
  const auto allowed = split_nonempty<std::string>(choices, " ");
  for (const std::string& one : allowed) {
    if (iequals(one, value)) return one;
  }
  if (!value.empty()) reject(name, "must be one of " + join(allowed, ", "));
  return std::string(fallback);
}

bool Reader::flag(std::string_view name, bool fallback) {
  const std::string value = lower(read(name));
  if (value == "true" || value == "t" || value == "1") return true;  // as Go's ParseBool
  if (value == "false" || value == "f" || value == "0") return false;
  if (!value.empty()) reject(name, "must be true or false");
  return fallback;
}

std::uint32_t Reader::number(std::string_view name, std::uint32_t fallback, std::uint32_t min,
                             std::uint32_t max) {
  const std::string_view value = read(name);
  if (value.empty()) return fallback;
  const auto parsed = parse_integer<std::uint32_t>(value);
  if (parsed && *parsed >= min && *parsed <= max) return *parsed;
  reject(name, fmt::format("must be an integer from {} to {}", min, max));
  return fallback;
}

std::uint32_t Reader::seconds(std::string_view name) {
  constexpr std::uint64_t kMaxSeconds = 30 * 24 * 3600;  // longer ones stand for "never"
  std::string_view value = read(name);
  if (value.empty()) return 0;
  if (value.ends_with('s')) value.remove_suffix(1);
  const auto parsed = parse_integer<std::uint64_t>(value);
  if (!parsed) reject(name, "must be a number of seconds");
  return static_cast<std::uint32_t>(std::min(parsed.value_or(0), kMaxSeconds));
}

std::uint64_t Reader::bytes(std::string_view name, std::uint64_t fallback) {
  std::string value = lower(read(name));
  if (value.empty()) return fallback;
  const std::size_t unit = std::string_view("bkmg").find(value.back());
  if (unit != std::string_view::npos) value.pop_back();
  const std::size_t shift = unit == std::string_view::npos ? 0 : 10 * unit;
  const auto parsed = parse_integer<std::uint64_t>(value);
  if (parsed && *parsed <= UINT64_MAX >> shift) return *parsed << shift;
  reject(name, "must be a size such as 512k, 8m or 1g");
  return fallback;
}

std::vector<std::string> Reader::list(std::string_view name, std::string_view fallback) {
  const std::string_view value = read(name);
  auto items = split_nonempty<std::string>(value.empty() ? fallback : value, ", \t\r\n");
  if (items.size() <= kMaxListItems && (value.empty() || !items.empty())) return items;
  reject(name, fmt::format("must have 1 to {} items", kMaxListItems));
  return {};
}

Cidrs Reader::cidrs(std::string_view name) {
  Cidrs items = list(name);
  for (std::string& item : items) {
    const std::size_t slash = item.find('/');
    const unsigned bits = item.find(':') == std::string::npos ? 32 : 128;
    const auto length =
        slash == std::string::npos ? bits : parse_integer<unsigned>(item.substr(slash + 1));
    const std::string address = item.substr(0, slash);
    if (!is_ip_address(address) || !length || *length > bits) {
      reject(name, "must be a list of IP addresses and CIDRs");
      return {};
    }
    item = fmt::format("{}/{}", address, *length);
  }
  return items;
}

std::string Reader::pattern(std::string_view name) {
  std::string value = text(name);
  if (value.empty() || is_valid_pattern(value)) return value;
  reject(name, "must be a regular expression in RE2 syntax without Unicode classes");
  return "";
}

std::string Reader::secret(std::string_view name) {
  std::string value = word(name, "-./");
  if (value.empty()) return value;
  if (value.starts_with(namespace_ + "/")) value.erase(0, namespace_.size() + 1);
  if (!value.empty() && is_word(value, "-.")) return value;
  reject(name, "must name a Secret in the Ingress's own namespace");
  return "";
}

Template Reader::url_template(std::string_view name, std::string_view fallback) {
  Template value = text(name, fallback);
  std::size_t count = 0;
  expand(value, [&](std::string_view variable) {
    const bool is_group = variable.size() == 1 && parse_integer(variable);
    if (!is_group && std::ranges::count(kVariables, variable) == 0) {
      reject(name, "the variable $" + std::string(variable) + " is not implemented");
    }
    ++count;
    return std::string();
  });
  if (count > kMaxVariables) reject(name, "has too many variables");
  if (value.find(' ') != std::string::npos) reject(name, "must not contain spaces");
  return value;
}

std::string expand(std::string_view text,
                   const std::function<std::string(std::string_view name)>& value_of) {
  std::string out;
  for (std::size_t dollar = text.find('$'); dollar != text.npos; dollar = text.find('$')) {
    out += text.substr(0, dollar);
    text.remove_prefix(dollar + 1);
    if (text.starts_with('{')) {
      out += value_of(next_token(text, '}').substr(1));
      continue;
    }
    const bool is_group = parse_integer(text.substr(0, 1)).has_value();
    std::size_t length = is_group ? 1 : 0;
    while (!is_group && length < text.size() && is_word(text.substr(length, 1), "_")) ++length;
    out += value_of(text.substr(0, length));
    text.remove_prefix(length);
  }
  return out += text;
}

}  // namespace skiff::ingress::nginx
