// Tests the text of audit events, much of which clients choose.
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <sstream>

#include "audit/audit.hpp"
#include "skiff/lib/base/files.hpp"
#include "support/loop.hpp"

namespace skiff::apiserver::audit_event_test {
namespace {

using api::Value;

// Returns the events that `stages` causes. Each must be one line of JSON without repeated names.
std::vector<Value> events_of(AuditLevel level, AuditedRequest audited,
                             const std::function<void(AuditEntry&)>& stages, Duration age = {}) {
  test::Loop loop;
  audited.latency.received = loop.env.clock->now() - age;
  AuditSettings settings;
  settings.log_path =
      std::filesystem::temp_directory_path() / ("skiff-audit-" + std::to_string(::getpid()));
  {
    Audit audit(loop.env, {}, AuditLogBackend::open(loop.env, settings).value(), nullptr);
    AuditEntry entry(audit, {.level = level}, audited);
    stages(entry);
  }
  std::istringstream lines(files::read(settings.log_path).value());
  std::filesystem::remove(settings.log_path);
  std::vector<Value> events;
  for (std::string line; std::getline(lines, line);) {
    INFO(line);
    std::vector<std::string> duplicates;
    Result<Value> event = api::parse_json(line, {}, &duplicates);
    REQUIRE(event.has_value());
    CHECK(duplicates.empty());
    events.push_back(std::move(*event));
  }
  return events;
}

http::Response response_with(int status, std::string body) {
  http::Buffers buffers;
  buffers.emplace_back(std::move(body));
  return http::Response::make(status, "application/json", std::move(buffers));
}

}  // namespace

TEST_CASE("one tenant cannot push another's events out of the webhook's buffer") {
  test::Loop loop;
  client::ClusterAccess access;
  access.server = "http://127.0.0.1:1";
  Audit audit(loop.env, {}, nullptr, std::make_unique<AuditWebhookBackend>(loop.env, access));
  const auto request_by = [&](const std::string& name) {
    const http::Request request;
    const RequestInfo info;
    const registry::User user{.name = name};
    const AuditEntry entry(audit, {.level = AuditLevel::metadata}, {&request, &info, &user});
  };
  request_by("jane");
  for (int i = 0; i < 10'100; ++i) request_by("system:serviceaccount:flood:a" + std::to_string(i));
  request_by("jane");
  request_by("system:serviceaccount:flood:last");
  std::size_t all = 0, of_jane = 0;
  for (std::vector<std::string> batch; !(batch = audit.webhook()->take_batch()).empty();) {
    all += batch.size();
    for (const std::string& event : batch) of_jane += event.find("jane") != std::string::npos;
  }
  CHECK(all == 10'000);
  CHECK(of_jane == 2);
}

TEST_CASE("no text from a client can add fields or lines to the audit log") {
  for (const std::string text : {"plain", "\"}{\"verb\":\"get", "a\\", "a\nb", "\xc3\xa9"}) {
    http::Request request;
    request.target = text;
    request.headers.add("User-Agent", text);
    request.headers.add("X-Forwarded-For", text + ", ::1, 10.0.0.1");
    request.connection = std::make_shared<http::ConnectionInfo>(http::ConnectionInfo{"10.0.0.1"});
    RequestInfo info;
    info.is_resource = true;
    info.verb = info.resource = info.ns = info.name = text;
    const registry::User user{.name = text};
    const auto events =
        events_of(AuditLevel::metadata,
                  {.request = &request,
                   .info = &info,
                   .user = &user,
                   .impersonated = &user,
                   .id = text,
                   .reason = text},
                  [&](AuditEntry& entry) {
                    entry.annotations()[text] = text;
                    entry.responded(
                        response_with(403, api::to_json(Value::object({{"message", text}}))), true);
                  });
    REQUIRE(events.size() == 2);
    const Value& event = events[1];
    for (const char* field : {"auditID", "requestURI", "verb", "userAgent"}) {
      CHECK(event[field] == Value(text));
    }
    CHECK(event["user"]["username"] == Value(text));
    CHECK(event["impersonatedUser"] == event["user"]);
    CHECK(event["sourceIPs"] == Value::array({"::1", "10.0.0.1"}));
    CHECK(event["objectRef"] ==
          Value::object({{"resource", text}, {"namespace", text}, {"name", text}}));
    CHECK(event["responseStatus"] ==
          Value::object({{"metadata", Value::object()}, {"message", text}, {"code", 403}}));
    CHECK(event["annotations"] == Value::object({{"authorization.k8s.io/decision", "forbid"},
                                                 {"authorization.k8s.io/reason", text},
                                                 {text, text}}));
  }
}

TEST_CASE("each audit stage has what is known by then, as far as the level allows") {
  const http::Request request;
  const RequestInfo info;
  const registry::User user{.name = "jane"};
  const AuditedRequest audited{.request = &request, .info = &info, .user = &user, .decided = false};
  const auto streamed = events_of(AuditLevel::metadata, audited, [](AuditEntry& entry) {
    entry.annotations()["patch.webhook.admission.k8s.io/round_0_index_0"] = "secret";
    entry.responded(response_with(200, ""), false);
    entry.completed();
  });
  REQUIRE(streamed.size() == 3);
  CHECK(streamed[0]["stage"] == Value("RequestReceived"));
  CHECK_FALSE(streamed[0].has("responseStatus"));
  CHECK(streamed[1]["stage"] == Value("ResponseStarted"));
  CHECK(streamed[2]["stage"] == Value("ResponseComplete"));
  CHECK(streamed[2]["responseStatus"]["code"] == Value(200));
  CHECK(streamed[2]["sourceIPs"] == Value::array());
  CHECK_FALSE(streamed[2].has("annotations"));

  const auto with_bodies = events_of(AuditLevel::request_response, audited, [](AuditEntry& entry) {
    entry.annotations()["patch.webhook.admission.k8s.io/round_0_index_0"] = "shown";
    entry.responded(response_with(200, R"({"kind":"Pod"})"), true);
  });
  REQUIRE(with_bodies.size() == 2);
  CHECK(with_bodies[1]["responseObject"]["kind"] == Value("Pod"));
  CHECK(with_bodies[1]["annotations"].size() == 1);
}

TEST_CASE("a failed authentication has one audit event, at the start of its response") {
  const http::Request request;
  const RequestInfo info;
  const auto events = events_of(AuditLevel::metadata, {&request, &info}, [](AuditEntry& entry) {
    entry.responded(response_with(401, ""), true);
    entry.completed();
  });
  REQUIRE(events.size() == 1);
  CHECK(events[0]["stage"] == Value("ResponseStarted"));
  CHECK(events[0]["responseStatus"]["code"] == Value(401));
}

TEST_CASE("the last audit event says that a request was slow, has failed or was abandoned") {
  const http::Request request;
  const RequestInfo info;
  const registry::User user{.name = "jane"};
  const AuditedRequest audited{.request = &request, .info = &info, .user = &user, .decided = false};
  const auto wait = [](AuditEntry& entry) {
    registry::WriteContext write;
    entry.attach(write);
    write.webhook_latency->mutating = 1500ms;
    entry.completed();
  };
  const Value slow = events_of(AuditLevel::metadata, audited, wait, 2s).back();
  CHECK(slow["annotations"].size() == 2);
  CHECK(slow["annotations"].has("apiserver.latency.k8s.io/total"));
  CHECK(slow["annotations"]["apiserver.latency.k8s.io/mutating-webhook"] == Value("1.5s"));
  CHECK(slow["responseStatus"]["message"] == Value("Connection closed early"));

  const auto failed = events_of(AuditLevel::metadata, audited, [](AuditEntry& entry) {
    entry.failed("a bug");
    entry.completed();
  });
  REQUIRE(failed.size() == 2);
  CHECK(failed[1]["stage"] == Value("Panic"));
  CHECK(failed[1]["responseStatus"]["code"] == Value(500));
}

}  // namespace skiff::apiserver::audit_event_test
