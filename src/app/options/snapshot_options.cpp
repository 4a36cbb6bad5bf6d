#include "options/snapshot_options.hpp"

#include "skiff/base/files.hpp"
#include "skiff/base/text.hpp"

namespace skiff::app {
namespace {

constexpr std::size_t kShortestPassphrase = 12;

}  // namespace

void add_s3_flags(kubectl::Flags& f, s3::Settings& s) {
  f.add("s3-endpoint", &s.endpoint, "URL",
        "where the bucket is served, such as https://minio.example:9000 (default: Amazon)");
  f.add("s3-endpoint-ca", &s.ca_file, "FILE",
        "the authority its certificate is from (default: the system's)");
  f.add("s3-region", &s.region, "NAME", "its region (default us-east-1)");
  f.add(
      "s3-bucket-lookup", &s.lookup, "KIND",
      "dns (BUCKET.ENDPOINT), path (ENDPOINT/BUCKET) or auto (default: dns at Amazon, else path)");
  f.add("s3-credentials", &s.credentials_file, "FILE",
        "keys, as ~/.aws/credentials has them (default: AWS_ACCESS_KEY_ID and "
        "AWS_SECRET_ACCESS_KEY, else that file)");
}

void add_snapshot_flags(kubectl::Flags& f, SnapshotPlaces& p) {
  f.add("snapshot-passphrase-file", &p.passphrase_file, "FILE",
        "snapshots hold the cluster's keys too, sealed by the passphrase in this file: one is all "
        "that a new machine needs");
  f.add("snapshot-s3", &p.bucket, "s3://BUCKET/FOLDER", "copy each to this place too");
  f.add("snapshot-s3-retention", &p.bucket_keeps, "N",
        "how many are kept there (default: --snapshot-retention)");
  add_s3_flags(f, p.s3);
}

Result<void> check_snapshot_places(const SnapshotPlaces& p, bool scheduled) {
  if (p.bucket_keeps < 0) return bad_request("--snapshot-s3-retention: want 1 or more");
  if (p.bucket.empty()) return {};
  const auto place = s3::Place::parse(p.bucket);
  if (!place) return annotate(place.error(), "--snapshot-s3");
  if (p.passphrase_file.empty()) {
    return bad_request(
        "--snapshot-s3 needs --snapshot-passphrase-file: what leaves this machine is sealed");
  }
  if (!scheduled) return bad_request("--snapshot-s3 needs --snapshot-schedule, such as 6h");
  return {};
}

Result<std::string> read_passphrase(const std::string& file, bool to_seal) {
  const auto text = files::read(file);
  if (!text) return annotate(text.error(), "the passphrase");
  std::string out(trim(std::string_view(*text).substr(0, text->find('\n')), "\r"));
  if (out.empty()) return bad_request("the passphrase: the first line of " + file + " is empty");
  if (to_seal && out.size() < kShortestPassphrase) {
    return bad_request("the passphrase in " + file + " is too short: want " +
                       std::to_string(kShortestPassphrase) +
                       " characters or more; \"openssl rand -base64 24\" prints a good one");
  }
  return out;
}

}  // namespace skiff::app
