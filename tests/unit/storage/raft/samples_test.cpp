// Servers of different releases exchange these messages, so their bytes must not change.
#include "frames.hpp"
#include "posts.hpp"
#include "support/format_samples.hpp"

namespace skiff::raft::samples_test {
namespace {

using skiff::test::check_sample;

std::string sample_records() {
  auto item = std::make_shared<store::Item>();
  item->key = "/core/pods/default/a";
  item->value = "{}";
  item->created = 3;
  item->modified = 300;
  item->attributes = {{"spec.nodeName", "n"}};
  std::vector<store::Record> records(2);
  records[0].item = records[1].item = item;
  records[0].previous = 299;
  records[0].time = WallTime(std::chrono::seconds(1'700'000'000));
  records[0].author = std::make_shared<const std::string>("jane/kubectl");
  records[0].is_volatile = records[1].erase = true;
  return encode_records(records, nullptr, 1);
}

std::string sample_servers() {
  return encode_servers({{1, "https://a:6443", Role::voter}, {2, "https://b:6443", Role::standby}});
}

TEST_CASE("samples: an append in a frame in a POST") {
  skiff_message message{};
  message.type = SKIFF_APPEND;
  message.term = 7;
  message.index = 1000;
  message.log_term = 6;
  message.commit = 999;
  std::vector<Entry> entries(2);
  entries[0] = {7, Entry::Kind::records, std::make_shared<const std::string>(sample_records())};
  entries[1] = {7, Entry::Kind::servers, std::make_shared<const std::string>(sample_servers())};
  const FrameHeader header{FrameType::core, 99, 1, 2, "https://a:6443"};
  const std::string payload = encode_core(message, entries, std::chrono::milliseconds(5));
  const std::string body =
      check_sample("raft-append", encode_frames({make_frame(header, payload)}));
  const Frame frame = parse_frame(decode_post(body).value().frames.at(0)).value();
  const CoreMessage core = decode_core(frame.payload).value();
  CHECK(core.fields.commit == 999);
  const auto records = decode_records(*core.entries.at(0).data, nullptr).value();
  CHECK(records.at(0).item->modified == 300);
  CHECK(records.at(1).erase);
  CHECK(decode_servers(*core.entries.at(1).data).value().at(1).role == Role::standby);
}

TEST_CASE("samples: a forwarded write and its results") {
  std::vector<store::Op> ops(1);
  ops[0].key = "/core/pods/default/a";
  ops[0].value = R"({"v":""})";
  ops[0].revision_slot = 6;
  ops[0].expect = 299;
  ops[0].author = std::make_shared<const std::string>("jane");
  ops[0].guards.push_back({{"/a", "/b"}, 4});
  std::string request;
  put_ops(request, ops);
  store::WireReader request_reader(request);
  check_sample("raft-forward", request);
  CHECK(get_ops(request_reader).value().at(0).guards.at(0).modified == 4);

  // The numbers of the codes are part of the format.
  OpResults results;
  results.emplace_back(store::Revision{300});
  for (const Code code : {Code::conflict, Code::not_found, Code::already_exists, Code::too_large,
                          Code::too_many_requests, Code::unavailable, Code::internal}) {
    results.emplace_back(Error{code, "e"});
  }
  std::string response;
  put_results(response, results);
  store::WireReader response_reader(response);
  check_sample("raft-results", response);
  OpResults decoded;
  REQUIRE(get_results(response_reader, decoded));
  CHECK(decoded.at(1).error().code == Code::conflict);
}

TEST_CASE("samples: a forwarded transaction") {
  store::Op op{.key = "/a", .puts = {{.key = "/b", .value = "v", .expect = 4}}};
  op.increments = {{"/n", 1, 2, 3}};
  std::string request, again, nested;
  put_ops(request, {op});
  check_sample("raft-transaction", request);
  store::WireReader reader(request);
  put_ops(again, get_ops(reader).value());
  CHECK(again == request);
  put_ops(nested, {{.key = "/c", .puts = {op}}});
  store::WireReader nested_reader(nested);
  CHECK_FALSE(get_ops(nested_reader).has_value());
}

TEST_CASE("samples: a snapshot chunk, a fragment and a state report") {
  const std::string records = sample_records();
  SnapshotChunk chunk;
  chunk.transfer = 5;
  chunk.last = true;
  chunk.term = 7;
  chunk.metadata = {1000, 6, sample_servers(), 12, 0};
  chunk.at = {300, 200, 250};
  chunk.records = records;
  const std::string bytes = check_sample("raft-chunk", encode_chunk(chunk));
  CHECK(decode_chunk(bytes).value().records == records);

  const std::string body = check_sample("raft-fragment", encode_fragment({5, 1, 2, "part"}));
  CHECK(decode_post(body).value().fragment.value().bytes == "part");

  // Servers that hashed an item differently would take each other for damaged.
  StateReport report;
  report.nonce = 11;
  report.verified = true;
  Digest& digest = report.digest.emplace();
  digest.revision = 300;
  digest.keys = 1;
  digest.hash = hash_of(*decode_records(records, nullptr).value().at(0).item);
  check_sample("raft-report", encode_report(1000, report));
}

}  // namespace
}  // namespace skiff::raft::samples_test
