#include "snapshot_options.hpp"

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/daemon/settings.hpp"

namespace skiff::backup {

void add_s3_flags(cmdutil::Flags& f, s3::Settings& s) {
  f.add("s3-endpoint", &s.endpoint, "URL",
        "S3 endpoint, such as https://minio.example:9000 (default: Amazon S3)");
  f.add("s3-endpoint-ca", &s.ca_file, "FILE",
        "CA bundle that verifies the S3 endpoint (default: system CAs)");
  f.add("s3-region", &s.region, "NAME", "S3 region (default: the one that the bucket names)");
  f.add("s3-bucket-lookup", &s.lookup, "KIND",
        "S3 addressing style: dns (BUCKET.ENDPOINT), path (ENDPOINT/BUCKET) or auto (default: dns "
        "for Amazon S3, otherwise path)");
  f.add("s3-credentials", &s.credentials_file, "FILE",
        "S3 credentials file in AWS format (default: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "
        "then ~/.aws/credentials, then a role)");
}

void add_snapshot_flags(cmdutil::Flags& f, SnapshotSettings& settings) {
  f.group("Snapshots and backup");
  f.add("snapshot-schedule", &settings.interval, "DURATION",
        "interval between automatic snapshots, which are taken only after changes; 0 for none "
        "(default: 12h; 0 with etcd and in a local cluster)",
        daemon::empty_means(settings.interval, cmdutil::parse_duration));
  f.add("snapshot-auto-restore", &settings.auto_restore, "",
        "if a single server cannot repair its database without loss, keep what is readable, and "
        "take the rest from the newest intact snapshot in --snapshot-dir");
  f.add("snapshot-retention", &settings.retention, "N",
        "number of automatic snapshots to keep (default {})", cmdutil::AtLeast<std::int64_t>{1});
  f.add("snapshot-dir", &settings.directory, "DIR",
        "directory for automatic snapshots (default DATA_DIR/snapshots)");
  SnapshotTargets& p = settings.targets;
  f.add("snapshot-passphrase-file", &p.passphrase_file, "FILE",
        "encrypt snapshots with the passphrase in this file and include the cluster's keys, so "
        "that they can be restored on a new machine");
  f.add("snapshot-volumes", &settings.volumes, "",
        "include this node's local-path volumes and imported images in automatic snapshots; with "
        "--snapshot-s3, only in those that are uploaded");
  f.add("snapshot-s3", &p.s3_url, "s3://BUCKET/FOLDER",
        "S3 location to upload automatic snapshots to");
  f.add("snapshot-s3-retention", &p.s3_retention, "N",
        "number of snapshots to keep in S3 (default: --snapshot-retention)",
        cmdutil::AtLeast<std::int64_t>{0});
  add_s3_flags(f, p.s3);
}

Result<void> check_snapshot_flags(const SnapshotSettings& settings) {
  if (settings.interval > 0s && *settings.interval < 1s) {
    return bad_request("--snapshot-schedule: expected 0, or at least 1s");
  }
  const SnapshotTargets& p = settings.targets;
  if (settings.volumes && (p.passphrase_file.empty() || settings.interval.value_or(0s) == 0s)) {
    return bad_request(
        "--snapshot-volumes needs --snapshot-passphrase-file, and --snapshot-schedule such as 24h");
  }
  if (p.s3_url.empty()) return {};
  SKIFF_CHECK(annotate(s3::ObjectUrl::parse(p.s3_url), "--snapshot-s3"));
  if (p.passphrase_file.empty()) {
    return bad_request(
        "--snapshot-s3 requires --snapshot-passphrase-file: uploaded snapshots must be encrypted");
  }
  if (settings.interval.value_or(0s) == 0s) {
    return bad_request("--snapshot-s3 needs --snapshot-schedule, such as 6h");
  }
  return {};
}

Result<void> check_snapshot_files(const SnapshotTargets& targets) {
  if (!targets.passphrase_file.empty()) SKIFF_CHECK(read_passphrase(targets.passphrase_file, true));
  if (targets.s3_url.empty()) return {};
  return s3::Settings(targets.s3).complete(s3::process_environment());
}

}  // namespace skiff::backup
