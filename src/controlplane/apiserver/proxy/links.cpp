#include "proxy/links.hpp"

#include <algorithm>

#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

// Attributes whose value is one URL (HTML standard, "Attributes"; some are of older versions).
constexpr std::string_view kLinks[] = {"action",   "background", "cite",    "classid", "codebase",
                                       "data",     "formaction", "href",    "icon",    "longdesc",
                                       "manifest", "poster",     "profile", "src",     "usemap"};
constexpr std::string_view kSpace = " \t\r\n\f";

bool is_link(std::string_view attribute) {
  return std::find(std::begin(kLinks), std::end(kLinks), lower(attribute)) != std::end(kLinks);
}

bool is_letter(char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }

// Copies a page piece by piece.
class HtmlRewriter {
 public:
  HtmlRewriter(std::string_view html, const ProxyLocation& location)
      : html_(html), rest_(html), location_(location) {
    out_.reserve(html.size() + html.size() / 16);
  }

  std::string rewrite() && {
    while (!rest_.empty()) {
      copy(rest_.find('<'));
      if (rest_.starts_with("<!--")) {
        copy_past("-->");
      } else if (rest_.size() > 1 && is_letter(rest_[1])) {
        tag();
      } else {
        copy(1);
      }
    }
    return growth_.exceeded() ? std::string(html_) : std::move(out_);
  }

 private:
  void copy(std::size_t count) {
    const std::string_view taken = rest_.substr(0, count);
    out_ += taken;
    rest_.remove_prefix(taken.size());
  }
  void copy_past(std::string_view end) {
    const std::size_t at = rest_.find(end);
    copy(at == std::string_view::npos ? at : at + end.size());
  }

  std::size_t find_end_tag(std::string_view name) const {
    std::size_t at = rest_.find("</");
    while (at != std::string_view::npos && !iequals(rest_.substr(at + 2, name.size()), name))
      at = rest_.find("</", at + 2);
    return at;
  }

  void tag() {
    const std::string name = lower(rest_.substr(1, rest_.find_first_of(" \t\r\n\f/>") - 1));
    copy(1 + name.size());
    while (!rest_.empty() && rest_.front() != '>') {
      copy(rest_.find_first_not_of(" \t\r\n\f/"));
      if (!rest_.empty() && rest_.front() != '>') attribute();
    }
    copy(1);
    // Script and style content is not markup.
    if (name == "script" || name == "style") copy(find_end_tag(name));
  }

  void attribute() {
    const std::size_t end = rest_.find_first_of(" \t\r\n\f/>=", 1);
    const bool link = is_link(rest_.substr(0, end));
    copy(end);
    const std::size_t equals = rest_.find_first_not_of(kSpace);
    if (equals == std::string_view::npos || rest_[equals] != '=') return;
    copy(equals + 1);
    copy(std::min(rest_.find_first_not_of(kSpace), rest_.size()));
    if (rest_.empty()) return;
    const char quote = rest_.front();
    const bool quoted = quote == '"' || quote == '\'';
    if (quoted) copy(1);
    const std::size_t size = quoted ? rest_.find(quote) : rest_.find_first_of(" \t\r\n\f>");
    const std::string_view value = rest_.substr(0, size);
    const bool rewrites = link && !growth_.exceeded();
    const std::string text = rewrites ? rewrite_url(value, location_) : std::string(value);
    growth_.spend(text.size() - std::min(text.size(), value.size()));
    out_ += text;
    rest_.remove_prefix(value.size());
    if (quoted) copy(1);
  }

  std::string_view html_, rest_;
  Budget growth_{4U << 20U};  // each link repeats the prefix, which the client chooses
  const ProxyLocation& location_;
  std::string out_;
};

}  // namespace

std::string rewrite_url(std::string_view url, const ProxyLocation& location) {
  std::string_view path = url;
  std::string_view origin;
  const std::size_t scheme = url.find("://");
  const bool absolute = scheme != std::string_view::npos && scheme < url.find('/');
  if (absolute || url.starts_with("//")) {
    const std::size_t host = absolute ? scheme + 3 : 2;
    const std::size_t end = std::min(url.find_first_of("/?#", host), url.size());
    const std::string_view name = url.substr(host, end - host);
    if (name != location.backend && name != location.host) return std::string(url);
    if (name == location.host) origin = url.substr(0, end);
    path = url.substr(end);
  }
  // A link relative to the page needs no change.
  if (!path.starts_with('/')) return std::string(url);
  std::string out(origin);
  if (!path.starts_with(location.prefix)) out += location.prefix;
  return out.append(path);
}

std::string rewrite_html(std::string_view html, const ProxyLocation& location) {
  return HtmlRewriter(html, location).rewrite();
}

}  // namespace skiff::apiserver
