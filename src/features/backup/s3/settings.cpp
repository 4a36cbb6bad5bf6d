// Resolves S3 endpoints and credentials.
#include "s3/settings.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>

#include "skiff/api/text_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/message.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::s3 {
namespace {

constexpr std::string_view kScheme = "s3://";
constexpr std::string_view kAmazon = ".amazonaws.com";
constexpr std::size_t kMaxBucketLength = 63;
constexpr std::size_t kMaxKeyLength = 1024;

std::string first_of(const Environment& environment, std::initializer_list<const char*> names) {
  for (const char* name : names) {
    if (std::string value = environment(name); !value.empty()) return value;
  }
  return "";
}

bool is_region_name(std::string_view text) {
  return !text.empty() &&
         text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-_") == std::string::npos;
}

std::string amazon_endpoint(std::string_view service, const std::string& region) {
  return fmt::format("https://{}.{}{}{}", service, region, kAmazon,
                     region.starts_with("cn-") ? ".cn" : "");
}

std::string endpoint_variable(std::string_view service, const Environment& environment) {
  const std::string own = "AWS_ENDPOINT_URL_" + upper(service);
  return first_of(environment, {own.c_str(), "AWS_ENDPOINT_URL"});
}

// A system service has no HOME.
std::string default_credentials_file(const Environment& environment) {
  std::string home = environment("HOME");
  if (const auto user = home.empty() ? cmdutil::user_by_id(::geteuid()) : std::nullopt) {
    home = user->home;
  }
  return home + "/.aws/credentials";
}

}  // namespace

Environment process_environment() { return cmdutil::getenv_or_empty; }

std::string service_endpoint(std::string_view service, const std::string& region,
                             const Environment& environment) {
  const std::string chosen = endpoint_variable(service, environment);
  return chosen.empty() ? amazon_endpoint(service, region) : chosen;
}

Result<void> Settings::complete(const Environment& variables) {
  environment = variables;
  if (region.empty()) region = first_of(environment, {"AWS_REGION", "AWS_DEFAULT_REGION"});
  is_default_region = region.empty();
  if (is_default_region) region = "us-east-1";
  if (!is_region_name(region)) {
    return bad_request("--s3-region " + region + ": expected a name such as eu-central-1");
  }
  if (endpoint.empty()) endpoint = endpoint_variable("s3", environment);
  is_default_endpoint = endpoint.empty();
  if (is_default_endpoint) endpoint = amazon_endpoint("s3", region);
  if (endpoint.find("://") == std::string::npos) endpoint = "https://" + endpoint;
  while (endpoint.ends_with('/')) endpoint.pop_back();
  SKIFF_TRY(const auto url, annotate(http::Url::parse(endpoint), "--s3-endpoint"));
  if (url.target != "/")
    return bad_request("--s3-endpoint " + endpoint + ": expected an address without path");
  if (!lookup.empty() && lookup != "auto" && lookup != "dns" && lookup != "path") {
    return bad_request("--s3-bucket-lookup " + lookup + ": expected auto, dns or path");
  }
  if (ca_file.empty()) ca_file = environment("AWS_CA_BUNDLE");
  if (!ca_file.empty()) {
    SKIFF_TRY(ca_pem, files::read(ca_file));
  }
  return {};
}

bool Settings::adopt_region(const std::string& named) {
  if (!is_default_region || named == region || !is_region_name(named)) return false;
  region = named;
  if (is_default_endpoint) endpoint = amazon_endpoint("s3", region);
  return true;
}

AddressingStyle Settings::addressing_style(std::string_view bucket) const {
  if (lookup == "dns") return AddressingStyle::dns;
  const bool amazon = endpoint.ends_with(kAmazon) || endpoint.ends_with(".amazonaws.com.cn");
  // The endpoint's wildcard certificate covers only one label.
  const bool is_single_label = bucket.find('.') == std::string_view::npos;
  return lookup != "path" && amazon && is_single_label ? AddressingStyle::dns
                                                       : AddressingStyle::path;
}

Result<Credentials> parse_credentials(std::string_view text, std::string_view profile) {
  Credentials out;
  bool in_profile = false;
  while (!text.empty()) {
    const std::string_view line = trim(next_token(text, '\n'));
    if (line.empty() || line.front() == '#' || line.front() == ';') continue;
    if (line.front() == '[') {
      in_profile = trim(line, "[] \t") == profile;
      continue;
    }
    std::string_view value = line;
    const std::string name = lower(trim(next_token(value, '=')));
    if (!in_profile) continue;
    value = trim(value);
    if (name == "aws_access_key_id") out.key_id = value;
    if (name == "aws_secret_access_key") out.secret = value;
    if (name == "aws_session_token") out.session_token = value;
  }
  if (!out.key_id.empty() && !out.secret.empty()) return out;
  return Error{out.key_id.empty() && out.secret.empty() ? Code::not_found : Code::unauthorized,
               "aws_access_key_id or aws_secret_access_key is missing in profile [" +
                   std::string(profile) + "]"};
}

Result<std::optional<Credentials>> find_credentials(const std::string& file,
                                                    const Environment& environment) {
  std::string path = file;
  if (path.empty()) {
    const Credentials given{first_of(environment, {"AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY"}),
                            first_of(environment, {"AWS_SECRET_ACCESS_KEY", "AWS_SECRET_KEY"}),
                            environment("AWS_SESSION_TOKEN")};
    if (!given.key_id.empty() && !given.secret.empty()) return std::optional(given);
    path = environment("AWS_SHARED_CREDENTIALS_FILE");
  }
  if (path.empty()) path = default_credentials_file(environment);
  const std::string profile = first_of(environment, {"AWS_PROFILE", "AWS_DEFAULT_PROFILE"});
  const auto text = api::read_text_file(path);
  const Result<Credentials> found =
      text ? annotate(parse_credentials(*text, profile.empty() ? "default" : profile), path)
           : annotate(text.error(), "credentials for S3");
  if (found) return std::optional(*found);
  // A hardened service may not look into home directories.
  const bool absent =
      found.error().code == Code::not_found || found.error().code == Code::forbidden;
  if (absent && file.empty() && profile.empty()) return std::optional<Credentials>();
  return Error{Code::unauthorized, found.error().message};
}

Result<ObjectUrl> ObjectUrl::parse(std::string_view text) {
  const std::string original(text);
  if (!has_scheme(text)) return bad_request(original + ": expected s3://BUCKET/NAME");
  text.remove_prefix(kScheme.size());
  ObjectUrl out;
  out.bucket = next_token(text, '/');
  out.key = text;
  const bool valid = out.bucket.size() >= 3 && out.bucket.size() <= kMaxBucketLength &&
                     out.bucket.find_first_not_of(
                         "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
                         "0123456789.-_") == std::string::npos;
  if (!valid) return bad_request(original + ": \"" + out.bucket + "\" is not a valid bucket name");
  const bool invalid_key = std::any_of(out.key.begin(), out.key.end(),
                                       [](char c) { return static_cast<unsigned char>(c) < ' '; });
  if (invalid_key || out.key.size() > kMaxKeyLength || out.key.starts_with('/') ||
      out.key.find("//") != std::string::npos) {
    return bad_request(original + ": invalid object key");
  }
  return out;
}

}  // namespace skiff::s3
