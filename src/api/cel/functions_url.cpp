// Kubernetes' CEL library for URLs, which are those of Go's net/url.
#include "cel/functions.hpp"
#include "formats/request_uri.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

using UrlValue = OpaqueOf<Opaque::Kind::url>;

std::optional<std::string> percent_decoded(std::string_view text, char plus = '+') {
  std::string out;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '%') {
      out += text[i] == '+' ? plus : text[i];
      continue;
    }
    if (i + 2 >= text.size() || hex_digit(text[i + 1]) < 0 || hex_digit(text[i + 2]) < 0)
      return std::nullopt;
    out += static_cast<char>(16 * hex_digit(text[i + 1]) + hex_digit(text[i + 2]));
    i += 2;
  }
  return out;
}

// A path stays as it is, unless it has a character that must be escaped. Then all of it is encoded
// anew, with fewer characters left alone.
std::string escaped_path(std::string_view path) {
  const auto is_plain = [](std::string_view punctuation, unsigned char c) {
    return c < 0x80 &&
           (std::isalnum(c) != 0 || punctuation.find(static_cast<char>(c)) != punctuation.npos);
  };
  if (std::ranges::all_of(path, std::bind_front(is_plain, "-_.~$&+,/:;=@!'()*[]%")))
    return std::string(path);
  std::string out;
  for (const char c : percent_decoded(path).value_or("")) {
    const auto byte = static_cast<unsigned char>(c);
    out += is_plain("-_.~$&+,/:;=@", byte) ? std::string(1, c) : fmt::format("%{:02X}", byte);
  }
  return out;
}

void set_host(Opaque& url, const std::string& host) {
  const std::size_t colon = host.rfind(':');
  const bool has_port =
      colon != host.npos && std::ranges::all_of(std::string_view(host).substr(colon + 1), is_digit);
  const std::string name = has_port ? host.substr(0, colon) : host;
  const bool is_literal = name.starts_with('[') && name.ends_with(']');
  url.parts["host"] = host;
  url.parts["hostname"] = is_literal ? name.substr(1, name.size() - 2) : name;
  url.parts["port"] = has_port ? host.substr(colon + 1) : "";
}

// The text must be a request's URI. It is then read as a reference, which has a fragment, and may
// have a host without a scheme.
std::optional<Opaque> parse_url(const std::string& text) {
  const auto request = RequestUri::parse(text);
  std::string_view fragment = text;
  std::string_view query = next_token(fragment, '#');
  if (!request || !percent_decoded(fragment)) return std::nullopt;
  const std::string scheme = lower(request->scheme);
  if (!scheme.empty()) query.remove_prefix(scheme.size() + 1);
  std::string_view path = next_token(query, '?');
  Opaque out{Opaque::Kind::url, scheme + text.substr(scheme.size()), {}};
  out.parts["scheme"] = scheme;
  out.parts["query"] = query;
  if (!scheme.empty() && !path.starts_with('/')) return out;  // as in mailto:a@b
  if (path.starts_with("//") && !(scheme.empty() && path.starts_with("///"))) {
    const std::string absolute = (scheme.empty() ? "x" : scheme) + ":" + std::string(path);
    const auto reference = RequestUri::parse(absolute);
    if (!reference) return std::nullopt;
    set_host(out, percent_decoded(reference->host).value_or(""));
    path.remove_prefix(std::min(path.find('/', 2), path.size()));
  }
  out.parts["path"] = escaped_path(path);
  return out;
}

Result<Data> url(EvalContext&, const std::string& s) {
  auto parsed = parse_url(s);
  if (!parsed) return evaluation_error("URL parse error during conversion from string: " + s);
  return make_opaque(std::move(*parsed));
}

Result<Data> is_url(EvalContext&, const std::string& s) {
  return Data(RequestUri::parse(s).has_value());
}

template <const char* part>
Result<Data> url_part(EvalContext&, UrlValue t) {
  const auto at = t->parts.find(part);
  return Data(at == t->parts.end() ? std::string() : at->second);
}
constexpr char kScheme[] = "scheme";
constexpr char kHost[] = "host";
constexpr char kHostname[] = "hostname";
constexpr char kPort[] = "port";
constexpr char kUrlPath[] = "path";

// Returns a map of lists, because a name may be repeated. Malformed pairs are left out.
Result<Data> url_query(EvalContext&, UrlValue t) {
  std::map<std::string, std::vector<Data>> found;
  for (std::string_view rest = t->parts.at("query"); !rest.empty();) {
    charge_elements(4);
    std::string_view pair = next_token(rest, '&');
    if (pair.empty() || pair.find(';') != pair.npos) continue;
    const auto name = percent_decoded(next_token(pair, '='), ' ');
    auto value = percent_decoded(pair, ' ');
    if (name && value) found[*name].emplace_back(std::move(*value));
  }
  std::vector<Entry> entries;
  for (auto& [name, values] : found) entries.push_back({Data(name), make_list(std::move(values))});
  return make_map(std::move(entries));
}

constexpr FunctionEntry kUrlTable[] = {
    {"url", typed<url>, "(string) url"},
    {"isURL", typed<is_url>, "(string) bool"},
    {"getScheme", typed<url_part<kScheme>>, "url.() string"},
    {"getHost", typed<url_part<kHost>>, "url.() string"},
    {"getHostname", typed<url_part<kHostname>>, "url.() string"},
    {"getPort", typed<url_part<kPort>>, "url.() string"},
    {"getEscapedPath", typed<url_part<kUrlPath>>, "url.() string"},
    {"getQuery", typed<url_query>, "url.() map(string, list(string))"},
};

}  // namespace

std::span<const FunctionEntry> url_functions() { return kUrlTable; }

}  // namespace skiff::api::cel
