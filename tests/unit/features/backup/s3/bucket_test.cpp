// Tests bucket operations against a server with injected failures.
#include "s3/bucket.hpp"

#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>
#include <map>
#include <sstream>

#include "skiff/lib/http/server.hpp"

namespace skiff::s3::bucket_test {
namespace {

namespace fs = std::filesystem;
using http::Method;

// Pauses and time limits pass a hundred times as fast.
class FastClock final : public Clock {
 public:
  TimePoint now() const noexcept override { return real_.now(); }
  WallTime wall() const noexcept override { return real_.wall(); }
  Task<void> sleep_until(TimePoint when) override {
    return real_.sleep_until(now() + (when - now()) / 100);
  }

 private:
  RealClock real_;
};

std::string answer_page(const std::string& contents, const std::string& next) {
  return "<ListBucketResult><IsTruncated>" + std::string(next.empty() ? "false" : "true") +
         "</IsTruncated>" + contents + "<NextContinuationToken>" + next +
         "</NextContinuationToken></ListBucketResult>";
}

class FakeS3 final : public http::Handler {
 public:
  Task<void> handle(http::Request r, http::Exchange& exchange) override {
    log.push_back(std::string(http::name_of(r.method)) + " " + r.target);
    if (refuse_status != 0 && refuse_times-- > 0) {
      exchange.respond(http::Response::text(refuse_status, refuse_body));
      co_return;
    }
    const std::string key = r.path.size() > 8 ? r.path.substr(8) : "";  // "/bucket/KEY"
    if (r.method == Method::get && key.empty()) {
      exchange.respond(http::Response::text(200, list(r.query)));
    } else if (r.method == Method::get) {
      co_await send(&r, key, &exchange);
    } else {
      exchange.respond(change(r, key));
    }
  }

  std::map<std::string, std::string> objects;
  std::map<std::string, std::string> parts;
  std::vector<std::string> log;
  int refuse_status = 0;
  int refuse_times = 1'000;
  std::string refuse_body;
  std::string list_response;  // instead of what there is
  std::string complete_response;
  int breaks = 0;  // downloads that are cut off halfway

 private:
  // Two objects a page.
  std::string list(const http::Query& q) const {
    if (!list_response.empty()) return list_response;
    std::string out;
    int n = 0;
    for (auto it = objects.upper_bound(std::string(q.get("continuation-token")));
         it != objects.end(); ++it) {
      if (!it->first.starts_with(q.get("prefix"))) continue;
      if (++n > 2) return answer_page(out, std::prev(it)->first);
      out += "<Contents><Key>" + it->first + "</Key><Size>" + std::to_string(it->second.size()) +
             "</Size></Contents>";
    }
    return answer_page(out, "");
  }

  Task<void> send(const http::Request* r, std::string key, http::Exchange* exchange) {
    const auto found = objects.find(key);
    if (found == objects.end()) {
      exchange->respond(http::Response::text(
          404, "<Error><Code>NoSuchKey</Code><Message>gone&#13;here</Message></Error>"));
      co_return;
    }
    const std::string range(r->headers.get("Range"));
    const std::size_t from = range.empty() ? 0 : std::stoul(range.substr(6));
    const std::string text = found->second.substr(from);
    http::Response head = http::Response::make(range.empty() ? 200 : 206, "x/y", {});
    if (!range.empty()) {
      head.headers.add("Content-Range", "bytes " + std::to_string(from) + "-" +
                                            std::to_string(found->second.size() - 1) + "/" +
                                            std::to_string(found->second.size()));
    }
    head.length = text.size();
    const bool broken = breaks-- > 0;
    if (!co_await exchange->start(std::move(head))) co_return;
    http::Buffers body;
    body.emplace_back(broken ? text.substr(0, text.size() / 2) : text);
    if (!co_await exchange->write(std::move(body))) co_return;
    if (broken) exchange->abort();
  }

