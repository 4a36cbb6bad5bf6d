// What /skiff/v1/snapshots and `skiff snapshot ls` report.
#pragma once

#include "skiff/api/record.hpp"
#include "snapshot_contents.hpp"

namespace skiff::backup {

struct SnapshotEntry {
  std::string file;
  std::int64_t revision = 0;
  std::string time;
  std::optional<std::uint64_t> keys, bytes;
  std::string cluster;
  std::optional<bool> encrypted, whole;  // `whole` is empty if it was not verified
  std::string problem;
  std::optional<SnapshotContents> contents;  // if it was decrypted, and has volumes

  void json_fields(api::JsonFields& f) {
    f("file", file);
    f.omit_empty("revision", revision);
    f.omit_empty("time", time);
    f("keys", keys);
    f("bytes", bytes);
    f.omit_empty("cluster", cluster);
    f("encrypted", encrypted);
    f("whole", whole);
    f.omit_empty("problem", problem);
    f("contents", contents);
  }
};

struct UploadReport {
  std::string place;
  std::uint64_t keep = 0;
  std::string last, error;

  void json_fields(api::JsonFields& f) {
    f("place", place);
    f("keep", keep);
    f.omit_empty("last", last);
    f.omit_empty("error", error);
  }
};

struct SnapshotReport {
  std::string directory;
  std::int64_t every_seconds = 0;
  std::uint64_t keep = 0;
  std::string last, error;
  std::vector<SnapshotEntry> items;
  std::optional<UploadReport> copies;

  void json_fields(api::JsonFields& f) {
    f("directory", directory);
    f("everySeconds", every_seconds);
    f("keep", keep);
    f.omit_empty("last", last);
    f.omit_empty("error", error);
    f("items", items);
    f("copies", copies);
  }
};

}  // namespace skiff::backup
