// The dashboard's writes to one object. A call without a plan is a server-side dry run, and returns
// a plan. A call with that plan writes what the dry run has shown, or nothing.
#pragma once

#include "skiff/api/client/http_client.hpp"
#include "skiff/api/options.hpp"
#include "skiff/api/record.hpp"

namespace skiff::dashboard {

// The object as the page has shown it.
struct WriteTarget {
  client::Ref ref;
  std::string uid;
  std::string plan;

  bool is_dry_run() const { return plan.empty(); }
  void json_fields(api::JsonFields& f) {
    f("group", ref.group);
    f.required("version", ref.version);
    f.required("resource", ref.resource);
    f("namespace", ref.ns);
    f.required("name", ref.name);
    f("uid", uid);
    f("plan", plan);
  }
};

// How often a write is planned again while others, such as controllers, keep changing the object.
inline constexpr int kMaxWriteAttempts = 10;

Task<Result<api::Value>> read_target(client::HttpClient* client, client::Ref ref);

struct Written {
  api::Value object;
  std::vector<std::string> warnings;  // of the server
};
// Sends an update, a patch or a deletion. The server refuses unknown fields.
Task<Result<Written>> send_to_target(client::HttpClient* client, WriteTarget target,
                                     api::WriteRequest write);

// Identifies what a preview has shown.
std::string plan_of(const api::Value& shown);

// The calls "edit" and "act". See editor.tsx and action-dialog.tsx in web/src for their results.
Task<Result<api::Value>> edit_object(client::HttpClient* client, api::Value arguments);
Task<Result<api::Value>> act_on_object(Env env, client::HttpClient* client, api::Value arguments);

}  // namespace skiff::dashboard