  http::Response change(const http::Request& r, const std::string& key) {
    const std::string number(r.query.get("partNumber"));
    http::Response good = http::Response::text(200, "");
    if (r.method == Method::delete_) {
      (r.query.has("uploadId") ? parts : objects).clear();
      return http::Response::text(204, "");
    }
    if (r.query.has("uploads")) {
      return http::Response::text(200,
                                  "<InitiateMultipartUploadResult><UploadId>a "
                                  "b</UploadId></InitiateMultipartUploadResult>");
    }
    if (!number.empty()) {
      parts[number] = r.body;
      good.headers.add("ETag", "\"" + number + "\"");
    } else if (r.query.has("uploadId")) {
      if (!complete_response.empty()) return http::Response::text(200, complete_response);
      objects[key].clear();
      for (const auto& [n, text] : parts) objects[key] += text;
      return http::Response::text(
          200, "<CompleteMultipartUploadResult><ETag>x</ETag></CompleteMultipartUploadResult>");
    } else {
      objects[key] = r.body;
    }
    return good;
  }
};

class Fixture {
 public:
  Fixture() {
    std::string name = "/tmp/skiff-s3-XXXXXX";
    directory = ::mkdtemp(name.data());
    http::ServerOptions o;
    o.address = "127.0.0.1";
    o.limits.body_bytes = 32U << 20U;
    o.budget = http::make_memory_budget(512U << 20U);
    Env server_env = env;
    server_env.clock = &real;
    server = std::make_unique<http::Server>(server_env, s3, std::move(o));
    REQUIRE(server->listen().has_value());
    Settings settings;
    settings.endpoint = "http://127.0.0.1:" + std::to_string(server->port());
    settings.region = "us-east-1";
    const auto variables = [](std::string_view name) -> std::string {
      if (name == "AWS_EC2_METADATA_DISABLED") return "true";
      return name == "AWS_ACCESS_KEY_ID" || name == "AWS_SECRET_ACCESS_KEY" ? "key" : "";
    };
    REQUIRE(settings.complete(variables).has_value());
    bucket = std::make_unique<Bucket>(env, "bucket", std::move(settings));
  }
  ~Fixture() {
    bucket.reset();
    run(stop(server.get()));
    fs::remove_all(directory);
  }
  Fixture(const Fixture&) = delete;
  Fixture& operator=(const Fixture&) = delete;

  template <class T>
  T run(Task<T> task) {
    std::optional<T> out;
    asio::co_spawn(io, std::move(task), [&](std::exception_ptr error, T value) {
      if (error) std::rethrow_exception(error);
      out.emplace(std::move(value));
      io.stop();
    });
    io.restart();
    io.run_for(60s);
    REQUIRE(out.has_value());
    return std::move(*out);
  }
  std::string file(const std::string& name, std::size_t size) {
    std::string text(size, '\0');
    for (std::size_t i = 0; i < size; ++i) text[i] = static_cast<char>(i * 7 + i / 1000);
    std::ofstream(directory + "/" + name, std::ios::binary) << text;
    return text;
  }
  // The error's message; "" for success.
  template <class T>
  std::string error_of(Task<Result<T>> task) {
    const Result<T> done = run(std::move(task));
    return done ? "" : done.error().message;
  }

  asio::io_context io{1};
  FastClock clock;
  RealClock real;
  SystemRandom random;
  metrics::Registry metrics;
  BlockingPool blocking{1};
  Env env{io.get_executor(), &clock, &random, &metrics, &blocking};
  FakeS3 s3;
  std::unique_ptr<http::Server> server;
  std::unique_ptr<Bucket> bucket;
  std::string directory;

