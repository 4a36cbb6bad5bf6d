// S3 endpoint and credentials. As in AWS's tools, defaults come from environment variables and
// ~/.aws/credentials.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff::s3 {

struct Credentials {
  std::string key_id;
  std::string secret;
  std::string session_token;  // for temporary credentials; else ""
};

// The value of an environment variable; "" when there is none.
using Environment = std::function<std::string(const char* name)>;
Environment process_environment();

enum class AddressingStyle : std::uint8_t {
  dns,   // https://BUCKET.ENDPOINT/KEY
  path,  // https://ENDPOINT/BUCKET/KEY
};

struct Settings {
  std::string endpoint;  // "https://minio.example:9000", or without the scheme
  std::string region;
  std::string ca_file;  // PEM; "": the system's CAs
  std::string lookup;   // "auto", "dns" or "path"; "": auto
  std::string credentials_file;
  std::string ca_pem;
  Environment environment;
  // Whether complete() had to assume them, so that the bucket may name another region.
  bool is_default_region = false;
  bool is_default_endpoint = false;

  // Fills in empty fields from AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, AWS_REGION,
  // AWS_DEFAULT_REGION, AWS_CA_BUNDLE, else Amazon's us-east-1. Blocks. Fails with bad_request on
  // invalid settings.
  Result<void> complete(const Environment& variables);
  // Moves to the region that the server has named for the bucket. Returns false, and changes
  // nothing, if the user has chosen a region or `named` is not another valid one.
  bool adopt_region(const std::string& named);
  AddressingStyle addressing_style(std::string_view bucket) const;
};

// The URL of `service` ("s3", "sts"): AWS_ENDPOINT_URL_SERVICE, AWS_ENDPOINT_URL, or else Amazon's.
std::string service_endpoint(std::string_view service, const std::string& region,
                             const Environment& environment);

// Reads credentials from `file` if given, else from AWS_ACCESS_KEY_ID and related variables, else
// from AWS_SHARED_CREDENTIALS_FILE or ~/.aws/credentials. AWS_PROFILE selects the section
// ("default" if unset). Returns nullopt if there are none and the user has named neither a file nor
// a profile; a Role is tried then. Blocks.
Result<std::optional<Credentials>> find_credentials(const std::string& file,
                                                    const Environment& environment);
// Parses the contents of a credentials file. Fails with not_found if the profile has neither key.
Result<Credentials> parse_credentials(std::string_view text, std::string_view profile);

// "s3://BUCKET/KEY"; the key may be empty.
struct ObjectUrl {
  std::string bucket;
  std::string key;

  static bool has_scheme(std::string_view text) { return text.starts_with("s3://"); }
  static Result<ObjectUrl> parse(std::string_view text);
  std::string to_string() const { return "s3://" + bucket + "/" + key; }
};

}  // namespace skiff::s3
