// Reads annotation values by type, and records which keys were read and which are invalid.
#pragma once

#include "nginx/annotations.hpp"

namespace skiff::ingress::nginx {

// Names are given without kPrefix. An absent, empty or invalid value reads as the fallback, or as
// empty.
class Reader {
 public:
  // Both must outlive the reader.
  Reader(networkingv1::Ingress ingress, Annotations& out);

  bool has(std::string_view name) const { return !peek(name).empty(); }
  // The trimmed value, without marking it as implemented.
  std::string_view peek(std::string_view name) const;
  void reject(std::string_view name, std::string reason);

  // Valid in a header field.
  std::string text(std::string_view name, std::string_view fallback = "");
  // Consists of letters, digits and the characters in `punctuation`.
  std::string word(std::string_view name, std::string_view punctuation,
                   std::string_view fallback = "");
  // One of `choices`, which are separated by spaces, in the spelling given there.
  std::string choice(std::string_view name, std::string_view choices,
                     std::string_view fallback = "");
  bool flag(std::string_view name, bool fallback = false);
  std::uint32_t number(std::string_view name, std::uint32_t fallback, std::uint32_t min = 0,
                       std::uint32_t max = INT32_MAX);
  std::uint32_t seconds(std::string_view name);                        // "60" or "60s"
  std::uint64_t bytes(std::string_view name, std::uint64_t fallback);  // "8m"
  std::vector<std::string> list(std::string_view name, std::string_view fallback = "");
  Cidrs cidrs(std::string_view name);
  std::string pattern(std::string_view name);
  // "NAME", or "NAMESPACE/NAME" with the Ingress's own namespace. Returns NAME.
  std::string secret(std::string_view name);
  Template url_template(std::string_view name, std::string_view fallback = "");

 private:
  std::string_view read(std::string_view name);

  api::MapView<std::string> annotations_;
  const api::String& namespace_;
  Annotations& out_;
};

bool is_word(std::string_view text, std::string_view punctuation);
bool is_ip_address(const std::string& text);

// The groups of annotations that parse_annotations() reads.
// Source ranges, authentication and rate limits.
void read_access(Reader& in, Annotations& out);
// Redirects, rewrites, CORS, affinity and the connection to the backend.
void read_routing(Reader& in, Annotations& out);
std::optional<Canary> read_canary(Reader& in);

}  // namespace skiff::ingress::nginx