 private:
  static Task<bool> stop(http::Server* server) {
    co_await server->stop(0s);
    co_return true;
  }
};

bool has(const std::string& text, std::string_view part) {
  return text.find(part) != std::string::npos;
}

TEST_CASE("files are uploaded and downloaded intact") {
  Fixture b;
  std::string down;
  const auto append = [&](std::string_view bytes) {
    down += bytes;
    return Result<void>();
  };
  for (const std::size_t size : {std::size_t{0}, std::size_t{1000}, std::size_t{20'000'000}}) {
    INFO(size);
    const std::string text = b.file("up", size);
    CHECK(b.error_of(b.bucket->put("a/b c", b.directory + "/up")).empty());
    CHECK((b.s3.objects["a/b c"] == text));  // not to be printed
    b.s3.breaks = size > 1000 ? 2 : 0;
    down.clear();
    CHECK(b.error_of(b.bucket->get("a/b c", append)).empty());
    CHECK((down == text));
  }
  CHECK(b.s3.parts.size() == 3);
  CHECK(b.error_of(b.bucket->remove("a/b c")).empty());
  const std::string gone = b.error_of(b.bucket->get("a/b c", append));
  CHECK((has(gone, "s3://bucket/a/b c: NoSuchKey: gone") && !has(gone, "\r")));
}

TEST_CASE("listings are paginated") {
  Fixture b;
  for (const char* key : {"x/1", "x/2", "x/3", "x/4", "x/5", "y"}) b.s3.objects[key] = "text";
  const auto found = b.run(b.bucket->list("x/"));
  REQUIRE(found.has_value());
  CHECK(found->size() == 5);
  CHECK((found->front().key == "x/1" && found->back().key == "x/5" && found->back().size == 4));
}

TEST_CASE("transient errors are retried and permanent ones are not") {
  Fixture b;
  b.file("up", 10);
  b.s3.refuse_status = 503;
  b.s3.refuse_times = 3;
  CHECK(b.error_of(b.bucket->put("k", b.directory + "/up")).empty());
  CHECK(b.s3.log.size() == 4);
  b.s3.refuse_times = 1'000;
  CHECK(has(b.error_of(b.bucket->put("k", b.directory + "/up")), "503"));
  CHECK(b.s3.log.size() == 10);
  b.s3.refuse_status = 403;
  b.s3.refuse_body = "<Error><Code>SignatureDoesNotMatch</Code><Message>no</Message></Error>";
  CHECK(has(b.error_of(b.bucket->list("")), "the secret key does not match the access key"));
  b.s3.refuse_status = 400;
  b.s3.refuse_body =
      "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-3</Region></Error>";
  CHECK(has(b.error_of(b.bucket->list("")), "--s3-region eu-west-3"));
  CHECK(b.s3.log.size() == 12);
}

TEST_CASE("an upload that is under way outlasts an outage, and is aborted if it is cancelled") {
  Fixture b;
  Signal cancel(b.io.get_executor());
  bool has_outage = true;
  int reads = 0;
  const auto read = [&](std::size_t size) -> Result<std::string> {
    if (++reads != 2) return std::string(reads == 1 ? size : 0, 'x');
    asio::post(b.io, [&] {
      b.s3.refuse_status = 503;
      b.s3.refuse_times = has_outage ? 6 : 0;
      cancel.notify_all();
    });
    return std::string("y");
  };
  CHECK(b.error_of(b.bucket->put_stream("k", read)).empty());
  CHECK(b.s3.objects["k"].ends_with("xy"));
  has_outage = false;
  reads = 0;
  CHECK_FALSE(b.run(race_for(b.bucket->put_stream("other", read), cancel.wait())).has_value());
  CHECK(b.s3.log.back().starts_with("DELETE /bucket/other?uploadId="));
  CHECK(b.s3.parts.empty());
}

TEST_CASE("invalid responses are rejected") {
  Fixture b;
  b.s3.objects["x/1"] = "text";
  const std::string foreign = "<Contents><Key>../../etc/passwd</Key><Size>1</Size></Contents>";
  for (const std::string& response :
       {std::string("<html>hello"), std::string("{}"), answer_page(foreign, ""),
        std::string("<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"),
        answer_page("", "for ever")}) {
    b.s3.list_response = response;
    INFO(response);
    CHECK_FALSE(b.error_of(b.bucket->list("x/")).empty());
  }
  // An upload that fails after all its parts were taken, with status 200.
  b.file("up", 9'000'000);
  b.s3.complete_response = "<Error><Code>InternalError</Code><Message>sorry</Message></Error>";
  CHECK(has(b.error_of(b.bucket->put("big", b.directory + "/up")), "InternalError: sorry"));
  CHECK_FALSE(b.s3.objects.contains("big"));
  CHECK(b.s3.parts.empty());  // the upload was aborted
}

}  // namespace
}  // namespace skiff::s3::bucket_test
