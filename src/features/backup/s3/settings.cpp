// Resolves S3 endpoints and credentials.
#include "s3/settings.hpp"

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

constexpr std::string_view kCredentialsHint =
    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use --s3-credentials FILE with "
    "aws_access_key_id and aws_secret_access_key in the [default] profile";

}  // namespace

Environment process_environment() { return cmdutil::getenv_or_empty; }

Result<void> Settings::complete(const Environment& environment) {
  if (region.empty()) region = first_of(environment, {"AWS_REGION", "AWS_DEFAULT_REGION"});
  if (region.empty()) region = "us-east-1";
  if (region.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-_") != std::string::npos) {
    return bad_request("--s3-region " + region + ": expected a name such as eu-central-1");
  }
  if (endpoint.empty()) {
    endpoint = first_of(environment, {"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"});
  }
  if (endpoint.empty()) {
    endpoint = "https://s3." + region + std::string(kAmazon);
    if (region.starts_with("cn-")) endpoint += ".cn";
  }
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
  if (!credentials) {
    credentials = [file = credentials_file, environment] {
      return find_credentials(file, environment);
    };
  }
  return {};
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
  return Error{Code::unauthorized,
               "aws_access_key_id or aws_secret_access_key is missing in profile [" +
                   std::string(profile) + "]"};
}

Result<Credentials> find_credentials(const std::string& file, const Environment& environment) {
  std::string path = file;
  if (path.empty()) {
    Credentials given{environment("AWS_ACCESS_KEY_ID"), environment("AWS_SECRET_ACCESS_KEY"),
                      environment("AWS_SESSION_TOKEN")};
    if (!given.key_id.empty() && !given.secret.empty()) return given;
    path = environment("AWS_SHARED_CREDENTIALS_FILE");
  }
  if (path.empty()) path = environment("HOME") + "/.aws/credentials";
  const auto text = api::read_text_file(path);
  if (!text && text.error().code == Code::not_found && file.empty()) {
    return Error{Code::unauthorized,
                 "there are no credentials for S3: " + std::string(kCredentialsHint)};
  }
  if (!text) return annotate(text.error(), "credentials for S3");
  std::string profile = environment("AWS_PROFILE");
  if (profile.empty()) profile = "default";
  return annotate(parse_credentials(*text, profile), path);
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
