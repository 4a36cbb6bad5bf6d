// GET /skiff/v1/state: exports the store at one revision, for `skiff fork`.
//
// The response is JSON lines: a header, one line per key, and a trailer with the count, so that
// truncation is detected.
#pragma once

#include "skiff/api/record.hpp"
#include "skiff/controlplane/apiserver/extensions.hpp"

namespace skiff::backup {

struct StateHeader {
  store::Revision revision = 0, newest = 0;
  std::string service_cidr;

  void json_fields(api::JsonFields& f) {
    f("revision", revision);
    f("newest", newest);
    f("serviceCIDR", service_cidr);
  }
};

// The stored bytes follow these fields unchanged, as the last member.
struct StateKey {
  static constexpr std::string_view kValue = ",\"value\":";
  std::string key;
  store::Revision created = 0, modified = 0;
  std::vector<std::string> attributes;  // names and values in turn

  void json_fields(api::JsonFields& f) {
    f.required("key", key);
    f("created", created);
    f("modified", modified);
    f("attributes", attributes);
  }
};

struct StateTrailer {
  std::size_t keys = 0, corrupt = 0;

  void json_fields(api::JsonFields& f) {
    f.required("keys", keys);
    f("corrupt", corrupt);
  }
};

Task<Result<void>> stream_state(registry::Registry* registry, apiserver::RouteCall* call);

}  // namespace skiff::backup
