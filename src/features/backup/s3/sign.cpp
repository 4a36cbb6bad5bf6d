#include "s3/sign.hpp"

#include <algorithm>
#include <map>

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/kdf.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::s3 {

using pki::hmac;

std::string compact_time(WallTime time) {
  std::string text = format_time(time);
  std::erase_if(text, [](char c) { return c == '-' || c == ':'; });
  return text;
}

std::string canonical_query(const http::Query& query) {
  std::vector<std::string> parts;
  for (const auto& [key, value] : query) {
    parts.push_back(http::percent_encode(key) + "=" + http::percent_encode(value));
  }
  std::sort(parts.begin(), parts.end());
  return join(parts, "&");
}

http::Headers sign(const SigningInput& request, const Credentials& credentials,
                   const std::string& region, WallTime now) {
  const std::string time = compact_time(now);
  const std::string day = time.substr(0, 8);
  std::map<std::string, std::string> fields;  // by name in lower case, in order
  for (const http::Headers::Field& f : request.extra) {
    fields[lower(f.name)] = std::string(trim(f.value));
  }
  fields["host"] = request.host;
  fields["x-amz-date"] = time;
  fields["x-amz-content-sha256"] = request.body_hash;
  if (!credentials.session_token.empty())
    fields["x-amz-security-token"] = credentials.session_token;
  std::string names;
  std::string canonical =
      request.method + "\n" + request.path + "\n" + canonical_query(request.query) + "\n";
  for (const auto& [name, value] : fields) {
    canonical += name + ":" + value + "\n";
    names += (names.empty() ? "" : ";") + name;
  }
  canonical += "\n" + names + "\n" + request.body_hash;

  const std::string scope = day + "/" + region + "/s3/aws4_request";
  const std::string text =
      "AWS4-HMAC-SHA256\n" + time + "\n" + scope + "\n" + pki::sha256_hex(canonical);
  std::string key = hmac("AWS4" + credentials.secret, day);
  for (const std::string& part : {region, std::string("s3"), std::string("aws4_request")}) {
    key = hmac(key, part);
  }
  http::Headers out;
  for (const auto& [name, value] : fields) out.add(name, value);
  out.add("Authorization", "AWS4-HMAC-SHA256 Credential=" + credentials.key_id + "/" + scope +
                               ", SignedHeaders=" + names +
                               ", Signature=" + to_hex(hmac(key, text)));
  return out;
}

}  // namespace skiff::s3
